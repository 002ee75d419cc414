//! Truncates files of every format, and changes them on purpose.

use super::{ReloadRefusal::*, *};

const STORAGE: &str = r#"storage:
  rootDirectory: /a
  retention:
    policies:
      - repositories: ["**"]
        keepTags:
          - mostRecentlyPushedCount: 100
            patterns:
              - ^build
            pulledWithin: 720h
          - patterns:
              - ^v
              - ^latest$
  immutableTags:
    - tags:
        - v*
        - release-*
      repositories: ["**"]
"#;

const HTTP: &str = r#"http:
  realm: old
  auth:
    htpasswd:
      path: /users
  accessControl:
    adminPolicy:
      users: [root]
      actions: [read, update]
    repositories:
      "**":
        anonymousPolicy: [read]
      "private/**":
        policies:
          - users: [alice]
            actions: [read]
            conditions:
              - expression: "false"
        requireSignature: false
      "secret/**": {}
  allowDelete: false
"#;

const TOML: &str = r#"[storage]
rootDirectory = "/a"
[http]
realm = "old"
[http.auth.htpasswd]
path = "/users"
[http.accessControl.repositories."**"]
anonymousPolicy = ["read"]
[http.accessControl.repositories."private/**"]
defaultPolicy = ["read"]
[[storage.retention.policies]]
repositories = ["**"]
[[storage.retention.policies.keepTags]]
mostRecentlyPushedCount = 100
[[storage.retention.policies.keepTags]]
patterns = ["^v"]
[[storage.immutableTags]]
tags = ["v*"]
"#;

const DISTRIBUTION: &str = "version: 0.1
storage:
  filesystem:
    rootdirectory: /a
auth:
  htpasswd:
    realm: old
    path: /users
zot:
  storage:
    immutableTags:
      - tags: [v*]
      - tags: [release-*]
";

const JSON: &str = r#"{
  "storage": {"rootDirectory": "/a"},
  "http": {
    "realm": "old",
    "auth": {"htpasswd": {"path": "/users"}}
  }
}
"#;

/// The beginning of a file, up to its login methods.
const LOGINS: &str = "storage: {rootDirectory: /a}
http:
  auth:
    htpasswd: {path: /users}
";

/// The guard of a running file.
fn running(name: &str, text: &str) -> ReloadGuard {
    let guard = ReloadGuard::new(name.as_ref(), text.to_owned());
    guard.parse(text).unwrap();
    guard
}

fn reload(guard: &mut ReloadGuard, text: &str) -> Result<(), ReloadRefusal> {
    let (in_use, new) = (guard.config.clone(), guard.parse(text).unwrap().config);
    guard.admit(&in_use, text, &new)
}

fn change(old: &str, new: &str) -> Result<(), ReloadRefusal> {
    reload(&mut running("c.yaml", old), new)
}

