//! Limits on what clients may store.

use serde_json::json;
use zot_tests::{Client, Image, Manifest, Reply, content, digest_of, in_both_shapes, wait};

use crate::wire::{Wire, status};

in_both_shapes!(
    shared: no_more_repositories_are_created_than_allowed,
    |settings| settings.set("/storage/maxRepos", 2).shared(),
    |registry| async move {
        let (client, image) = (registry.client(), Image::small(1));
        client.push_image("a", "v1", &image).await;
        client.push_image("b/c", "v1", &image).await;
        for blob in image.blobs() {
            client.push_blob("d", blob).await;
        }
        let refused = client
            .put_manifest("d", "v1", &image.manifest)
            .await
            .expect_error(429, "TOOMANYREQUESTS");
        assert_eq!(refused.json()["errors"][0]["detail"]["limit"], "2");
        // Nothing of this image is there.
        client
            .put_manifest("e", "v1", &Image::small(3).manifest)
            .await
            .expect_error(429, "TOOMANYREQUESTS");
        client.push_image("a", "v2", &Image::small(2)).await;
        assert_eq!(client.catalog().await, ["a", "b/c"]);
    }
);

/// Pushes 30,000 new bytes, of 100,000 that the repositories below `team/` may have.
async fn push(client: &Client, repository: &str, seed: u64) -> Reply {
    let (upload, bytes) = (client.start_upload(repository).await, content::bytes(seed, 30_000));
    client.finish_upload(&upload, &digest_of(&bytes), &bytes).await
}

in_both_shapes!(
    shared: a_full_quota_takes_no_new_content,
    |settings| settings
        .set("/storage/quotas", json!([{"repositories": ["team/**"], "size": "100kB"}]))
        .shared(),
    |registry| async move {
        let client = registry.client();
        let mut pushed = 0;
        // Nothing is refused before the first count.
        let refused = loop {
            let reply = push(&client, "team/a", pushed).await;
            if reply.status != 201 {
                break reply.expect_error(403, "DENIED");
            }
            pushed += 1;
        };
        assert!(pushed >= 3, "refused after {pushed} pushes");
        let error = &refused.json()["errors"][0];
        let message = error["message"].as_str().unwrap();
        assert!(message.contains("team/**") && message.contains("of 100 kB are used"), "{message}");
        assert!(message.contains("this blob needs at least"), "{message}");
        assert_eq!(error["detail"]["limitBytes"], "100000");
        // Whatever the quota has costs nothing more, and other repositories have room.
        push(&client, "team/b", 0).await.expect(201);
        let (first, new) =
            (digest_of(&content::bytes(0, 30_000)), digest_of(&content::bytes(pushed, 30_000)));
        client
            .post(&format!("/v2/team/c/blobs/uploads/?mount={first}&from=team/a"))
            .await
            .expect(201);
        client.get_blob("team/c", &first).await.expect(200);
        push(&client, "other", pushed).await.expect(201);
        client
            .post(&format!("/v2/team/a/blobs/uploads/?mount={new}&from=other"))
            .await
            .expect_error(403, "DENIED");
        let uploads = "/v2/team/a/blobs/uploads/";
        let [patched, finished] =
            [client.start_upload("team/a").await, client.start_upload("team/a").await];
        let waits = "HTTP/1.1\r\nHost: r\r\nContent-Length: 30000\r\nExpect: 100-continue\r\n\r\n";
        for request in [
            format!("POST {uploads}?digest={new}"),
            format!("PATCH {patched}"),
            format!("PUT {finished}?digest={new}"),
        ] {
            let mut wire = Wire::open(&registry).await;
            wire.send(&format!("{request} {waits}")).await;
            assert_eq!(
                status(&wire.read_to_end().await),
                403,
                "{request}: the client sends nothing"
            );
        }
        for seed in 1..pushed {
            client
                .delete(&format!("/v2/team/a/blobs/{}", digest_of(&content::bytes(seed, 30_000))))
                .await
                .expect(202);
        }
        wait::until("deleted content makes room", async || {
            push(&client, "team/a", pushed).await.status == 201
        })
        .await;
    }
);

