//! Pushes to registries of other kinds.

use std::fs;

use serde_json::{Value, json};
use zot_services::{
    DockerRegistry, Fault, Proxy,
    token_service::{self, TokenService},
};
use zot_tests::{
    Client, Image, Manifest, Sandbox,
    content::bytes,
    in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{has, pull};

fn settings(target: Value) -> Settings {
    Settings::default().set("/extensions/replication/targets", json!([target]))
}

async fn distribution_follows_each_change(shape: Shape) {
    let target = DockerRegistry::start_deleting().await;
    let mut url = target.url();
    let line = Proxy::before(&mut url).await;
    let actions = ["create", "update", "delete"];
    let entry = json!({"name": "plain", "url": url, "destination": "mirror", "repositories": ["team/**"], "actions": actions});
    let registry = shape.start(settings(entry)).await;
    let (here, there) = (registry.client(), Client::new(&target.url()));
    let (large, small) = (Image::with_layers(1, vec![bytes(1, 3 << 20)]), Image::small(2));
    here.push_image("private", "v1", &small).await;
    for tag in ["v1", "also"] {
        here.push_image("team/app", tag, &large).await;
    }
    here.push_image("team/app", &small.digest(), &small).await;
    let index = Manifest::index(&[small.manifest.descriptor()]);
    here.put_manifest("team/app", "multi", &index).await.expect(201);
    let signature =
        Image::artifact("application/vnd.example.signature", 1, Some(&index.descriptor()));
    here.push_image("team/app", &signature.digest(), &signature).await;
    let referrers = index.digest().replace(':', "-");
    has(&there, "mirror/team/app", &["also", "multi", &referrers, "v1"]).await;
    pull(&there, "mirror/team/app", "v1", &large).await;
    pull(&there, "mirror/team/app", &small.digest(), &small).await;
    let listed = async || {
        let get =
            there.get_manifest("mirror/team/app", &referrers).header("accept", &index.media_type);
        // Distribution lists a tag before it has written it, and rewrites it in place. Meanwhile it
        // responds with 404 or 500.
        let reply = Some(get.await).filter(|reply| reply.status != 404 && reply.status != 500)?;
        Some(reply.expect(200).json()["manifests"].clone())
    };
    wait::until("the signature is listed", async || {
        listed()
            .await
            .is_some_and(|all| all[0]["artifactType"] == "application/vnd.example.signature")
    })
    .await;

    line.set(Fault::Cut);
    here.push_image("team/app", "multi", &small).await;
    here.delete(&format!("/v2/team/app/manifests/{}", signature.digest())).await.expect(202);
    here.delete("/v2/team/app/manifests/v1").await.expect(202);
    wait::until("the log says so", async || {
        registry.logs().contains("replication with plain is interrupted")
    })
    .await;
    line.heal();
    // It deletes no tags, and the other tag of the image has to stay.
    has(&there, "mirror/team/app", &["also", "multi", &referrers]).await;
    pull(&there, "mirror/team/app", "also", &large).await;
    pull(&there, "mirror/team/app", "multi", &small).await;
    wait::until("the signature is unlisted", async || listed().await == Some(json!([]))).await;
    assert_eq!(there.catalog().await, ["mirror/team/app"]);
}

in_each_shape!(
    #[ignore = "needs Distribution"]
    distribution_follows_each_change,
    distribution_follows_each_change
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Distribution"]
async fn a_target_that_deletes_nothing_keeps_its_tag_and_the_log_says_so() {
    let target = DockerRegistry::start().await;
    let entry = json!({"name": "plain", "url": target.url(), "actions": ["create", "delete"]});
    let registry = Shape::AllInOne.start(settings(entry)).await;
    let (here, there, image) = (registry.client(), Client::new(&target.url()), Image::small(1));
    here.push_image("app", "v1", &image).await;
    has(&there, "app", &["v1"]).await;
    here.delete("/v2/app/manifests/v1").await.expect(202);
    wait::until("the log says so", async || registry.logs().contains("405 Method Not Allowed"))
        .await;
    here.push_image("app", "v2", &image).await;
    has(&there, "app", &["v1", "v2"]).await;
    pull(&there, "app", "v1", &image).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Distribution"]
async fn a_layer_arrives_although_every_connection_breaks_before_its_end() {
    let target = DockerRegistry::start().await;
    let mut url = target.url();
    let link = Proxy::before(&mut url).await;
    link.set(Fault::EndsAfterBytes(2 << 20));
    let registry = Shape::AllInOne.start(settings(json!({"name": "far", "url": url}))).await;
    let (there, image) =
        (Client::new(&target.url()), Image::with_layers(1, vec![bytes(1, 3 << 20)]));
    registry.client().push_image("app", "v1", &image).await;
    has(&there, "app", &["v1"]).await;
    pull(&there, "app", "v1", &image).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn selected_tags_are_pushed_by_schedule_with_tokens() {
    let tokens = TokenService::start();
    let target = Sandbox::builder().set("/http/auth/bearer", tokens.section()).start().await;
    let builder = Sandbox::builder();
    let (credentials, (username, password)) =
        (builder.directory().join("credentials.json"), token_service::WRITER);
    let account =
        json!({target.address().to_string(): {"username": username, "password": password}});
    fs::write(&credentials, account.to_string()).unwrap();
    let entry = json!({
        "name": "cloud", "url": target.url(), "tags": ["^v"], "onChange": false, "compareInterval": "1s",
    });
    let section = json!({"credentialsFile": credentials, "targets": [entry]});
    let registry = builder.set("/extensions/replication", section).start().await;
    let (here, there) = (registry.client(), target.client());
    let (build, release) = (Image::small(1), Image::small(2));
    here.push_image("team/app", "build", &build).await;
    here.push_image("team/app", "v1", &release).await;
    let signature = Image::artifact(
        "application/vnd.example.signature",
        1,
        Some(&release.manifest.descriptor()),
    );
    here.push_image("team/app", &signature.digest(), &signature).await;
    let bearer = format!("Bearer {}", tokens.issue("team/app", &["pull"]));
    let status = async |reference: &str| {
        there.get_manifest("team/app", reference).header("authorization", &bearer).await.status
    };
    wait::until("the release is there", async || status("v1").await == 200).await;
    wait::until("its signature is there", async || status(&signature.digest()).await == 200).await;
    here.push_image("team/app", "v2", &release).await;
    wait::until("the next tag is there", async || status("v2").await == 200).await;
    // It has the referrers API, and needs no fallback tag.
    assert_eq!(status(&release.digest().replace(':', "-")).await, 404);
    assert_eq!(
        (status("build").await.as_u16(), status(&build.digest()).await.as_u16()),
        (404, 404)
    );
}
