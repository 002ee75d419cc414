//! Sends every method to every endpoint, as every kind of client, with every set of permissions, on
//! the client's own repository and on another's. Compares the responses with a model that shares no
//! code with the product: a table of words, and rules that are interpreted anew each time. A new
//! endpoint does not compile without a word, and fails the test until it is in the table.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use zot_auth::authz::RepositoryAction;

use super::{ACTIONS, Who, access, sandbox};
use crate::http::route::Route;

const DIGEST: &str = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
const UPLOAD: &str = "c0ffee00-0000-4000-8000-000000000000";
const METHODS: [&str; 8] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"];

/// An endpoint, a path of it, and its methods with what they ask for.
type Row = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

/// The right that each method of each endpoint needs. Other methods do not exist. `$` stands for a
/// repository.
pub(super) const TABLE: &[Row] = &[
    ("base", "/v2/", &[("GET", "guest"), ("HEAD", "guest")]),
    ("discover", "/v2/_oci/ext/discover", &[("GET", "guest"), ("HEAD", "guest")]),
    ("catalog", "/v2/_catalog", &[("GET", "list"), ("HEAD", "list")]),
    ("tags", "/v2/$/tags/list", &[("GET", "read"), ("HEAD", "read")]),
    ("referrers", "/v2/$/referrers/DIGEST", &[("GET", "read"), ("HEAD", "read")]),
    (
        "manifest",
        "/v2/$/manifests/v1",
        &[("GET", "read"), ("HEAD", "read"), ("PUT", "create update"), ("DELETE", "delete")],
    ),
    (
        "manifest",
        "/v2/$/manifests/DIGEST",
        &[("GET", "read"), ("HEAD", "read"), ("PUT", "create update"), ("DELETE", "delete")],
    ),
    ("blob", "/v2/$/blobs/DIGEST", &[("GET", "read"), ("HEAD", "read"), ("DELETE", "delete")]),
    ("replication", "/v2/$/_zot/replication", &[("POST", "read")]),
    ("restored", "/v2/$/_zot/restored/v1", &[("PUT", "create update")]),
    ("uploads", "/v2/$/blobs/uploads/", &[("POST", "create")]),
    (
        "upload",
        "/v2/$/blobs/uploads/UPLOAD",
        &[
            ("GET", "create"),
            ("HEAD", "create"),
            ("PATCH", "create"),
            ("PUT", "create"),
            ("DELETE", "create"),
        ],
    ),
    ("login", "/zot/auth/login", &[("GET", "open")]),
    ("callback", "/zot/auth/callback/x", &[("GET", "open")]),
    ("logout", "/zot/auth/logout", &[("POST", "pages")]),
    (
        "apikeys",
        "/zot/auth/apikey",
        &[("GET", "known"), ("HEAD", "known"), ("POST", "known"), ("DELETE", "known")],
    ),
    ("sessions", "/zot/auth/sessions", &[("GET", "known"), ("HEAD", "known"), ("DELETE", "known")]),
    ("token", "/zot/auth/token", &[("GET", "open"), ("HEAD", "open"), ("POST", "open")]),
    ("live", "/livez", &[("GET", "open"), ("HEAD", "open")]),
    ("ready", "/readyz", &[("GET", "open"), ("HEAD", "open")]),
    ("started", "/startupz", &[("GET", "open"), ("HEAD", "open")]),
];

/// Defines the word for each endpoint in the table.
macro_rules! words {
    ($($route:pat => $word:literal,)*) => {
        fn word(route: &Route) -> &'static str {
            match route {
                $($route => $word,)*
            }
        }

        const WORDS: &[&str] = &[$($word),*];
    };
}

/// The words of endpoints that have a path only if they are configured: `tests/home.rs`,
/// `metrics.rs` and `search.rs` have their cases, those of trusted keys are in the suite of
/// clients, those of accepted images in that of cooldowns, and those of the management API in
/// `project_api/matrix.rs` and `administration/matrix.rs`.
const ELSEWHERE: [&str; 6] = ["projects", "home", "metrics", "search", "trustedkeys", "accepted"];

