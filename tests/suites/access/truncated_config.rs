//! The configuration file of a running registry is truncated after each of its lines.

use std::{fs, path::PathBuf};

use serde_json::Value;
use zot_tests::{
    Client, Cluster, Image, PASSWORDS, Sandbox, in_each_shape, sandbox::Signal, shapes::Shape, wait,
};

use crate::doctor::assert_finds;

const INVALID: &str = "failed to reload config";
const REFUSED: &str = "refused to reload the configuration";
const LOADED: &str = "loaded new configuration settings";

const TAG_RULES: &str = r#"  immutableTags:
    - tags:
        - release-*
        - v*
  retention:
    holdFor: 0s
    policies:
      - repositories: ["**"]
        keepTags:
          - patterns:
              - ^release-
              - ^v
          - mostRecentlyPushedCount: 10
"#;

const ACCESS_RULES: &str = r#"  accessControl:
    metrics: {users: [root]}
    adminPolicy: {users: [root], actions: [read, create, update, delete]}
    repositories:
      "**":
        anonymousPolicy: [read, create]
      "private/**":
        anonymousPolicy: [create]
        policies:
          - {users: [alice], actions: [read]}
          - {users: [bob], actions: [read]}
"#;

/// Writes a file that ends with its access rules. That of every process has the same number of
/// lines.
fn yaml(config: &Value) -> String {
    let (cluster, root) = (&config["cluster"], &config["storage"]["rootDirectory"]);
    let port = &config["http"]["port"];
    format!(
        "cluster: {cluster}\nlog: {{level: info}}\nextensions: {{metrics: {{enable: true}}}}\n\
         storage:\n  rootDirectory: {root}\n{TAG_RULES}\
         http:\n  port: {port}\n  auth:\n    htpasswd:\n      path: {PASSWORDS:?}\n{ACCESS_RULES}"
    )
}

/// Moves the tag rules to the end of a file.
fn storage_last(text: &str) -> String {
    let (start, end) = (text.find("\nstorage:").unwrap() + 1, text.find("\nhttp:").unwrap() + 1);
    [&text[..start], &text[end..], &text[start..end]].concat()
}

/// The processes of a registry.
struct Processes<'a> {
    client: Client,
    /// The configuration file of each, with its whole text.
    files: Vec<(PathBuf, String)>,
    hang_up: &'a dyn Fn(),
    logs: &'a dyn Fn() -> String,
}

impl Processes<'_> {
    /// Gives each process a text that is made from its whole file, and waits until all have read it.
    async fn reload(&self, text: impl Fn(&str) -> String) {
        let reloads = || {
            let logs = (self.logs)();
            [INVALID, REFUSED, LOADED].iter().map(|line| logs.matches(line).count()).sum::<usize>()
        };
        let expected = reloads() + self.files.len();
        for (file, whole) in &self.files {
            fs::write(file, text(whole)).unwrap();
        }
        (self.hang_up)();
        wait::until("every process has read its file", async || reloads() >= expected).await;
    }

    async fn has_failed_reload(&self) -> bool {
        let metrics = self.client.get("/metrics").basic("root", "secret").await.expect(200).text();
        metrics.contains("zot_config_reload_failed{part=\"file\"} 1")
    }

    async fn truncate_at_every_line(&self) {
        let (client, image, tag) = (&self.client, Image::small(1), "/v2/private/app/manifests/v1");
        client.push_image("private/app", "v1", &image).await;
        let lines = self.files[0].1.lines().count();
        let layouts: [fn(&str) -> String; 2] = [str::to_owned, storage_last];
        for layout in layouts {
            self.reload(layout).await;
            for kept in 0..lines {
                self.reload(|whole| layout(whole).split_inclusive('\n').take(kept).collect()).await;
                client.get(tag).await.expect(401);
                client.delete(tag).await.expect(401);
                client.get(tag).basic("alice", "secret").await.expect(200);
                assert!(!client.delete(tag).basic("root", "secret").await.status.is_success());
                assert!(kept == lines - 1 || self.has_failed_reload().await, "{kept} lines");
            }
            // Only the first layout ends with a grant.
            let is_revoked = layout(&self.files[0].1).ends_with(ACCESS_RULES);
            assert_eq!(self.has_failed_reload().await, !is_revoked);
            wait::until("only a grant in the last line is revoked", async || {
                (client.get(tag).basic("bob", "secret").await.status == 403) == is_revoked
            })
            .await;
        }
        assert_finds(client.base(), "problem reload", "may be truncated").await;
        self.reload(storage_last).await;
        assert!(!self.has_failed_reload().await);
        let logs = (self.logs)();
        assert!(!logs.contains("the new retention") && !logs.contains("the new immutable"));
    }
}

async fn no_cut_lets_a_client_in_or_removes_a_tag(shape: Shape) {
    let with_text = |file: PathBuf| (file.clone(), fs::read_to_string(file).unwrap());
    if shape == Shape::AllInOne {
        let mut sandbox = Sandbox::builder().tolerate_errors(INVALID).prepare();
        sandbox.use_yaml(yaml);
        sandbox.spawn();
        sandbox.ready().await;
        let processes = Processes {
            client: sandbox.client(),
            files: vec![with_text(sandbox.config_file())],
            hang_up: &|| sandbox.signal(Signal::HUP),
            logs: &|| sandbox.logs().to_string(),
        };
        processes.truncate_at_every_line().await;
    } else {
        let mut cluster = Cluster::builder().sized(1, 1).tolerate_errors(INVALID).prepare();
        cluster.gateway(0).use_yaml(yaml);
        cluster.node(0).use_yaml(yaml);
        cluster.start().await;
        let members = [&cluster.gateways()[0], &cluster.nodes()[0]];
        let processes = Processes {
            client: members[0].client().patient(),
            files: members.iter().map(|member| with_text(member.config_file())).collect(),
            hang_up: &|| members.iter().for_each(|member| member.signal(Signal::HUP)),
            logs: &|| cluster.logs(),
        };
        processes.truncate_at_every_line().await;
    }
}
in_each_shape!(every_line, no_cut_lets_a_client_in_or_removes_a_tag);
