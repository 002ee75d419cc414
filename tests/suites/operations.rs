//! The page for administrators.

use serde_json::json;
use zot_tests::{Image, PASSWORDS, in_both_shapes, wait};

in_both_shapes!(
    shared: administrators_see_members_jobs_and_what_is_going_to_be_removed,
    |settings| {
        let all = json!(["read", "create", "update", "delete"]);
        let rules = json!({
            "adminPolicy": { "users": ["root"], "actions": all },
            "repositories": { "**": { "anonymousPolicy": all } },
        });
        let retention = json!({ "dryRun": true, "policies": [{ "repositories": ["**"], "keepTags": [{ "patterns": ["v2"] }] }] });
        // The page lists a job after its first run, which comes after a random part of its
        // interval.
        let settings = settings.set("/storage/gcInterval", "1s");
        let settings = settings
            .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
            .set("/http/accessControl", rules);
        settings
            .set("/extensions/search", json!({}))
            .set("/extensions/ui", json!({}))
            .set("/storage/retention", retention)
            .shared()
    },
    |registry| async move {
        let client = registry.client();
        for (number, tag) in [(1, "v1"), (2, "v2")] {
            client.push_image("team/app", tag, &Image::small(number)).await;
        }
        let page = |user| client.get("/operations").basic(user, "secret");
        let unknown = client.get("/operations").await;
        assert_eq!(
            (unknown.status.as_u16(), unknown.header("location")),
            (303, "/login?back=%2Foperations")
        );
        let refused = page("alice").await.expect(403).text();
        let why = "The Operations page is for administrators.";
        assert!(refused.contains(why) && refused.contains("<strong>alice</strong>"), "{refused}");
        let mut said = String::new();
        let came = wait::within(wait::PATIENCE, async || {
            said = page("root").await.expect(200).text();
            said.contains("1 tag that no policy keeps") && said.contains("collect-garbage")
        });
        assert!(came.await, "{said}");
        assert!(said.contains("team%2Fapp") && said.contains("Nothing is removed"), "{said}");
        let members = said.matches("100.0 %").count() + said.matches("leader").count();
        assert_eq!(members > 0, said.contains("<h2>Cluster</h2>"), "{said}");
    }
);