words! {
    Route::Home | Route::Page(_) => "home",
    Route::Metrics => "metrics",
    Route::Api(_) => "projects",
    Route::Extension(_) => "search",
    Route::TrustedKeys(_) => "trustedkeys",
    Route::AcceptedImage { .. } => "accepted",
    Route::RestoredTag { .. } => "restored",
    Route::Base => "base",
    Route::Discover => "discover",
    Route::Catalog => "catalog",
    Route::Tags { .. } => "tags",
    Route::Referrers { .. } => "referrers",
    Route::Replication { .. } => "replication",
    Route::Manifest { .. } => "manifest",
    Route::Blob { .. } => "blob",
    Route::Uploads { .. } => "uploads",
    Route::Upload { .. } => "upload",
    Route::Login => "login",
    Route::Callback { .. } => "callback",
    Route::Logout => "logout",
    Route::ApiKeys => "apikeys",
    Route::Sessions => "sessions",
    Route::Token => "token",
    Route::Live => "live",
    Route::Ready => "ready",
    Route::Started => "started",
}

#[test]
fn every_endpoint_has_a_row_and_every_row_is_an_endpoint() {
    let mut words = BTreeSet::from(ELSEWHERE);
    for (expected, path, methods) in TABLE {
        let route = Route::parse(&path_of(path, "own/a")).unwrap();
        assert_eq!(word(&route), *expected, "{path}");
        words.insert(expected);
        for (method, _) in *methods {
            assert!(route.allow().split(", ").any(|allowed| allowed == *method), "{method} {path}");
        }
        for allowed in route.allow().split(", ").filter(|allowed| *allowed != "OPTIONS") {
            assert!(
                methods.iter().any(|(method, _)| *method == allowed),
                "{allowed} {path} has no row"
            );
        }
    }
    assert_eq!(words, WORDS.iter().copied().collect::<BTreeSet<_>>(), "each word needs a row");
}

pub(super) fn path_of(path: &str, repository: &str) -> String {
    path.replace('$', repository).replace("DIGEST", DIGEST).replace("UPLOAD", UPLOAD)
}

/// Rules that grant the same actions in one way.
struct Rules {
    written: Value,
    granted: Vec<RepositoryAction>,
    /// The kind of client that has the actions, on `own/…`. Administrators have them everywhere.
    holder: &'static str,
}

fn rules() -> Vec<Rules> {
    let mut rules = Vec::new();
    for bits in SETS {
        let granted: Vec<RepositoryAction> = ACTIONS
            .into_iter()
            .enumerate()
            .filter(|(bit, _)| bits & (1 << bit) != 0)
            .map(|(_, action)| action)
            .collect();
        let words: Vec<&str> = granted.iter().map(|action| action.as_str()).collect();
        for holder in ["alice", "dev", "known", "nobody", "root"] {
            let own = match holder {
                "alice" => json!({ "policies": [{ "users": ["alice"], "actions": words }] }),
                "dev" => json!({ "policies": [{ "groups": ["dev"], "actions": words }] }),
                "known" => json!({ "defaultPolicy": words }),
                "nobody" => json!({ "anonymousPolicy": words }),
                _ => json!({}),
            };
            let mut written = json!({ "repositories": { "own/**": own, "**": {} }, "groups": { "dev": { "users": ["bob"] } } });
            if holder == "root" {
                written["adminPolicy"] = json!({ "users": ["root"], "actions": words });
            }
            rules.push(Rules { written, granted: granted.clone(), holder });
        }
    }
    rules
}

/// Sets of actions, with a bit for each: none, each alone, all.
const SETS: [u8; 6] = [0, 1, 2, 4, 8, 15];

/// Whether the model grants an action to `who`.
fn may(rules: &Rules, who: Who, action: &str, repository: &str) -> bool {
    let own = repository.starts_with("own/");
    let granted = rules.granted.iter().any(|granted| granted.as_str() == action);
    let by_rules = granted
        && match (rules.holder, who.name()) {
            ("alice", Some("alice")) | ("dev", Some("bob")) | ("known", Some(_)) => own,
            ("nobody", None) => own && who == Who::Nobody,
            ("root", Some("root")) => true,
            _ => false,
        };
    match who {
        Who::Key(_, scope, scoped) => by_rules && scope.as_str() == action && scoped == repository,
        Who::Token(scope, scoped) => {
            scope.as_str() == action && scoped == repository
                || may(rules, Who::Nobody, action, repository)
        }
        Who::Nobody | Who::User(_) => by_rules,
        Who::Wrong | Who::Robot(..) => false,
    }
}

