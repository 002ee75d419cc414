//! A team manages itself with `zot apply` and the other commands, without a restart or an edit of
//! the configuration file.

use std::{
    fs,
    io::{Read as _, Write as _},
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::{Webhook, needs, port};
use zot_tests::{Registry, in_each_shape, sandbox::command, shapes::Shape, wait};

use super::{ALICE, BOB, Login, ROOT, example, pull, push, settings};

/// A user's terminal, in a directory of its own.
struct Terminal {
    url: String,
    directory: TempDir,
}

impl Terminal {
    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    /// Runs `zot`, and returns its output or its error. An empty name leaves the login to Docker's file.
    fn try_run(&self, (user, password): Login<'_>, line: &str) -> Result<String, String> {
        let variables =
            [("ZOT_REGISTRY", &*self.url), ("ZOT_USER", user), ("ZOT_PASSWORD", password)];
        let mut zot = command();
        zot.args(line.split(' ')).envs(variables).env("DOCKER_CONFIG", self.directory.path());
        let output =
            tokio::task::block_in_place(|| zot.current_dir(self.directory.path()).output());
        let output = output.unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// A command that runs `zot` as `root` on a pseudoterminal.
    fn script(&self, line: &str) -> Command {
        let line = format!("'{}' {line}", command().get_program().display());
        let mut script = Command::new(needs::program("script"));
        script
            .args(["-qec", &line, "/dev/null"])
            .env_remove("CI")
            .current_dir(self.directory.path());
        script.envs([("ZOT_REGISTRY", &*self.url), ("ZOT_USER", ROOT.0), ("ZOT_PASSWORD", ROOT.1)]);
        script
    }

    /// Runs `zot` on a pseudoterminal, and types `reply`. Returns all that it shows.
    fn answer(&self, line: &str, reply: &str) -> String {
        self.write("typed", reply);
        let typed = fs::File::open(self.directory.path().join("typed")).unwrap();
        let output = tokio::task::block_in_place(|| self.script(line).stdin(typed).output());
        let output = output.unwrap();
        format!("{}{}", String::from_utf8(output.stdout).unwrap(), output.status)
    }

    /// Runs `zot` on a pseudoterminal, and agrees to its question after `meanwhile`. Returns what it
    /// shows from then on.
    fn agree_after(&self, line: &str, meanwhile: impl FnOnce()) -> String {
        let zot = self.script(line).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let (mut zot, mut seen, mut byte) = (zot.unwrap(), Vec::new(), [0]);
        let (mut keyboard, mut screen) = (zot.stdin.take().unwrap(), zot.stdout.take().unwrap());
        tokio::task::block_in_place(|| {
            while !seen.ends_with(b"[y/N]") && screen.read_exact(&mut byte).is_ok() {
                seen.push(byte[0]);
            }
        });
        meanwhile();
        keyboard.write_all(b"y\n").unwrap();
        let mut rest = String::new();
        tokio::task::block_in_place(|| screen.read_to_string(&mut rest)).unwrap();
        zot.wait().unwrap();
        rest
    }

    fn run(&self, login: Login<'_>, line: &str) -> String {
        self.try_run(login, line).unwrap_or_else(|error| panic!("zot {line}: {error}"))
    }

    fn json(&self, login: Login<'_>, line: &str) -> Value {
        serde_json::from_str(&self.run(login, &format!("{line} --json"))).unwrap()
    }

    fn shows(&self, login: Login<'_>, line: &str, expected: &str) {
        let output = self.try_run(login, line).unwrap_or_else(|error| format!("failed: {error}"));
        let is_failure = |text: &str| text.starts_with("failed: ");
        assert!(
            output.contains(expected.trim_start_matches("failed: "))
                && is_failure(&output) == is_failure(expected),
            "zot {line}: {output}"
        );
    }
}

const TEAM: &str = "
projects:
  - name: team
    members:
      - {user: alice, role: owner}
      - {user: bob, role: developer}
    immutableTags:
      - tags: ['v*']
    webhooks:
      - {name: deploy, url: 'URL', types: [image.updated], authorizationFile: token}
    robots:
      - name: ci
        scopes:
          - actions: [read, create, update]
";

const RETENTION: &str = "retention: [{keepTags: [{patterns: ['^v']}]}]";

async fn a_team_manages_itself(shape: Shape) {
    let hook = Webhook::start(port::free());
    let host = format!("127.0.0.1:{}", hook.port());
    let registry = shape.start(settings(json!({"limits": {"webhookHosts": [host]}}))).await;
    let terminal = Terminal { url: registry.url(), directory: tempfile::tempdir().unwrap() };
    let client = registry.client();

    terminal.write("admin.yaml", "projects: [{name: team, members: [{user: alice, role: owner}]}]");
    terminal.shows(ALICE, "apply admin.yaml", "failed: you cannot create the project `team`");
    let diff = "project team:\n  + project team\n  + member alice: owner\n";
    assert_eq!(
        terminal.run(ROOT, "apply admin.yaml --dry-run"),
        format!("{diff}Dry run: 2 changes to make.\n")
    );
    assert_eq!(terminal.run(ROOT, "apply admin.yaml"), format!("{diff}Made 2 changes.\n"));

    let team = TEAM.replace("URL", &format!("http://{host}/hook"));
    terminal.write("token", "Bearer hunter2\n");
    terminal.write("team.yaml", &team);
    terminal.shows(ALICE, "apply team.yaml", "get one with `zot robot rotate team ci`");
    assert_eq!(terminal.run(ALICE, "apply team.yaml"), "No changes.\n");
    let first = terminal.json(ALICE, "robot rotate team ci");
    let robot = (first["login"].as_str().unwrap(), first["secret"].as_str().unwrap());
    push(&client, robot, "team/app:v1", 1).await.expect(201);
    push(&client, robot, "team/app:v1", 2).await.expect_error(403, "DENIED");
    assert_eq!(pull(&client, BOB, "team/app:v1").await, 200);

    // The node of the repository may learn of the webhook a moment later.
    let mut seed = 2;
    wait::until("a webhook arrives", async || {
        seed += 1;
        push(&client, robot, "team/app:nightly", seed).await.expect(201);
        !hook.received().is_empty()
    })
    .await;
    assert_eq!(hook.received()[0].headers["authorization"], "Bearer hunter2");

    terminal.write("retention.yaml", RETENTION);
    let preview = "project preview-retention team --from retention.yaml";
    terminal.shows(ALICE, preview, "Tags removed: 1, kept: 1.");
    let before = terminal.run(ALICE, "project export team");
    let dry_run = "project set team --from retention.yaml --dry-run";
    terminal.shows(ALICE, dry_run, "Tags removed: 1, kept: 1.");
    assert_eq!(terminal.run(ALICE, "project export team"), before);
    let team = format!("{team}    {RETENTION}\n");
    terminal.write("team.yaml", &team);
    terminal.shows(ALICE, "apply team.yaml", "+ retention: keepTags: (patterns: ^v)\n");

    let second = terminal.json(ALICE, "robot rotate team ci --grace 1h");
    let rotated = (robot.0, second["secret"].as_str().unwrap());
    for gateway in registry.gateways() {
        for login in [robot, rotated] {
            assert_eq!(pull(&gateway, login, "team/app:v1").await, 200);
        }
    }
    terminal.run(ALICE, "robot retire team ci");
    terminal.write("team.yaml", &team.replace("      - {user: bob, role: developer}\n", ""));
    terminal.shows(ALICE, "apply team.yaml", "- member bob: developer\nMade 1 change.");
    for gateway in registry.gateways() {
        for (login, status) in [(BOB, 403), (robot, 401), (rotated, 200)] {
            let is_decided = async || pull(&gateway, login, "team/app:v1").await == status;
            wait::until("the gateway has the change", is_decided).await;
        }
    }

    let exported = terminal.run(ALICE, "project export");
    terminal.write("exported.yaml", &exported);
    assert_eq!(terminal.run(ALICE, "apply exported.yaml --prune settings,robots"), "No changes.\n");
    let shown = [
        exported,
        terminal.run(ALICE, "audit team"),
        terminal.run(ALICE, "robot list team --json"),
        registry.logs(),
    ];
    for secret in [robot.1, rotated.1, "hunter2"] {
        assert!(shown.iter().all(|text| !text.contains(secret)), "{secret}");
    }
    if shape == Shape::AllInOne {
        every_command_works(&terminal, &registry, &hook).await;
    }
}

in_each_shape!(a_team_manages_itself, a_team_manages_itself);

async fn every_command_works(terminal: &Terminal, registry: &Registry, hook: &Webhook) {
    terminal.write("example.yaml", &example("projects.yaml"));
    let add_webhook =
        format!("webhook add web chat http://127.0.0.1:{}/chat --secret-file token", hook.port());
    for (login, line, expected) in [
        (ROOT, "apply example.yaml", "+ member group:contractors: publisher in web/**"),
        (ROOT, "apply example.yaml --prune settings,robots", "No changes."),
        (BOB, "apply team.yaml", &format!("failed: Registry: {}\n", terminal.url)),
        (ROOT, "project create web --owner alice --quota 1GB", "Created project web."),
        (ALICE, "project set web --visibility internal --from retention.yaml", "Saved"),
        (ALICE, "project set web --description late --revision 1", "failed: somebody else"),
        (ALICE, "project set web", "failed: nothing to change"),
        (ALICE, "project show web", "visibility: internal\n"),
        (ALICE, "project export web", "quota: \"1GB\"\n"),
        (BOB, "project list", "web      internal"),
        (ALICE, "project usage web", "1.00 GB"),
        (ROOT, "role create cleaner --actions read", "Created role cleaner."),
        (ROOT, "role set cleaner --actions read,delete", "Saved role cleaner."),
        (BOB, "role list", "read,delete"),
        (
            ALICE,
            "member add web ops --group --role cleaner --repositories tmp/**",
            "ops has the role",
        ),
        (ALICE, "member list web", "ops    cleaner  tmp/**"),
        (BOB, "member list web", "failed: viewSettings"),
        (ALICE, "member remove web ops --group", "Removed ops from web."),
        (ROOT, "role delete cleaner", "Deleted role cleaner."),
        (ALICE, "robot create web pull --actions read --expires 90d", "Secret:  zrs_"),
        (ALICE, "robot set web pull --disable --expires never", "Saved robot pull."),
        (ALICE, "robot list web", "yes\n"),
        (ROOT, "member remove web alice", "so rotate or delete them: pull"),
        (ROOT, "member add web alice --role owner", "alice has the role owner"),
        (ALICE, "robot delete web ..", "failed: a name must not be"),
        (ALICE, "robot delete web pull", "Deleted robot pull."),
        (ALICE, &add_webhook, "Added webhook chat."),
        (ALICE, "webhook set web chat --format harbor", "Saved webhook chat."),
        (ALICE, "webhook test web chat", "Test event delivered"),
        (ALICE, "webhook list web", "harbor  -      -             delivered: 200 OK"),
        (ALICE, "webhook remove web chat", "Removed webhook chat."),
        (ROOT, "sink list", "NUMBER"),
        (ROOT, "audit --actor alice --action webhook --since 1h --limit 1", "webhook.remove"),
        (ALICE, "project delete team", "failed: still has images"),
        (ALICE, "project delete web", "Deleted project web."),
        (("", ""), "project list", "failed: needs a login"),
    ] {
        terminal.shows(login, line, expected);
    }
    let is_listed =
        async || terminal.run(ALICE, "webhook deliveries team deploy").contains("nightly");
    wait::until("the delivery is listed", is_listed).await;
    let logins = json!({"auths": {(registry.address().to_string()): {"auth": "YWxpY2U6c2VjcmV0"}}});
    terminal.write("config.json", &logins.to_string());
    assert_eq!(terminal.json(("", ""), "project show team")["roles"], json!(["owner"]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn apply_asks_a_terminal_before_it_exposes_or_removes_something() {
    let issuers = json!([{"issuer": "https://ci.example", "audiences": ["registry"]}]);
    let registry = Shape::AllInOne.start(settings(json!({"robotIssuers": issuers}))).await;
    let terminal = Terminal { url: registry.url(), directory: tempfile::tempdir().unwrap() };
    let subject = json!({"issuer": "https://ci.example", "subject": "team:a:*"});
    let before = json!({"projects": [
        {
            "name": "team",
            "members": [{"user": "alice", "role": "owner"}, {"group": "ops", "role": "owner"}],
            "immutableTags": [{"tags": ["v*"]}],
            "robots": [{"name": "ci", "scopes": [{"actions": ["read"]}], "subjects": [subject]}],
        },
        {"name": "guests", "members": [{"user": "bob", "role": "guest"}]},
        {"name": "old", "visibility": "public"},
    ]});
    terminal.write("before.json", &before.to_string());
    let seen = terminal.answer("apply before.json", "");
    assert!(seen.contains("Made ") && seen.contains("warning: "), "{seen}");
    push(&registry.client(), ALICE, "team/app:nightly", 1).await.expect(201);

    let harmless =
        "{name: team, members: [{user: alice, role: owner}]}, {name: old, visibility: internal}";
    terminal.write("harmless.yaml", &format!("projects: [{harmless}]"));
    let seen = terminal.answer("apply harmless.yaml", "");
    assert!(seen.contains("Made 2 changes."), "{seen}");

    let team = "- name: team\n  visibility: public\n  members:\n  immutableTags:";
    let risky = format!("projects:\n{team}\n  {RETENTION}\n- name: guests\n  members:\n---\n");
    terminal.write("risky.yaml", &risky);
    let (apply, stored) =
        ("apply risky.yaml --prune robots,projects", terminal.run(ROOT, "project export"));
    terminal.write("password", ROOT.1);
    let piped = format!("{apply} --password-stdin < password");
    for (line, reply) in [(apply, "n\n"), (apply, "\n"), (piped.as_str(), "n\n")] {
        let seen = terminal.answer(line, reply);
        for expected in [
            "team: widens the visibility from private to public",
            "team: removes an immutable tag rule (tags: v*)",
            "team: removes the last owner (alice)",
            "team: deletes the robot ci",
            "team: changes retention, which then removes images (tags: at least 1,",
            "guests: removes all members",
            "old: deletes the project",
            &format!("Apply the file to {}? [y/N]", terminal.url),
            "exit status: 1",
        ] {
            assert!(seen.contains(expected), "{expected}: {seen}");
        }
    }
    assert!(terminal.answer(&format!("{apply} --dry-run"), "").contains("Dry run: "));
    assert_eq!(terminal.run(ROOT, "project export"), stored);

    terminal.write("stored.yaml", &stored);
    for (line, reply) in [(apply, "y\n"), (&format!("{apply} --yes"), "")] {
        let seen = terminal.answer(line, reply);
        assert!(seen.contains("- robot ci") && seen.ends_with("exit status: 0"), "{seen}");
        terminal.run(ROOT, "apply stored.yaml --prune settings");
    }
    assert_eq!(terminal.json(ROOT, apply)["dryRun"], false, "a script is not asked");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs script"]
async fn apply_makes_only_the_confirmed_changes_and_asks_no_ci_job() {
    let registry = Shape::AllInOne.start(settings(json!({}))).await;
    let terminal = Terminal { url: registry.url(), directory: tempfile::tempdir().unwrap() };
    let apply = "apply none.yaml --prune projects";
    terminal.write("none.yaml", "projects: []");
    terminal.run(ROOT, "project create old --owner alice");
    let seen = terminal.agree_after(apply, || {
        terminal.run(ROOT, "project create new --owner alice");
    });
    assert!(seen.contains("since the question"), "{seen}");

    let mut job = terminal.script(apply);
    let output = tokio::task::block_in_place(|| job.env("CI", "true").output()).unwrap();
    let seen = String::from_utf8(output.stdout).unwrap();
    assert!(seen.contains("Made 2 changes.") && !seen.contains("[y/N]"), "{seen}");
}
