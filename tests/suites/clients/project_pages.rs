//! A team manages its project in a real browser, against a cluster with two gateways.

use serde_json::json;
use zot_services::{Webhook, port};
use zot_tests::{
    Client, Cluster, Image, PASSWORDS, Reply, closed_gc_window, content, digest_of, wait,
};

use crate::{chromium::Chromium, program::Program};

/// Collects the texts of toasts from now on. Each is on the page for only four seconds.
const RECORD_TOASTS: &str = "(window.toasts = [], new MutationObserver((changes) => {
    for (const change of changes) for (const node of change.addedNodes) toasts.push(node.textContent);
}).observe(document.querySelector('.toast'), { childList: true }), 0)";

/// Lets the page get an error page whenever it refreshes itself.
const FAIL_REFRESHES: &str = "(window.realFetch = fetch.bind(window), window.fetch = async (url, options) =>
    url == location.href ? new Response('<main>Unavailable</main>', { status: 503 }) : realFetch(url, options), 0)";

/// The story of one project. The browser uses the first gateway.
struct Team<'t> {
    browser: &'t Chromium,
    gateways: [Client; 2],
    project: String,
}

impl Team<'_> {
    async fn open(&self, path: &str) {
        self.browser.open(&format!("{}{path}", self.gateways[0].base())).await;
    }

    async fn log_in(&self, user: &str) {
        self.open("/login?back=%2Fprojects").await;
        self.browser.write("[name=user]", user).await;
        self.browser.write("[name=password]", "secret").await;
        self.browser.click("form[data-login] button").await;
        self.browser.shows("h1", "Projects").await;
    }

    async fn tab(&self, name: &str) {
        self.browser.click(&format!(".tabs [href$='/{name}']")).await;
        self.browser.until(&format!("location.pathname.endsWith('/{name}')")).await;
    }

    /// Sends a form, and waits until the page has been refreshed and says `done`.
    async fn submit(&self, form: &str, done: &str) {
        self.browser.assert_fits().await;
        self.browser.value(RECORD_TOASTS).await;
        self.browser.click(&format!("#{form} button:not([type])")).await;
        self.browser.until(&format!("toasts.some((it) => it.includes({}))", json!(done))).await;
        self.browser.assert_fits().await;
    }

    /// Sends a form that asks first, and waits until the page has been refreshed. A click on an
    /// element that is being replaced would be lost.
    async fn confirm(&self, button: &str) {
        self.browser.click(button).await;
        self.browser.agree().await;
        self.browser.until("!document.querySelector('form[aria-busy]')").await;
    }

    fn repository(&self) -> String {
        format!("{}/web", self.project)
    }

    fn robot(&self) -> String {
        format!("robot+{}+ci", self.project)
    }

    /// Pushes as the robot, through the gateway that the browser does not use.
    async fn push(&self, secret: &str, tag: &str, image: &Image) -> Reply {
        let (client, name, robot) = (&self.gateways[1], self.repository(), self.robot());
        for blob in image.blobs() {
            let path = format!("/v2/{name}/blobs/uploads/?digest={}", digest_of(blob));
            client.post(&path).basic(&robot, secret).body(blob.to_vec()).await.expect(201);
        }
        client.put_manifest(&name, tag, &image.manifest).basic(&robot, secret).await
    }

    /// The status of a pull at each gateway.
    async fn pulls(&self, user: &str, password: &str) -> [u16; 2] {
        let name = self.repository();
        let [one, other] =
            self.gateways.each_ref().map(|it| it.get_manifest(&name, "v1").basic(user, password));
        [one.await.status.as_u16(), other.await.status.as_u16()]
    }

    /// Reads from the gateway that the browser does not use. A patient client repeats only requests
    /// below `/v2/` while a node stands still.
    async fn read(&self, path: &str, user: &str) -> Reply {
        self.gateways[1].retry(|client| client.get(path).basic(user, "secret")).await.reply
    }

    /// Waits until a page has a text. A page leaves out what nodes do not report in time.
    async fn await_text(&self, path: &str, text: &str) {
        let mut page = String::new();
        let has_text = wait::within(wait::PATIENCE, async || {
            page = self.gateways[1].get(path).basic("alice", "secret").await.text();
            page.contains(text)
        });
        assert!(has_text.await, "`{text}` is not in {path}: {page}");
    }

    async fn create_project(&self) {
        let browser = self.browser;
        self.log_in("root").await;
        for page in ["/operations", "/roles", "/projects"] {
            self.open(page).await;
            browser.assert_fits().await;
        }
        browser.click(".adding > summary").await;
        browser.write("#new-project [name=name]", "Not a name").await;
        browser.write("#new-project [name=description]", "Orders & payments").await;
        browser.write("#new-project [name=members]", "alice").await;
        browser.write("#new-project [name=quota]", "10MB").await;
        browser.click("#new-project button").await;
        browser.shows("#new-project [role=alert]", "lower-case").await;
        browser.assert_fits().await;
        // The other fields keep their input.
        browser.replace("#new-project [name=name]", &self.project).await;
        browser.click("#new-project button").await;
        browser.shows(".heading", "Orders & payments").await;
    }

    async fn add_colleague(&self) {
        self.log_in("alice").await;
        self.browser.click(&format!(".projects [href$='/{}']", self.project)).await;
        self.browser.shows("h1", &self.project).await;
        self.tab("members").await;
        self.browser.click(".adding > summary").await;
        self.browser.write("#new-member [data-renamed]", "bob").await;
        self.submit("new-member", "Member added").await;
        self.browser.shows(".members", "bob").await;
    }

    /// Returns the robot's secret.
    async fn create_robot(&self, docker: &Program) -> String {
        let browser = self.browser;
        self.tab("robots").await;
        browser.click(".adding > summary").await;
        browser.write("#new-robot [name=name]", "ci").await;
        for action in ["create", "update"] {
            browser.click(&format!("#new-robot [value={action}]")).await;
        }
        // The secret is shown only once, so it must not depend on the refresh.
        browser.value(FAIL_REFRESHES).await;
        self.submit("new-robot", "Robot created. Reload the page").await;
        let command = browser.copy("[data-shows=command] button").await;
        let shell = Program::find("sh");
        // Without an engine at this address, docker logs in by itself.
        let engine = format!("unix://{}/none", shell.home().display());
        let mut login = shell.environment("DOCKER_HOST", engine);
        login = login.environment("PATH", docker.path().parent().unwrap().display());
        let output = login.command().args(["-c", &command]).output().await.unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("Login Succeeded"), "{output:?}");
        browser.copy("[data-shows=secret] button").await
    }

    async fn protect_releases(&self, secret: &str) {
        for seed in [0, 1] {
            self.push(secret, "v1", &Image::small(seed)).await.expect(201);
        }
        self.tab("policies").await;
        self.browser.click("[data-add=immutableTags]").await;
        self.browser.write("#immutableTags [name=tags]", "v*").await;
        self.submit("immutableTags", "Saved").await;
        self.await_text(&format!("/image/{}", self.repository()), "immutable</span>").await;
        let refused = self.push(secret, "v1", &Image::small(2)).await.expect(403).text();
        assert!(refused.contains("immutable"), "{refused}");
        // Nor does a restore from the history move it, not even for an administrator.
        let (name, earlier) = (self.repository(), Image::small(0).digest());
        let path = format!("/v2/{name}/_zot/restored/v1?digest={earlier}");
        let restore = self.gateways[0].retry(|client| client.put(&path).basic("root", "secret"));
        let refused = restore.await.reply.expect(403).text();
        assert!(refused.contains("immutable"), "{refused}");
    }

    async fn receive_webhook(&self, secret: &str) {
        let (browser, hook) = (self.browser, Webhook::start(port::free()));
        self.tab("webhooks").await;
        browser.click(".adding > summary").await;
        browser.write("#new-webhook [name=name]", "deploy").await;
        browser
            .write("#new-webhook [name=url]", &format!("http://127.0.0.1:{}/", hook.port()))
            .await;
        browser.click("#new-webhook [value='image.updated']").await;
        self.submit("new-webhook", "Webhook created").await;
        self.submit("test-deploy", "Test delivered").await;
        self.await_text(&format!("/projects/{}/webhooks", self.project), "200 OK").await;
        let mut seed = 10;
        wait::until("the event of a push arrives", async || {
            seed += 1;
            self.push(secret, "nightly", &Image::small(seed)).await.expect(201);
            hook.received().iter().any(|event| event.body.to_string().contains("nightly"))
        })
        .await;
    }

    async fn set_retention(&self, secret: &str) {
        let browser = self.browser;
        let build = Image::with_layers(3, vec![content::bytes(3, 1_500_000)]);
        self.push(secret, "build-1", &build).await.expect(201);
        self.tab("policies").await;
        // What is typed into one form outlasts the saving of another.
        browser.write("#general [name=description]", " of the web shop").await;
        browser.click("[data-add=retention]").await;
        browser.write("#retention [name=patterns]", "(").await;
        browser.click("[data-preview]").await;
        let place = "Retention policy 1, keep rule 1, “Keep tags that match”";
        browser.shows("#retention [role=alert]", place).await;
        browser.replace("#retention [name=patterns]", "^nightly$").await;
        browser.click("#retention .save").await;
        browser.shows(".preview td.name", "build-1").await;
        browser.shows(".preview strong", "1 tag").await;
        self.submit("question", "Saved").await;
        self.submit("general", "Saved").await;
        browser.shows(".heading", "payments of the web shop").await;
        let path = format!("/zot/api/v1/projects/{}", self.project);
        let saved = self.read(&path, "alice").await.expect(200).json();
        let rule = &saved["project"]["retention"][0]["keepTags"][0];
        assert_eq!(
            (&rule["patterns"], &rule["mostRecentlyPushedCount"]),
            (&json!(["^nightly$"]), &json!(10)),
            "{saved}"
        );
        let repository = format!("/image/{}", self.repository());
        self.await_text(&repository, "Retention will remove build-1").await;
        // The project's page does not ask the node of this repository alone.
        for page in [repository, format!("/projects/{}", self.project)] {
            self.await_text(&page, "MB</strong> of 10.0 MB").await;
        }
    }

    async fn rotate(&self, old: &str) {
        let (browser, robot) = (self.browser, self.robot());
        self.tab("robots").await;
        browser.click("#robot-ci summary").await;
        let pulling = async {
            loop {
                assert_eq!(self.pulls(&robot, old).await, [200; 2]);
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = self.submit("rotate-ci", "Secret rotated") => {}
            () = pulling => {}
        }
        let new = browser.copy("[data-shows=secret] button").await;
        for secret in [old, &new] {
            assert_eq!(self.pulls(&robot, secret).await, [200; 2]);
        }
        browser.keep_picture(&format!("{}-robots", self.project)).await;
        self.confirm("#retire-ci button").await;
        wait::until("the old secret is refused", async || {
            self.pulls(&robot, old).await == [401; 2]
        })
        .await;
        assert_eq!(self.pulls(&robot, &new).await, [200; 2]);
    }

    async fn remove_colleague(&self) {
        assert_eq!(self.pulls("bob", "secret").await, [200; 2]);
        let as_bob =
            async |tab: &str| self.read(&format!("/projects/{}/{tab}", self.project), "bob").await;
        let policies = as_bob("policies").await.expect(200).text();
        assert!(
            policies.contains("^nightly$") && !policies.contains("data-api"),
            "a developer only reads"
        );
        as_bob("audit").await.expect(403);
        self.tab("members").await;
        self.confirm("[aria-label='Remove bob']").await;
        wait::until("bob is refused", async || self.pulls("bob", "secret").await == [403; 2]).await;
        as_bob("policies").await.expect(404);
        self.tab("audit").await;
        self.browser.shows("td", "robot.rotate").await;
        self.browser.assert_fits().await;
        self.browser.click("[name=action] [value=member]").await;
        self.browser.click("form.search button").await;
        self.browser.until("location.search.includes('member')").await;
        let text =
            self.browser.value("document.querySelector('tbody').textContent").await.to_string();
        assert!(text.contains("member.remove") && !text.contains("robot"), "{text}");
    }

    async fn trust_identity_token(&self, issuer: &str) {
        let browser = self.browser;
        self.tab("robots").await;
        browser.click(".adding > summary").await;
        browser.write("#new-robot [name=name]", "release").await;
        browser.click("#new-robot [data-add=subjects]").await;
        browser.write("#new-robot [name=subject]", "repo:acme/app:*").await;
        browser.write("#new-robot [name=claims]", "ref=a=b").await;
        self.submit("new-robot", "Robot created").await;
        let path = format!("/zot/api/v1/projects/{}/robots/release", self.project);
        let saved = self.read(&path, "alice").await.expect(200).json();
        let subject =
            json!({ "issuer": issuer, "subject": "repo:acme/app:*", "claims": { "ref": "a=b" } });
        assert_eq!(saved["robot"]["subjects"], json!([subject]));
        assert_eq!(saved["secrets"], json!([]));
    }

    async fn require_signatures(&self) {
        self.tab("policies").await;
        self.browser.click("[data-add=pullPolicies]").await;
        self.browser.click("#pullPolicies [name=requireSignature]").await;
        self.submit("pullPolicies", "Saved").await;
        let is_refused = async || self.pulls("alice", "secret").await == [403; 2];
        wait::until("the unsigned image is refused", is_refused).await;
    }

    async fn define_role(&self) {
        self.log_in("root").await;
        self.open("/roles").await;
        self.browser.click(".adding > summary").await;
        self.browser.write("#new-role [name=name]", "recruiter").await;
        for action in ["read", "manageMembers"] {
            self.browser.click(&format!("#new-role [value={action}]")).await;
        }
        self.submit("new-role", "Role created").await;
        let saved = self.read("/zot/api/v1/roles/recruiter", "root").await.expect(200).json();
        assert_eq!(saved["role"]["actions"], json!(["read", "manageMembers"]), "{saved}");
    }

    /// An administrator adds more members than a result page of the audit log has entries.
    async fn edit_at_the_same_time(&self) {
        let browser = self.browser;
        self.tab("policies").await;
        browser.write("#general [name=description]", ", too late").await;
        let users = (0..30).map(|number| format!("user-{number}")).chain(["alice".to_owned()]);
        let members: Vec<_> = users.map(|user| json!({ "user": user, "role": "owner" })).collect();
        let document = json!({ "projects": [{ "name": self.project, "members": members }] });
        let apply = self.gateways[1].post("/zot/api/v1/apply").basic("root", "secret");
        apply
            .header("content-type", "application/json")
            .body(document.to_string())
            .await
            .expect(200);
        browser.click("#general button:not([type])").await;
        browser.shows("#general [role=alert]", "Someone else has changed this").await;

        self.tab("audit").await;
        browser.shows("td", "user-29").await;
        browser.click(".pager [rel=next]").await;
        browser.shows("td", "tags: v*").await;
        browser.assert_fits().await;
        let rows = browser.value("document.querySelector('tbody').textContent").await.to_string();
        assert!(rows.contains("user-4") && !rows.contains("user-5"), "{rows}");
        assert!(!rows.contains('{'), "{rows}");
    }
}