/// The status of a refusal, if the model refuses.
fn refused(rules: &Rules, who: Who, need: &str, repository: &str) -> Option<u16> {
    let anybody = rules.holder == "nobody" && !rules.granted.is_empty();
    let allowed = match need {
        "open" => return None,
        // Only pages of the registry itself may do this, and they identify themselves with a header
        // that these requests do not have.
        "pages" => return Some(403),
        _ if who == Who::Wrong => return Some(401),
        "guest" => who != Who::Nobody || anybody,
        "list" => (who != Who::Nobody || anybody) && !matches!(who, Who::Token(..)),
        "known" => who != Who::Nobody || rules.holder == "nobody" || rules.granted.is_empty(),
        actions => actions.split(' ').any(|action| may(rules, who, action, repository)),
    };
    let unproved = matches!(who, Who::Nobody | Who::Token(..));
    (!allowed).then_some(if unproved { 401 } else { 403 })
}

const PEOPLE: [Who; 9] = [
    Who::Nobody,
    Who::Wrong,
    Who::User("alice"),
    Who::User("bob"),
    Who::User("carol"),
    Who::User("root"),
    Who::Key("alice", RepositoryAction::Read, "own/a"),
    Who::Key("root", RepositoryAction::Create, "foreign/a"),
    Who::Token(RepositoryAction::Delete, "own/a"),
];

/// The requests go one by one. With several threads, each would also wait for a thread to wake up.
#[tokio::test]
async fn everybody_may_do_what_the_table_and_the_rules_say() {
    let sandbox =
        sandbox(&json!({ "repositories": { "**": { "anonymousPolicy": ["read"] } } })).await;
    let mut asked = 0;
    for rules in rules() {
        sandbox.gateway.replace_access(access(&rules.written));
        for (_, path, methods) in TABLE {
            let repositories = if path.contains('$') { &["own/a", "foreign/a"][..] } else { &[""] };
            // Sends each set of actions to all methods. Missing methods respond the same for all
            // sets, so one set is enough.
            let methods = methods
                .iter()
                .copied()
                .chain(rules.granted.is_empty().then(|| missing(methods)).into_iter().flatten());
            for (method, need) in methods {
                for repository in repositories {
                    for who in PEOPLE {
                        let path = path_of(path, repository);
                        let reply = sandbox.call_as(who, method, &path).await;
                        let expected = match need {
                            "none" if who == Who::Wrong && method != "OPTIONS" => Some(401),
                            "none" => None,
                            need => refused(&rules, who, need, repository),
                        };
                        let found = Some(reply.status).filter(|status| matches!(status, 401 | 403));
                        assert_eq!(
                            found, expected,
                            "{method} {path} by {who:?} where {} may {:?}",
                            rules.holder, rules.granted
                        );
                        // The response to `GET /v2/` may have a challenge even if it is 200.
                        if expected.is_some() || !path.ends_with("/v2/") {
                            assert_eq!(
                                reply.header("www-authenticate").is_empty(),
                                expected != Some(401),
                                "{method} {path}: {reply:?}"
                            );
                        }
                        assert!(
                            need != "none"
                                || expected.is_some()
                                || matches!(reply.status, 204 | 405),
                            "{method} {path}: {reply:?}"
                        );
                        asked += 1;
                    }
                }
            }
        }
    }
    assert!(asked > 10_000, "{asked} requests");
}

/// The methods that an endpoint does not have.
fn missing(
    methods: &'static [(&'static str, &'static str)],
) -> impl Iterator<Item = (&'static str, &'static str)> {
    METHODS
        .into_iter()
        .filter(|method| !methods.iter().any(|(found, _)| found == method))
        .map(|method| (method, "none"))
}