in_both_shapes!(
    shared: open_uploads_count_against_the_limit_of_a_repository,
    |settings| settings.set("/storage/maxRepoBytes", 100_000).shared(),
    |registry| async move {
        let client = registry.client();
        push(&client, "app", 0).await.expect(201);
        let patch = async |rest: &str| {
            let (upload, mut wire) =
                (client.start_upload("app").await, Wire::open(&registry).await);
            wire.send(&format!(
                "PATCH {upload} HTTP/1.1\r\nHost: r\r\nConnection: close\r\n{rest}"
            ))
            .await;
            (status(&wire.read_to_end().await), upload)
        };
        let bytes = "x".repeat(60_000);
        let chunk = format!("{:x}\r\n{bytes}\r\n", bytes.len());
        let (refused, upload) =
            patch(&format!("Transfer-Encoding: chunked\r\n\r\n{chunk}{chunk}0\r\n\r\n")).await;
        assert_eq!(refused, 403);
        client.get(&upload).await.expect(404);
        let (accepted, upload) = patch(&format!("Content-Length: 60000\r\n\r\n{bytes}")).await;
        assert_eq!(accepted, 202);
        let refused = push(&client, "app", 1).await.expect_error(403, "DENIED");
        assert_eq!(refused.json()["errors"][0]["detail"]["usedBytes"], "90000");
        push(&client, "other", 1).await.expect(201);
        client.delete(&upload).await.expect(204);
        push(&client, "app", 1).await.expect(201);
    }
);

in_both_shapes!(
    shared: open_uploads_count_against_a_quota_on_every_node,
    |settings| settings
        .set("/storage/quotas", json!([{"repositories": ["**"], "size": "100kB"}]))
        .shared(),
    |registry| async move {
        let client = registry.client();
        let patch = async |repository: &str, bytes: usize| {
            let upload = client.start_upload(repository).await;
            let mut wire = Wire::open(&registry).await;
            let head = "HTTP/1.1\r\nHost: r\r\nConnection: close\r\nContent-Length";
            wire.send(&format!("PATCH {upload} {head}: {bytes}\r\n\r\n{}", "x".repeat(bytes)))
                .await;
            (status(&wire.read_to_end().await), upload)
        };
        assert_eq!(patch("holder", 60_000).await.0, 202);
        // Enough repositories for each node to own one.
        for number in 0..8 {
            wait::until("the open upload counts", async || {
                let (status, upload) = patch(&format!("app-{number}"), 50_000).await;
                client.delete(&upload).await;
                status == 403
            })
            .await;
        }
    }
);

/// An index of about 4 kB.
fn padded_index(seed: u64) -> Manifest {
    let annotations = json!({"padding": format!("{seed:04000}")});
    let media_type = "application/vnd.oci.image.index.v1+json";
    Manifest::new(
        &json!({"schemaVersion": 2, "mediaType": media_type, "manifests": [], "annotations": annotations}),
    )
}

in_both_shapes!(
    shared: manifests_have_an_allowance_beside_the_quota,
    |settings| settings
        .set("/storage/quotas", json!([{"repositories": ["team/**"], "size": "1kB"}]))
        .set("/storage/manifestAllowance", "10kB")
        .shared(),
    |registry| async move {
        let (client, first) = (registry.client(), padded_index(0));
        client.put_manifest("team/app", "v0", &first).await.expect(201);
        let mut seed = 0;
        wait::until("the allowance is used up", async || {
            seed += 1;
            let pushed = client.put_manifest("team/app", "v1", &padded_index(seed)).await;
            pushed.text().contains("no room in the manifest allowance of team/**")
        })
        .await;
        assert!(seed > 1, "two manifests fit");
        client.put_manifest("team/app", "stable", &first).await.expect(201);
        client.delete("/v2/team/app/manifests/v0").await.expect(202);
        client.put_manifest("other", "v1", &padded_index(seed)).await.expect(201);
    }
);
