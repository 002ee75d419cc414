//! Pull policies in `http.accessControl`.

use crate::{good, rules::only_problem};

/// The warnings about a valid configuration.
fn warned(text: &str) -> Vec<String> {
    let warnings = good(text).warnings;
    warnings.iter().map(|warning| format!("{}: {}", warning.path, warning.message)).collect()
}

/// A configuration with these pull policies, and with all that they need.
fn with_pull_rules(rules: &str) -> String {
    let access =
        format!(r#"{{"repositories": {{"prod/**": {{"anonymousPolicy": ["read"], {rules}}}}}}}"#);
    let trust = r#"{"cosign": true, "trustedRoot": "/t.json"}"#;
    format!(
        r#"{{"storage": {{"rootDirectory": "/r"}}, "http": {{"accessControl": {access}}}, "extensions": {{"search": {{"cve": {{}}}}, "trust": {trust}}}}}"#
    )
}

#[test]
fn rules_for_pulls_say_what_to_write_instead() {
    let at = |key: &str| format!(r#"http.accessControl.repositories["prod/**"].{key}"#);
    let exception = |fields: &str| format!(r#""vulnerabilities": {{"except": [{{{fields}}}]}}"#);
    let github = r#""issuer": "https://token.actions.githubusercontent.com""#;
    for (rules, key, message) in [
        (
            r#""vulnerabilities": {"refuseform": "high"}"#.to_owned(),
            "vulnerabilities.refuseform",
            "did you mean `refuseFrom`?",
        ),
        (
            r#""vulnerabilities": {"refuseFrom": "severe"}"#.to_owned(),
            "vulnerabilities.refuseFrom",
            "`critical`",
        ),
        (
            exception(r#""id": "CVE-1", "reason": "r", "until": "31.1.2030""#),
            "vulnerabilities.except[0].until",
            "expected a date such as `2027-01-31`",
        ),
        (
            exception(r#""id": "CVE-1", "reason": "r""#),
            "vulnerabilities.except[0].until",
            "last day",
        ),
        (
            exception(r#""id": "CVE-1", "until": "2090-01-31""#),
            "vulnerabilities.except[0].reason",
            "why",
        ),
        (
            r#""signedBy": [{"issuer": "github", "identity": "https://github.com/acme/*"}]"#
                .to_owned(),
            "signedBy[0].issuer",
            "https://gitlab.com",
        ),
        (
            format!(r#""signedBy": [{{{github}, "identity": "https://github.com/acme*"}}]"#),
            "signedBy[0].identity",
            "trusts other owners too",
        ),
        (
            format!(r#""signedBy": [{{{github}, "identity": "*"}}]"#),
            "signedBy[0].identity",
            "must name",
        ),
        (
            r#""provenance": [{"source": "https://github.com/acme/*"}]"#.to_owned(),
            "provenance",
            "needs `signedBy`",
        ),
    ] {
        only_problem(&with_pull_rules(&rules), &at(key), message);
    }
    let good = format!(
        r#""signedBy": [{{{github}, "identity": "https://github.com/acme/*", "owner": "https://github.com/acme"}}], "provenance": [{{"source": "https://github.com/acme/*"}}], "dryRun": ["signature"]"#
    );
    assert_eq!(warned(&with_pull_rules(&good)), Vec::<String>::new());
    let over = exception(r#""id": "CVE-1", "reason": "r", "until": "2020-01-31""#);
    let warnings = warned(&with_pull_rules(&format!(r#"{over}, "dryRun": ["signature"]"#)));
    assert!(
        warnings.len() == 2
            && warnings.iter().any(|warning| warning.contains("CVE-1 counts again"))
            && warnings.iter().any(|warning| warning.contains("no rule `signature`")),
        "{warnings:?}"
    );
}

#[test]
fn a_github_signer_should_name_the_calling_repository() {
    let at = r#"http.accessControl.repositories["prod/**"].signedBy[0]"#;
    let github = "https://token.actions.githubusercontent.com";
    let config = |issuer: &str, more: &str| {
        let identity = r#""identity": "https://github.com/acme/*""#;
        with_pull_rules(&format!(r#""signedBy": [{{"issuer": "{issuer}", {identity}{more}}}]"#))
    };
    for issuer in [github, &format!("{github}/acme"), "https://git.example.com/_services/token"] {
        let warnings = warned(&config(issuer, r#", "ref": "refs/heads/main""#));
        let expected = format!("{at}: trusts any repository that calls a reusable workflow");
        assert!(warnings.len() == 1 && warnings[0].starts_with(&expected), "{warnings:?}");
    }
    for (issuer, more) in [
        (github, r#", "owner": "https://github.com/acme""#),
        (github, r#", "repository": "https://github.com/acme/*", "ref": "refs/tags/v*""#),
        ("https://gitlab.com", r#", "owner": "https://gitlab.com/acme/team""#),
        ("https://gitlab.com", ""),
    ] {
        assert_eq!(warned(&config(issuer, more)), Vec::<String>::new(), "{more}");
    }
    for (key, value, message) in [
        ("owner", "acme", "must be a URL"),
        ("owner", "https://github.com/acme/*", "must be a URL"),
        ("owner", "https://github.com/acme*", "trusts other owners too"),
        ("repository", "https://github.com/acme", "must be a URL"),
        ("repository", "https://github.com/*/app", "trusts other owners too"),
        ("repository", "https://github.com/acme/app.git", "must be a URL"),
        ("owner", "https://github.com/acme ", "must be a URL"),
        ("owner", "http://github.com/acme", "must be a URL"),
        ("ref", "main", "`refs/heads/main`"),
    ] {
        let config = config(github, &format!(r#", "{key}": "{value}""#));
        only_problem(&config, &format!("{at}.{key}"), message);
    }
}

#[test]
fn empty_values_that_turn_a_check_off_get_a_warning() {
    let signer = r#""issuer": "https://gitlab.com", "identity": "https://gitlab.com/acme/*""#;
    for (rules, key) in [
        (r#""signedBy": []"#.to_owned(), "signedBy"),
        (r#""provenance": []"#.to_owned(), "provenance"),
        (format!(r#""signedBy": [{{{signer}, "ref": ""}}]"#), "signedBy[0].ref"),
    ] {
        let warnings = warned(&with_pull_rules(&rules));
        let expected = format!(".{key}: is empty, so it restricts nothing");
        assert!(warnings.iter().any(|warning| warning.contains(&expected)), "{warnings:?}");
    }
}

#[test]
fn a_placeholder_outside_access_control_gets_a_warning() {
    let quota = r#"{"repositories": ["home/${username}/**"], "size": "1GB"}"#;
    let config = format!(
        r#"{{"storage": {{"rootDirectory": "/tmp/zot", "quotas": [{quota}]}}, "http": {{"port": "8080"}}}}"#
    );
    let warnings = warned(&config);
    assert!(warnings.iter().any(|it| it.contains("placeholders work only in")), "{warnings:?}");
}
