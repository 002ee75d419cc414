//! The web UI offers each reader only what the API accepts, and lists only what they may see.

use serde_json::{Value, json};
use zot_tests::{Client, in_both_shapes, shapes::Settings, wait};

use super::{ALICE, BOB, Login, ROOT, push, settings};

fn with_pages() -> Settings {
    let delegate =
        ["viewSettings", "manageMembers", "manageRobots", "manageRetention", "manageWebhooks"];
    let faulty = json!([{"keepTags": [{"mostRecentlyPushedCount": 2}, {"patterns": ["^v"]}]}]);
    let projects = json!({
        "roles": [{"name": "delegate", "actions": delegate}],
        "static": [{"name": "legacy", "retention": faulty}],
    });
    settings(projects).set("/extensions", json!({"search": {}, "ui": {}}))
}

async fn page(client: &Client, (user, password): Login<'_>, path: &str) -> String {
    client.retry(|it| it.get(path).basic(user, password)).await.reply.expect(200).text()
}

async fn post(client: &Client, path: &str, body: Value) {
    let request = client.post(&format!("/zot/api/v1/{path}")).basic(ROOT.0, ROOT.1);
    request.header("content-type", "application/json").body(body.to_string()).await.expect(201);
}

/// The names in the list of projects, in their order.
fn listed(page: &str) -> Vec<&str> {
    let links = page.split("<td class=\"name\"><a href=\"/projects/").skip(1);
    links.filter_map(|rest| rest.split('"').next()).collect()
}

in_both_shapes!(
    readers_are_offered_and_shown_only_what_they_may,
    |_| with_pages(),
    |registry| async move {
        let client = registry.client();
        let members =
            json!([{"user": "alice", "role": "owner"}, {"user": "bob", "role": "delegate"}]);
        post(&client, "projects", json!({"name": "shop", "quota": "1MB", "members": members}))
            .await;
        let members = json!([{"user": "carol", "role": "owner"}]);
        let open =
            json!({"name": "open", "visibility": "public", "quota": "7MB", "members": members});
        post(&client, "projects", open).await;
        let robot = json!({"name": "ci", "scopes": [{"actions": ["read", "create"]}]});
        post(&client, "projects/shop/robots", robot).await;

        // Each of these is a 403 for bob, who has no action on repositories.
        for (path, offer) in [
            ("/home", "/shop/NAME:TAG"),
            ("/projects/shop", "docker push"),
            ("/projects/shop/policies", "data-add=\"retention\""),
            ("/projects/shop/policies", ">Preview<"),
            ("/projects/shop/members", "Remove alice"),
            ("/projects/shop/members", "<option value=\"owner\""),
            ("/projects/shop/robots", "id=\"switch-ci\""),
            ("/projects/shop/robots", "value=\"create\""),
        ] {
            let is_offered = async |login| page(&client, login, path).await.contains(offer);
            assert_eq!([is_offered(ALICE).await, is_offered(BOB).await], [true, false], "{offer}");
        }
        for (login, is_offered) in [(ROOT, true), (ALICE, false)] {
            let policies = page(&client, login, "/projects/shop/policies").await;
            assert_eq!(policies.contains("although it has images"), is_offered, "{login:?}");
        }
        let legacy = page(&client, ROOT, "/projects/legacy/policies").await;
        assert!(
            legacy.contains("In all repositories") && legacy.contains("Keep rule 2: never"),
            "{legacy}"
        );

        push(&client, ALICE, "shop/web:v1", 1).await.expect(201);
        for (query, expected) in [
            ("sort=name&reverse=on", &["shop", "open", "legacy"][..]),
            ("sort=owner", &["shop", "open", "legacy"]),
            ("sort=owner&reverse=on", &["open", "shop", "legacy"]),
            ("search=Carol", &["open"]),
        ] {
            assert_eq!(listed(&page(&client, ROOT, &format!("/projects?{query}")).await), expected);
        }
        wait::until("the project with an image comes first", async || {
            listed(&page(&client, ROOT, "/projects?sort=repositories").await)[0] == "shop"
        })
        .await;
        // Bob does not see the members of `open`, and cannot pull from `shop`.
        let list = page(&client, BOB, "/projects").await;
        assert_eq!(listed(&list), ["shop", "open"]);
        let shown = ["alice", "carol", "1.0 MB", "7.0 MB"].map(|text| list.contains(text));
        assert_eq!(shown, [true, false, false, true], "{list}");
        assert!(listed(&page(&client, BOB, "/projects?search=carol").await).is_empty());
        let public = client.get("/projects").await.expect(200).text();
        assert!(listed(&public) == ["open"] && !public.contains("7.0 MB"), "{public}");
    }
);
