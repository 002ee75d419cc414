//! `zot user`.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

use zot_tests::wait;

use super::{Home, Started};

#[tokio::test]
async fn a_running_registry_follows_the_changes() {
    let home = Home::new();
    home.init(&[]);
    let registry = Started::ready(home.command(&["serve", "config.yaml"])).await;
    let client = registry.client();
    let logs_in =
        async |password: &str| client.get("/v2/").basic("alice", password).await.status == 200;

    let longest = format!("{:é<39}", " a:b $");
    assert_eq!(longest.len(), 72);
    let add = ["user", "add", "config.yaml", "alice", "--password-stdin"];
    let added = home.run_with(&add, &format!("{longest}\r\n"));
    assert_eq!((added.code, added.stdout.as_str()), (Some(0), ""), "{added:?}");
    wait::until("alice can log in", async || logs_in(&longest).await).await;
    assert_eq!(home.run(&["user", "list", "config.yaml"]), "admin\nalice\n");

    let generated = home.run(&["user", "passwd", "config.yaml", "alice", "--generate"]);
    wait::until("the new password works", async || logs_in(generated.trim()).await).await;
    assert!(!logs_in(&longest).await);

    home.run(&["user", "remove", "config.yaml", "alice"]);
    wait::until("alice is locked out", async || !logs_in(generated.trim()).await).await;
    assert_eq!(home.run(&["user", "list", "config.yaml"]), "admin\n");
}

#[test]
fn a_change_keeps_other_lines_the_mode_and_a_symbolic_link() {
    let home = Home::new();
    home.init(&[]);
    fs::remove_file(home.path("htpasswd")).unwrap();
    home.run(&["user", "add", "config.yaml", "first", "--generate"]);
    assert_eq!(home.mode("htpasswd"), 0o600);

    let others = "# the team\nbob:$apr1$unsupported";
    fs::write(home.path("shared"), others).unwrap();
    fs::set_permissions(home.path("shared"), Permissions::from_mode(0o640)).unwrap();
    fs::remove_file(home.path("htpasswd")).unwrap();
    symlink("shared", home.path("htpasswd")).unwrap();
    home.run(&["user", "add", "config.yaml", "alice", "--generate"]);
    assert!(home.read("shared").starts_with(&format!("{others}\nalice:$2y$")));
    assert!(home.path("htpasswd").is_symlink());
    assert_eq!(home.mode("shared"), 0o640);
}

#[tokio::test]
async fn concurrent_commands_lose_no_user() {
    let home = Home::new();
    home.init(&[]);
    let add =
        |name| Started::spawn(home.command(&["user", "add", "config.yaml", name, "--generate"]));
    for mut adding in ["b", "c", "d", "e", "f", "g"].map(add) {
        assert!(adding.process.ended().await.success(), "{}", adding.log());
    }
    assert_eq!(home.run(&["user", "list", "config.yaml"]), "admin\nb\nc\nd\ne\nf\ng\n");
}

#[tokio::test]
async fn mistakes_are_explained_and_change_nothing() {
    let home = Home::new();
    home.init(&[]);
    fs::write(home.path("open.yaml"), "storage: {rootDirectory: data}").unwrap();
    let (before, too_long) = (home.content(), "x".repeat(73));
    for (command, name, password, message) in [
        ("add", "admin", "secret", "`zot user passwd` changes"),
        ("passwd", "nobody", "secret", "no user `nobody`"),
        ("add", "a:b", "secret", "invalid user name"),
        ("add", "a\nadmin", "secret", "invalid user name"),
        ("add", "#a", "secret", "invalid user name"),
        ("add", "", "secret", "invalid user name"),
        ("add", "robot+a+b", "secret", "robot accounts"),
        ("add", "alice", "\n", "is empty"),
        ("add", "alice", "one\ntwo\n", "several lines"),
        ("add", "alice", "zak_secret", "API keys"),
        ("passwd", "admin", &too_long, "72 bytes"),
    ] {
        let output =
            home.run_with(&["user", command, "config.yaml", name, "--password-stdin"], password);
        assert!(output.code == Some(1) && output.stderr.contains(message), "{name}: {output:?}");
    }
    home.refuses(&["user", "add", "config.yaml", "alice"], "`--password-stdin`").await;
    home.refuses(&["user", "remove", "config.yaml", "adm"], "no user `adm`").await;
    home.refuses(&["user", "list", "open.yaml"], "has no `http.auth.htpasswd.path`").await;
    home.refuses(&["user", "list", "."], "such as `./config.yaml`").await;
    home.refuses(&["user", "list", "htpasswd"], "configuration file").await;
    assert_eq!(home.content(), before);
}

#[test]
fn removing_the_last_administrator_gets_a_warning() {
    let home = Home::new();
    home.init(&[]);
    let config = home.read("config.yaml").replace("users: [admin]", "users: [admin, alice]");
    fs::write(home.path("config.yaml"), config).unwrap();
    for name in ["alice", "bob"] {
        home.run(&["user", "add", "config.yaml", name, "--generate"]);
    }
    for (name, is_warned) in [("admin", false), ("alice", true), ("bob", false)] {
        let output = home.run_with(&["user", "remove", "config.yaml", name], "");
        assert_eq!(output.code, Some(0), "{output:?}");
        assert_eq!(output.stderr.contains("last administrator"), is_warned, "{output:?}");
    }
}
