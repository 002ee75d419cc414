//! Users of an LDAP directory.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::{
    Ldap,
    ldap::{ADMINS, DEVELOPERS, PEOPLE, SERVICE, SERVICE_PASSWORD},
};
use zot_tests::{
    Registry, Sandbox,
    shapes::{Settings, Shape},
    wait,
};

fn settings(directory: &Ldap) -> Value {
    json!({
        "address": "127.0.0.1",
        "port": directory.tls_port(),
        "caCert": directory.authority(),
        "baseDN": PEOPLE,
        "userAttribute": "uid",
        "userGroupAttribute": "memberOf",
        "bindDN": SERVICE,
        "bindPassword": SERVICE_PASSWORD,
    })
}

/// Runs a test in both shapes with its own directory.
async fn in_each(
    change: impl Fn(Settings, &Ldap) -> Settings,
    test: impl AsyncFn(&Registry, &mut Ldap),
) {
    for shape in [Shape::AllInOne, Shape::Cluster] {
        let mut directory = Ldap::start().await;
        let settings = Settings::of(|given| {
            change(given.set("/http/auth/ldap", settings(&directory)), &directory)
        });
        shape.run(settings, async |registry| test(&registry, &mut directory).await).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn a_refused_search_account_fails_verify() {
    let directory = Ldap::start().await;
    let verify = |password: &str| {
        let registry = Sandbox::builder().set("/http/auth/ldap", settings(&directory));
        registry.set("/http/auth/ldap/bindPassword", json!(password)).prepare().run("verify")
    };
    assert_eq!(verify(SERVICE_PASSWORD).code, Some(0));
    let refused = verify("wrong");
    assert!(
        refused.code == Some(1) && refused.stderr.contains("invalidCredentials"),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn groups_of_the_directory_decide() {
    let policy = json!({"repositories": {"**": {"policies": [
        {"groups": [ADMINS], "actions": ["read", "create"]},
        {"groups": [DEVELOPERS], "actions": ["read"]},
    ]}}});
    in_each(
        |settings, _| settings.set("/http/accessControl", policy.clone()),
        async |registry, _| {
            let client = registry.client();
            let upload = client
                .post("/v2/a/blobs/uploads/")
                .basic("alice", "pw-alice")
                .await
                .expect(202)
                .location();
            let digest = zot_tests::digest_of(b"of an administrator");
            client
                .finish_upload(&upload, &digest, b"of an administrator")
                .basic("alice", "pw-alice")
                .await
                .expect(201);
            client.get_blob("a", &digest).basic("bob", "pw-bob").await.expect(200);
            client
                .post("/v2/a/blobs/uploads/")
                .basic("bob", "pw-bob")
                .await
                .expect_error(403, "DENIED");
            client
                .get_blob("a", &digest)
                .basic("twin", "pw-twin")
                .await
                .expect_error(403, "DENIED");
            for (user, password) in
                [("alice", "wrong"), ("alice", ""), ("*", "pw-alice"), ("nobody", "pw-alice")]
            {
                client
                    .get_blob("a", &digest)
                    .basic(user, password)
                    .await
                    .expect_error(401, "UNAUTHORIZED");
            }
            client.get_blob("a", &digest).await.expect_error(401, "UNAUTHORIZED");
        },
    )
    .await;
}

#[tokio::test]
#[ignore = "needs OpenLDAP"]
async fn a_name_of_two_entries_is_logged_once() {
    let directory = Ldap::start().await;
    let sandbox = Sandbox::builder()
        .set("/http/auth/ldap", settings(&directory))
        .set("/http/auth/ldap/userAttribute", "mail");
    let mut sandbox = sandbox.start().await;
    for name in ["twins@example.org", "TWINS@example.org", "twins@example.org"] {
        sandbox.client().get("/v2/").basic(name, "pw-twin").await.expect(401);
    }
    // All lines are written when the process has ended.
    assert!(sandbox.terminate().await.success());
    let logs = sandbox.logs();
    let lines: Vec<Value> = logs
        .lines()
        .filter(|line| line["level"] == "warn" && line["user"] == "twins@example.org")
        .collect();
    let [line] = &lines[..] else { panic!("{lines:?}") };
    let message = line["message"].as_str().unwrap();
    assert!(["uid=twin,", "uid=twain,"].iter().all(|entry| message.contains(entry)), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn a_directory_that_is_away_is_not_a_wrong_password_and_holds_up_nobody_else() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("htpasswd");
    fs::write(&file, "carol:$2y$04$bfxtZ7r7dpXDnXt0cl0WiuCQcBZd/B2dO3zF6MVGzevFnBIG4Stdi\n")
        .unwrap();
    in_each(
        |settings, _| {
            settings
                .set("/http/auth/htpasswd/path", file.to_str().unwrap())
                .set("/http/auth/credentialCache", "0s")
        },
        async |registry, directory| {
            let client = registry.client();
            let ask =
                async |user: &str, password: &str| client.get("/v2/").basic(user, password).await;
            for user in ["alice", "carol"] {
                ask(user, &format!("pw-{user}")).await.expect(200);
                ask(user, "wrong").await.expect(401);
            }
            directory.kill();
            for password in ["pw-alice", "wrong"] {
                let refused = ask("alice", password).await.expect_error(503, "UNAVAILABLE");
                assert_eq!(refused.header("retry-after"), "5");
            }
            ask("carol", "pw-carol").await.expect(200);
            directory.restart().await;
            wait::until("alice is let in again", async || {
                ask("alice", "pw-alice").await.status == 200
            })
            .await;
            ask("alice", "wrong").await.expect(401);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn who_was_let_in_a_moment_ago_does_not_notice() {
    in_each(
        |settings, _| settings.set("/http/auth/credentialCache", "1h"),
        async |registry, directory| {
            // Each gateway remembers the logins that it has checked. The front may leave out a busy
            // one for a while.
            let gateways = registry.gateways();
            for client in &gateways {
                client.get("/v2/").basic("alice", "pw-alice").await.expect(200);
            }
            directory.kill();
            for client in &gateways {
                client.get("/v2/").basic("alice", "pw-alice").await.expect(200);
                client.get("/v2/").basic("bob", "pw-bob").await.expect(503);
            }
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn a_key_is_good_under_every_spelling_that_the_directory_accepts() {
    in_each(
        |settings, _| settings.set("/http/auth/apikey", true),
        async |registry, _| {
            let client = registry.client();
            let made = client
                .post("/zot/auth/apikey")
                .basic("Alice", "pw-alice")
                .body("{}")
                .await
                .expect(201)
                .json();
            let (key, id) = (made["apiKey"].as_str().unwrap(), made["uuid"].as_str().unwrap());
            for user in ["alice", "Alice", "ALICE"] {
                client.get("/v2/").basic(user, key).await.expect(200);
                client
                    .get(&format!("/zot/auth/apikey?user={user}"))
                    .basic("alice", "pw-alice")
                    .await
                    .expect(200);
                client
                    .get(&format!("/zot/auth/apikey?user={user}"))
                    .basic("bob", "pw-bob")
                    .await
                    .expect_error(403, "DENIED");
            }
            client.get("/v2/").basic("Bob", key).await.expect_error(401, "UNAUTHORIZED");
            client
                .delete(&format!("/zot/auth/apikey?id={id}"))
                .basic("ALICE", "pw-alice")
                .await
                .expect(200);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn a_group_that_is_gone_at_the_next_login_grants_nothing_not_even_to_a_key() {
    let policy = json!({"repositories": {"**": {"policies": [{"groups": [ADMINS], "actions": ["read", "create"]}]}}});
    in_each(
        |settings, _| {
            let settings =
                settings.set("/http/accessControl", policy.clone()).set("/http/auth/apikey", true);
            settings.set("/http/auth/credentialCache", "0s")
        },
        async |registry, directory| {
            let client = registry.client();
            let made = client
                .post("/zot/auth/apikey")
                .basic("alice", "pw-alice")
                .body("{}")
                .await
                .expect(201)
                .json();
            let key = made["apiKey"].as_str().unwrap();
            let push = async |password: &str| {
                client.post("/v2/a/blobs/uploads/").basic("alice", password).await.status.as_u16()
            };
            for password in ["pw-alice", "pw-alice", key, key] {
                assert_eq!(push(password).await, 202);
            }
            directory.set_member(ADMINS, &format!("uid=bob,{PEOPLE}"));
            // Her next login shows the change. For her keys, each gateway learns of it within
            // seconds.
            assert_eq!((push("pw-alice").await, push("pw-alice").await), (403, 403));
            wait::until("no gateway gives her key the group", async || {
                push(key).await == 403 && push(key).await == 403
            })
            .await;
            client.post("/v2/a/blobs/uploads/").basic("bob", "pw-bob").await.expect(202);
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs OpenLDAP"]
async fn a_key_has_the_role_of_a_group_only_while_the_directory_confirms_it() {
    let policy = json!({
        "repositories": {"file/**": {"policies": [{"groups": [DEVELOPERS], "actions": ["read", "create"]}]}},
        "adminPolicy": {"groups": [ADMINS], "actions": ["read", "create", "update", "delete"]},
    });
    in_each(
        |settings, _| {
            let settings =
                settings.set("/http/accessControl", policy.clone()).set("/http/auth/apikey", true);
            settings.set("/http/auth/credentialCache", "0s").set("/projects/enable", true)
        },
        async |registry, directory| {
            // Each gateway has its own last response of the directory.
            let client = registry.gateways().remove(0);
            let key_of = async |user: &str| {
                let create = client.post("/zot/auth/apikey").basic(user, &format!("pw-{user}"));
                create.body("{}").await.expect(201).json()["apiKey"].as_str().unwrap().to_owned()
            };
            let (alice, bob) = (key_of("alice").await, key_of("bob").await);
            let post = async |user: &str, key: &str, path: &str, body: Value| {
                let call = client.post(&format!("/zot/api/v1/{path}")).basic(user, key);
                call.header("content-type", "application/json").body(body.to_string()).await
            };
            let add = async |user: &str, key: &str, member: &str| {
                let member = json!({"user": member, "role": "owner"});
                post(user, key, "projects/shop/members", member).await
            };
            let push = async |user: &str, key: &str, repository: &str| {
                client.post(&format!("/v2/{repository}/blobs/uploads/")).basic(user, key).await
            };
            let owners =
                json!({"group": "CN=Developers, OU=Groups, DC=example, DC=org", "role": "owner"});
            let shop = json!({"name": "shop", "members": [owners]});
            wait::until("projects can be created", async || {
                post("alice", &alice, "projects", shop.clone()).await.status == 201
            })
            .await;
            push("bob", "pw-bob", "shop/app").await.expect(202);
            add("bob", &bob, "carl").await.expect(200);

            // A former administrator is only an owner.
            directory.set_member(ADMINS, &format!("uid=twin,{PEOPLE}"));
            post("alice", &alice, "projects", json!({"name": "other"})).await.expect(403);
            add("alice", &alice, "twin").await.expect(200);

            directory.set_member(DEVELOPERS, &format!("uid=alice,{PEOPLE}"));
            add("bob", &bob, "bob").await.expect(404);
            push("bob", &bob, "shop/app").await.expect(403);
            push("bob", &bob, "file/app").await.expect(202);

            directory.kill();
            push("bob", &bob, "shop/app").await.expect(403);
            let refusal = add("alice", &alice, "alice").await.expect(403).text();
            assert!(refusal.contains("not confirmed"), "{refusal}");
        },
    )
    .await;
}
