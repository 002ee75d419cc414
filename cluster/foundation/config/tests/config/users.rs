//! Validation of authentication and access control.

use crate::{
    good, http, problems,
    rules::{auth, only_problem},
};

#[test]
fn sessions_are_kept_where_they_can_be() {
    only_problem(
        &auth(r#"{"sessionDriver": {}}"#),
        "http.auth.sessionDriver.name",
        "invalid server config: must provide session driver name!",
    );
    only_problem(
        &auth(r#"{"sessionDriver": {"name": "badDriver"}}"#),
        "http.auth.sessionDriver.name",
        "invalid server config: session store driver badDriver is not allowed!",
    );
    only_problem(
        &auth(
            r#"{"sessionDriver": {"name": "redis", "url": "redis://localhost"}, "sessionKeysFile": "/k.json"}"#,
        ),
        "http.auth.sessionKeysFile",
        "invalid server config: session keys not supported when redis session driver is used!",
    );
}

#[test]
fn a_directory_of_users_needs_its_keys() {
    let said = problems(&auth(r#"{"ldap": {"port": 389}}"#));
    for name in ["userAttribute", "address", "basedn"] {
        let fragment = format!("invalid LDAP configuration, missing mandatory key: {name}");
        assert!(said.iter().any(|problem| problem.ends_with(&fragment)), "{said:?}");
    }
    let ldap = |more: &str| {
        auth(&format!(
            r#"{{"ldap": {{"address": "l", "port": 389, "baseDN": "dc=x", "userAttribute": "uid", {more}}}}}"#
        ))
    };
    assert_eq!(problems(&ldap(r#""bindDN": "cn=x", "bindPassword": "y""#)), Vec::<String>::new());
    assert_eq!(problems(&ldap(r#""credentialsFile": "/c.json""#)), Vec::<String>::new());
    only_problem(
        &ldap(r#""bindDN": "cn=x""#),
        "http.auth.ldap.bindDN",
        "set `bindDN` and `bindPassword` together",
    );
    only_problem(
        &ldap(r#""bindDN": "cn=x", "bindPassword": "y", "credentialsFile": "/c.json""#),
        "http.auth.ldap.credentialsFile",
        "cannot be used with",
    );
}

#[test]
fn tokens_that_nobody_would_check_are_refused() {
    let bearer = |section: &str| auth(&format!(r#"{{"bearer": {section}}}"#));
    only_problem(
        &bearer(r#"{"realm": "https://a/token", "service": "s"}"#),
        "http.auth.bearer",
        "no token would be checked",
    );
    only_problem(
        &bearer(r#"{"oidc": [{"issuer": "https://i"}]}"#),
        "http.auth.bearer.oidc[0].audiences",
        "no token would be checked",
    );
    only_problem(
        &bearer(
            r#"{"realm": "https://a", "service": "s", "cert": "/c", "upstreamTokenEndpoint": {"realm": "http://u", "service": "s"}}"#,
        ),
        "http.auth.bearer.upstreamTokenEndpoint.realm",
        "must be an `https` URL",
    );
    assert_eq!(
        problems(&bearer(r#"{"realm": "https://a", "service": "s", "cert": "/c"}"#)),
        Vec::<String>::new()
    );
    assert_eq!(
        problems(&bearer(
            r#"{"realm": "zot", "oidc": [{"issuer": "https://i", "audiences": "zot"}]}"#
        )),
        Vec::<String>::new()
    );
}

#[test]
fn parties_to_log_in_at_need_their_keys() {
    let provider = |name: &str, section: &str| {
        auth(&format!(r#"{{"openid": {{"providers": {{"{name}": {section}}}}}}}"#))
    };
    only_problem(
        &provider("myidp", "{}"),
        r#"http.auth.openid.providers["myidp"]"#,
        "unsupported openid/oauth2 provider",
    );
    only_problem(
        &provider("oidc", r#"{"clientid": "x", "scopes": ["openid"]}"#),
        r#"http.auth.openid.providers["oidc"]"#,
        "OpenID provider config requires clientid, issuer and scopes parameters",
    );
    only_problem(
        &provider("github", r#"{"credentialsFile": "/c.json"}"#),
        r#"http.auth.openid.providers["github"]"#,
        "OAuth2 provider config requires clientid and scopes parameters",
    );
    assert_eq!(
        problems(&provider(
            "github",
            r#"{"clientid": "x", "clientsecret": "y", "scopes": "read:org"}"#
        )),
        Vec::<String>::new()
    );
}

#[test]
fn certificates_of_users_need_an_authority() {
    only_problem(
        &auth(r#"{"mtls": {}}"#),
        "http.auth.mtls",
        "mTLS configuration requires TLS to be enabled with CA certificate",
    );
    let mtls = |section: &str| {
        http(&format!(
            r#"{{"tls": {{"cert": "/c", "key": "/k", "cacert": "/ca"}}, "auth": {{"mtls": {section}}}}}"#
        ))
    };
    assert_eq!(
        problems(&mtls(r#"{"identityAttributes": [" cn", "DNS"], "dnsSanIndex": 1}"#)),
        Vec::<String>::new()
    );
    only_problem(
        &mtls(r#"{"identityAttributes": ["name"]}"#),
        "http.auth.mtls.identityAttributes[0]",
        "unsupported identity attribute: name",
    );
    only_problem(
        &mtls(r#"{"uriSanIndex": 1}"#),
        "http.auth.mtls.uriSanIndex",
        "is only supported with",
    );
    only_problem(
        &mtls(r#"{"identityAttributes": ["URI"], "uriSanPattern": "("}"#),
        "http.auth.mtls.uriSanPattern",
        "invalid regular expression",
    );
}

#[test]
fn user_access_policies_require_authentication() {
    let access = |section: &str| http(&format!(r#"{{"accessControl": {section}}}"#));
    let needed =
        "access control config requires one of htpasswd, ldap, openid or mTLS authentication";
    only_problem(
        &access(r#"{"repositories": {"**": {"defaultPolicy": ["read"]}}}"#),
        "http.accessControl",
        needed,
    );
    only_problem(
        &access(r#"{"adminPolicy": {"users": ["admin"], "actions": ["read"]}}"#),
        "http.accessControl",
        needed,
    );
    only_problem(&access("{}"), "http.accessControl", needed);
    assert_eq!(
        problems(&access(
            r#"{"repositories": {"**": {"anonymousPolicy": ["read"]}, "secret/**": {}}}"#
        )),
        Vec::<String>::new()
    );
    assert_eq!(
        problems(&access(r#"{"metrics": {"anonymousPolicy": ["read"]}}"#)),
        Vec::<String>::new()
    );
}

#[test]
fn groups_and_users_that_nobody_can_be_are_warned_of() {
    let warned = |policy: &str| -> Vec<String> {
        let groups = r#""groups": {"Dev": {"users": ["alice"]}}"#;
        let tls = r#""tls": {"cert": "/c", "key": "/k", "cacert": "/a"}"#;
        let access =
            format!(r#"{{{groups}, "repositories": {{"**": {{"policies": [{policy}]}}}}}}"#);
        let loaded = good(&http(&format!(r#"{{{tls}, "accessControl": {access}}}"#)));
        loaded.warnings.iter().map(ToString::to_string).collect()
    };
    let place = r#"http.accessControl.repositories["**"].policies[0]"#;
    assert_eq!(warned(r#"{"groups": ["Dev"], "actions": ["read"]}"#), Vec::<String>::new());
    assert_eq!(
        warned(r#"{"groups": ["dev", "ops"], "actions": ["read"]}"#),
        [
            format!(r#"{place}.groups[0]: no group is called "dev", did you mean "Dev"?"#),
            format!(r#"{place}.groups[1]: has no effect: no group "ops" is configured"#),
        ]
    );
    let nobody = warned(r#"{"users": [""], "actions": ["read"]}"#);
    assert!(
        nobody.len() == 1
            && nobody[0].starts_with(&format!(
                "{place}.users[0]: has no effect: a user name cannot be empty"
            )),
        "{nobody:?}"
    );
    assert_eq!(
        warned(r#"{"actions": ["read"]}"#),
        [format!("{place}: has no effect: it names neither users nor groups")]
    );
}

#[test]
fn rights_that_anyone_can_get_at_a_public_site_are_warned_of() {
    let warned = |provider: &str, rules: &str| -> Vec<String> {
        let loaded = good(&http(&format!(
            r#"{{"auth": {{"openid": {{"providers": {{{provider}}}}}}}{rules}}}"#
        )));
        let warnings = loaded.warnings.iter().map(ToString::to_string);
        warnings.filter(|warning| warning.starts_with("http.accessControl")).collect()
    };
    let github = r#""github": {"credentialsFile": "/c", "scopes": ["user:email"]}"#;
    let by_url = r#""github": {"credentialsFile": "/c", "scopes": ["user:email"],
        "authurl": "https://github.com/login/oauth/authorize", "tokenurl": "https://github.com/login/oauth/access_token"}"#;
    let gitlab = r#""gitlab": {"credentialsFile": "/c", "scopes": ["openid"], "issuer": "https://gitlab.com"}"#;
    let company = r#""oidc": {"credentialsFile": "/c", "scopes": ["openid"], "issuer": "https://login.example.org"}"#;
    for (provider, site) in [(github, "github.com"), (by_url, "github.com"), (gitlab, "gitlab.com")]
    {
        let [alone] = &warned(provider, "")[..] else { panic!("no warning") };
        assert!(
            alone.starts_with(&format!(
                "http.accessControl: is not set: everyone with an account at {site} may push"
            )),
            "{alone}"
        );
    }
    assert_eq!(warned(company, ""), Vec::<String>::new());

    let groups = r#"{"team-a": {"users": ["a@example.org"]}, "team_b": {"users": ["b@example.org"]}, "local:c": {"users": ["c@example.org"]}}"#;
    let rules = format!(
        r#", "accessControl": {{"repositories": {{"**": {{"defaultPolicy": ["read"]}}}}, "groups": {groups}}}"#
    );
    let [of_github] = &warned(github, &rules)[..] else { panic!("no warning") };
    assert!(
        of_github.starts_with(
            r#"http.accessControl.groups["team-a"]: members of "team-a" at github.com are in"#
        ),
        "{of_github}"
    );
    assert_eq!((warned(gitlab, &rules).len(), warned(company, &rules).len()), (2, 0));
}

#[test]
fn changes_without_a_login_are_warned_of_if_other_machines_reach_the_registry() {
    let warned = |address: &str, more: &str| -> Vec<String> {
        let section = format!(
            r#"{{"address": "{address}", "externalUrl": "https://registry.example.org"{more}}}"#
        );
        good(&http(&section)).warnings.iter().map(ToString::to_string).collect()
    };
    let rules = |policy: &str| {
        format!(
            r#", "accessControl": {{"repositories": {{"tmp/**": {{"anonymousPolicy": [{policy}]}}, "secret/**": {{}}}}}}"#
        )
    };
    for everywhere in ["0.0.0.0", "", "::", "192.0.2.1", "registry.example.org"] {
        let [alone] = &warned(everywhere, "")[..] else { panic!("no warning for {everywhere:?}") };
        assert!(
            alone.starts_with("http.auth: has no authentication method: everyone who reaches "),
            "{alone}"
        );
        for policy in [r#""read", "create""#, r#""update""#, r#""delete""#] {
            let [alone] = &warned(everywhere, &rules(policy))[..] else {
                panic!("no warning for {policy}")
            };
            assert!(
                alone.starts_with("http.accessControl.repositories: ")
                    && alone.contains("without a login in `tmp/**`: "),
                "{alone}"
            );
        }
    }
    for own in ["127.0.0.1", "127.1.2.3", "::1", "[::1]", "::ffff:127.0.0.1", "localhost"] {
        assert_eq!(
            [warned(own, ""), warned(own, &rules(r#""delete""#))].concat(),
            Vec::<String>::new(),
            "{own}"
        );
    }
    assert_eq!(warned("0.0.0.0", &rules(r#""read""#)), Vec::<String>::new());
    for login in [
        r#""auth": {"htpasswd": {"path": "/h"}}"#,
        r#""tls": {"cert": "/c", "key": "/k", "cacert": "/a"}"#,
    ] {
        assert_eq!(warned("0.0.0.0", &format!(", {login}")), Vec::<String>::new(), "{login}");
    }
}

#[test]
fn rights_without_a_token_are_warned_of_if_clients_get_tokens() {
    let warned = |auth: &str, repositories: &str| -> Vec<String> {
        let section =
            format!(r#"{{"auth": {auth}, "accessControl": {{"repositories": {repositories}}}}}"#);
        good(&http(&section)).warnings.iter().map(ToString::to_string).collect()
    };
    let tokens = r#"{"bearer": {"realm": "https://a/token", "service": "s", "cert": "/c"}}"#;
    let open = r#"{"public/**": {"anonymousPolicy": ["read"]}, "secret/**": {}}"#;
    let [alone] = &warned(tokens, open)[..] else { panic!("no warning") };
    assert!(
        alone.starts_with("http.accessControl.repositories: clients may do")
            && alone.ends_with(" `public/**`"),
        "{alone}"
    );
    assert_eq!(warned(tokens, r#"{"**": {"defaultPolicy": ["read"]}}"#), Vec::<String>::new());
    assert_eq!(warned(r#"{"htpasswd": {"path": "/h"}}"#, open), Vec::<String>::new());
}

#[test]
fn an_empty_policy_is_kept() {
    let access = r#"{"accessControl": {"repositories": {"**": {"anonymousPolicy": ["read"]}, "secret/**": {}}}}"#;
    let loaded = good(&http(access)).config.http.access_control.unwrap();
    assert_eq!(loaded.repositories.keys().collect::<Vec<_>>(), ["**", "secret/**"]);
}

#[test]
fn actions_and_patterns_are_checked() {
    let access = |repositories: &str| {
        http(&format!(
            r#"{{"auth": {{"htpasswd": {{"path": "/h"}}}}, "accessControl": {{"repositories": {repositories}}}}}"#
        ))
    };
    only_problem(
        &access(r#"{"**": {"policies": [{"users": ["u"], "actions": ["read", "push"]}]}}"#),
        r#"http.accessControl.repositories["**"].policies[0].actions[1]"#,
        "expected one of `read` `create` `update` `delete` `detectManifestCollision` `readUnsigned` `readVulnerable` `reportUse` `viewWorkloads`, found the string \"push\"",
    );
    only_problem(
        &access(r#"{"[a": {}}"#),
        r#"http.accessControl.repositories["[a"]"#,
        "syntax error in pattern",
    );
}

#[test]
fn keys_that_nobody_could_make_are_warned_of() {
    let warned = |file: &str| {
        let parsed = zot_config::Config::parse("config.json".as_ref(), file).unwrap();
        parsed
            .warnings
            .iter()
            .map(ToString::to_string)
            .filter(|warning| warning.contains("first API key"))
            .collect::<Vec<_>>()
    };
    let [alone] = &warned(&auth(r#"{"apikey": true}"#))[..] else { panic!("no warning") };
    assert!(alone.starts_with("http.auth.apikey: "), "{alone}");
    assert_eq!(
        warned(&auth(r#"{"apikey": true, "htpasswd": {"path": "/f"}}"#)),
        Vec::<String>::new()
    );
    let certificates =
        r#"{"tls": {"cert": "/c", "key": "/k", "cacert": "/a"}, "auth": {"apikey": true}}"#;
    assert_eq!(warned(&http(certificates)), Vec::<String>::new());
}

#[test]
fn signatures_that_are_required_have_to_be_verified() {
    let section = r#"{"accessControl": {"repositories": {"prod/**": {"anonymousPolicy": ["read"], "requireSignature": true}}}}"#;
    only_problem(
        &http(section),
        r#"http.accessControl.repositories["prod/**"].requireSignature"#,
        "needs `extensions.trust`",
    );
}