/// Also makes a picture in the documentation, `target/pictures/shop-robots.png`.
#[tokio::test]
#[ignore = "needs docker and Chromium"]
async fn a_team_manages_its_project_in_wide_and_narrow_windows() {
    let docker = Program::find("docker");
    let browser = Chromium::start().await;
    let administrators =
        json!({ "users": ["root"], "actions": ["read", "create", "update", "delete"] });
    let provider = Webhook::start(port::free());
    let issuer = format!("http://127.0.0.1:{}", provider.port());
    let cluster = Cluster::builder()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", json!({ "adminPolicy": administrators }))
        .set("/extensions", json!({ "search": {}, "ui": {} }))
        .set("/extensions/trust", json!({ "enable": true, "cosign": true }))
        // Otherwise retention may remove a tag before the page has announced it.
        .set("/storage/gcTimeWindow", closed_gc_window())
        .set("/projects", json!({ "enable": true, "limits": { "webhookHosts": ["127.0.0.1"] } }))
        .set("/projects/static", json!([{ "name": "infra" }]))
        .set("/projects/robotIssuers", json!([{ "issuer": issuer, "audiences": ["registry"] }]))
        .start()
        .await;
    for (width, project) in [(1440, "shop"), (390, "mobile")] {
        browser.emulate(width, 900).await;
        let gateways = [0, 1].map(|number| cluster.gateways()[number].client().patient());
        let team = Team { browser: &browser, gateways, project: project.to_owned() };
        team.create_project().await;
        team.add_colleague().await;
        let secret = team.create_robot(&docker).await;
        team.protect_releases(&secret).await;
        team.receive_webhook(&secret).await;
        team.set_retention(&secret).await;
        team.rotate(&secret).await;
        team.remove_colleague().await;
        if width == 390 {
            team.trust_identity_token(&issuer).await;
            team.edit_at_the_same_time().await;
            team.require_signatures().await;
            team.define_role().await;
            let fixed = team.read("/projects/infra/policies", "root").await.expect(200).text();
            assert!(fixed.contains("are read-only") && !fixed.contains("data-api"), "{fixed}");
        }
    }
    let operations = cluster.gateways()[0].client();
    wait::until("the administrator sees the quota", async || {
        operations.get("/operations").basic("root", "secret").await.text().contains("project shop")
    })
    .await;
}