fn files() -> [(&'static str, String); 6] {
    [
        ("c.yaml", format!("{STORAGE}{HTTP}")),
        ("c.yaml", format!("{HTTP}{STORAGE}")),
        ("config", format!("{HTTP}{STORAGE}").replace('\n', "\r\n")),
        ("c.toml", TOML.to_owned()),
        ("config.yml", DISTRIBUTION.to_owned()),
        ("c.json", JSON.to_owned()),
    ]
}

/// Asserts that a beginning of `whole` is invalid, is refused, or has all of its settings.
fn assert_harmless(guard: &ReloadGuard, whole: &str, cut: usize) {
    let (text, mut guard) = (&whole[..cut], guard.clone());
    if guard.parse(text).is_ok() && reload(&mut guard, text).is_ok() {
        assert!(guard.config == guard.parse(whole).unwrap().config, "applied:\n{text}");
    }
}

#[test]
fn no_beginning_of_the_running_file_changes_a_setting() {
    for (name, whole) in files() {
        let guard = running(name, &whole);
        (0..whole.len()).for_each(|cut| assert_harmless(&guard, &whole, cut));
    }
}

#[test]
fn no_beginning_of_an_edited_file_applies_but_the_whole_one_does() {
    for (name, old) in files() {
        let (mut guard, whole) = (running(name, &old), old.replace("old", "new"));
        whole.match_indices('\n').for_each(|(end, _)| assert_harmless(&guard, &whole, end + 1));
        assert_eq!(reload(&mut guard, &whole), Ok(()));
    }
    let old = format!("{LOGINS}    failDelay: 10\n");
    assert_eq!(change(&old, old.replace("/a", "/b").trim_end_matches("0\n")), Err(Truncated));
}

#[test]
fn a_file_without_authentication_or_access_control_waits_for_a_restart() {
    let open = "storage: {rootDirectory: /a}\n# end\n";
    assert_eq!(change(LOGINS, open), Err(NoAuthentication));
    // The certificates would only count after a restart.
    let certificates = "http: {auth: {failDelay: 1}, tls: {cert: /c, key: /k, cacert: /ca}}";
    assert_eq!(change(LOGINS, &format!("{certificates}\n{open}")), Err(NoAuthentication));
    let no_rules = format!("{LOGINS}# end\n");
    assert_eq!(change(&format!("{STORAGE}{HTTP}"), &no_rules), Err(NoAccessControl));
    let mut json = running("c.json", JSON);
    assert_eq!(reload(&mut json, r#"{"storage": {"rootDirectory": "/a"}}"#), Err(NoAuthentication));
}

#[test]
fn deleting_the_last_lines_applies_if_it_only_revokes() {
    let rules = "  accessControl:\n    repositories:\n      a/**:\n        defaultPolicy: [read]\n";
    let policy = "        policies:\n          - {users: [alice], actions: [update]}\n";
    let member = "        - {user: bob, role: owner}\n";
    let admins = "    adminPolicy:\n      actions: [update]\n      users:\n        - root\n";
    let project = "projects:\n  enable: true\n  static:\n    - name: a\n      members:\n";
    let members = format!("{rules}{admins}{project}");
    for (kept, deleted, expected) in [
        (String::new(), "    apikey: true\n", Ok(())),
        (String::new(), "    bearer: {realm: 'https://t', service: s, cert: /c}\n", Ok(())),
        (rules.to_owned(), "        anonymousPolicy: [read]\n", Ok(())),
        (rules.to_owned(), policy, Ok(())),
        (rules.to_owned(), "      b/**:\n        defaultPolicy: [read]\n", Ok(())),
        (rules.to_owned(), admins, Ok(())),
        (format!("{rules}{admins}"), "        - bob\n", Ok(())),
        (members.clone(), member, Ok(())),
        // The shorter pattern would let every user read.
        (rules.to_owned(), "      a/b/**:\n        defaultPolicy: [create]\n", Err(Truncated)),
        (format!("{members}{member}"), "  auditLogSize: 5\n", Err(Truncated)),
        (rules.to_owned(), format!("{policy}{admins}").as_str(), Err(Truncated)),
    ] {
        let (old, new) = (format!("{LOGINS}{kept}{deleted}"), format!("{LOGINS}{kept}"));
        assert_eq!(change(&old, &new), expected, "{deleted}");
        assert_eq!(change(&old, &new.replace("/a}", "/b}")), expected, "edited: {deleted}");
        assert_eq!(change(&old, &format!("{new}# end\n")), Ok(()), "confirmed: {deleted}");
    }
}

#[test]
fn a_revoked_grant_does_not_come_back_without_its_conditions() {
    let none = format!(
        "{LOGINS}  accessControl:\n    repositories:\n      a:\n        defaultPolicy: [read]\n"
    );
    let half =
        format!("{none}        policies:\n        - users: [a]\n          actions: [delete]\n");
    let whole = format!("{half}          conditions: [{{expression: 'false'}}]\n");
    let mut guard = running("c.yaml", &whole);
    let results = [&none, &half, &whole].map(|text| reload(&mut guard, text));
    assert_eq!(results, [Ok(()), Err(Truncated), Ok(())]);
}

#[test]
fn ordinary_edits_apply() {
    let old = format!("{HTTP}{STORAGE}");
    for new in [
        format!("{STORAGE}{HTTP}"),
        format!("{old}log:\n  level: warn\n"),
        old.replace("      \"secret/**\": {}\n", ""),
        old.replace("        - release-*\n", ""),
        old.replace("      repositories: [\"**\"]\n", "      repositories: [a]\n"),
        old.replace("-*\n      repositories: [\"**\"]\n", "_*\n      repositories: [a]\n"),
    ] {
        assert_ne!(new, old);
        assert_eq!(change(&old, &new), Ok(()), "{new}");
    }
    let rules = |tags: &[&str]| {
        let rules = tags.iter().map(|tag| format!("  - tags: [{tag}]\n    preventMove: false\n"));
        format!("storage:\n  rootDirectory: /a\n  immutableTags:\n{}", rules.collect::<String>())
    };
    assert_eq!(change(&rules(&["a", "b"]), &rules(&["b"])), Ok(()));
    assert_eq!(change(&rules(&["a", "b"]), &rules(&["b", "a"])), Ok(()));
    assert_eq!(change(&rules(&["a", "b"]), &rules(&["a"])), Err(Truncated));
}

#[test]
fn a_last_comment_shows_that_a_file_is_complete() {
    let old = format!("{LOGINS}  realm: old\n  readOnly: true\n");
    assert_eq!(change(&old, &format!("{LOGINS}  # realm: old\n  # readOnly: true\n")), Ok(()));
    assert_eq!(change(&old, &format!("{LOGINS}  # realm: old\n")), Err(Truncated));
    assert_eq!(change(&format!("{old}# footer\n"), &format!("{LOGINS}# footer\n")), Ok(()));
    // The same comment also stands further up.
    let (start, end) = (format!("{LOGINS}# ---\n"), "  readOnly: true\n# ---\n");
    assert_eq!(change(&format!("{start}{end}"), &start.replace("/a", "/b")), Err(Truncated));
}

#[test]
fn an_end_marker_also_reveals_a_cut_in_appended_lines() {
    let (old, appended) = (format!("{LOGINS}# end\n"), format!("{LOGINS}  realm: new\n"));
    assert_eq!(change(&old, &appended), Err(Truncated));
    assert_eq!(change(&old, &format!("{appended}# end\n")), Ok(()));
}
