//! Oras, the client for artifacts that are not images, and for attachments.

use std::{fs, time::Duration};

use zot_services::{Fault, Proxy};
use zot_tests::{
    Registry, Sandbox, content, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use crate::program::Program;

const SBOM: &str = "application/vnd.example.sbom";

/// Returns oras with a home directory that contains the files to push.
fn oras() -> Program {
    let oras = Program::find("oras");
    fs::write(oras.home().join("file.bin"), content::bytes(1, 100_000)).expect("a file");
    fs::write(oras.home().join("sbom.json"), r#"{"packages":[]}"#).expect("a file");
    oras
}

#[tokio::test]
#[ignore = "needs oras"]
async fn an_artifact_comes_out_as_it_went_in() {
    let oras = oras();
    let registry = Sandbox::start().await;
    let artifact = format!("{}/a/b:v1", registry.address());
    oras.run(&format!("push --plain-http --artifact-type application/vnd.example {artifact} file.bin:application/x-binary sbom.json"))
        .await;
    oras.run(&format!("pull --plain-http -o pulled {artifact}")).await;
    for file in ["file.bin", "sbom.json"] {
        let read = |path: &str| fs::read(oras.home().join(path)).expect("a file");
        assert!(read(file) == read(&format!("pulled/{file}")), "{file}");
    }
    oras.run(&format!("tag --plain-http {artifact} v2 v3")).await;
    assert_eq!(
        oras.run(&format!("repo tags --plain-http {}/a/b", registry.address())).await,
        "v1\nv2\nv3\n"
    );
    assert_eq!(oras.run(&format!("repo ls --plain-http {}", registry.address())).await, "a/b\n");
}

#[tokio::test]
#[ignore = "needs oras"]
async fn what_is_attached_is_discovered_copied_and_deleted() {
    let oras = oras();
    let registry = Sandbox::start().await;
    let (artifact, copy) =
        (format!("{}/one:v1", registry.address()), format!("{}/other:v1", registry.address()));
    oras.run(&format!(
        "push --plain-http --artifact-type application/vnd.example {artifact} file.bin"
    ))
    .await;
    oras.run(&format!("attach --plain-http --artifact-type {SBOM} {artifact} sbom.json")).await;
    oras.run(&format!("attach --plain-http --artifact-type application/vnd.example.other --annotation a=b {artifact}")).await;
    let found = oras
        .run(&format!("discover --plain-http --format json --artifact-type {SBOM} {artifact}"))
        .await;
    assert_eq!((found.matches("\"digest\"").count(), found.contains(SBOM)), (1, true), "{found}");
    oras.run(&format!("cp -r --from-plain-http --to-plain-http {artifact} {copy}")).await;
    let copied = oras.run(&format!("discover --plain-http --format json {copy}")).await;
    assert_eq!(copied.matches("\"digest\"").count(), 2, "{copied}");
    let digest =
        found.split('"').find(|text| text.starts_with("sha256:")).expect("a digest").to_owned();
    oras.run(&format!("manifest delete --plain-http -f {}/other@{digest}", registry.address()))
        .await;
    let left = oras.run(&format!("discover --plain-http --format json {copy}")).await;
    assert_eq!((left.matches("\"digest\"").count(), left.contains(SBOM)), (1, false), "{left}");
}

#[tokio::test]
#[ignore = "needs oras"]
async fn blobs_and_manifests_are_pushed_fetched_and_deleted() {
    let oras = oras();
    let registry = Sandbox::start().await;
    let at = registry.address();
    let bytes = fs::read(oras.home().join("file.bin")).expect("the file");
    let digest = content::digest_of(&bytes);
    oras.run(&format!("blob push --plain-http {at}/a@{digest} file.bin")).await;
    oras.run(&format!("blob fetch --plain-http -o fetched {at}/a@{digest}")).await;
    assert!(fs::read(oras.home().join("fetched")).expect("the blob") == bytes);
    oras.run(&format!("blob delete --plain-http -f {at}/a@{digest}")).await;
    oras.refused(&format!("blob fetch --plain-http -o gone {at}/a@{digest}")).await;
    oras.run(&format!("push --plain-http {at}/a:v1 sbom.json")).await;
    let manifest = oras.run(&format!("manifest fetch --plain-http {at}/a:v1")).await;
    assert_eq!(
        content::digest_of(manifest.as_bytes()),
        oras.run(&format!("resolve --plain-http {at}/a:v1")).await.trim()
    );
    oras.run(&format!("manifest delete --plain-http -f {at}/a:v1")).await;
    oras.refused(&format!("resolve --plain-http {at}/a:v1")).await;
}

/// Pushes two files over a slow link, until garbage collection has removed an abandoned blob that is
/// younger than the first file.
async fn push_slowly(oras: &Program, registry: &Registry, round: u64) -> Result<(), String> {
    let (model, idle) = (format!("model-{round}"), format!("idle-{round}"));
    let (client, link) = (registry.client(), Proxy::start(registry.address().port()).await);
    let until_logged = async |words: &[&str]| {
        let has_words = |line: &str| words.iter().all(|word| line.contains(word));
        let what = format!("a line with {words:?} is logged");
        wait::until(&what, async || registry.logs().lines().any(has_words)).await;
    };
    // At this rate, the last file takes ten seconds.
    link.set(Fault::Latency(Duration::from_millis(100)));
    let push = format!(
        "push --plain-http --concurrency 1 127.0.0.1:{}/{model}:v1 file.bin last.bin",
        link.port()
    );
    let meanwhile = async {
        // Reading a blob would renew it, so the log tells what is there.
        let first = content::digest_of(&fs::read(oras.home().join("file.bin")).expect("the file"));
        until_logged(&["PUT", &model, first.trim_start_matches("sha256:")]).await;
        let abandoned = client.push_blob(&idle, b"abandoned").await;
        until_logged(&["garbage collected", &idle]).await;
        client.get_blob(&idle, &abandoned).await.expect(404);
        let is_pushing = client.get_manifest(&model, "v1").await.status == 404;
        link.heal();
        is_pushing
    };
    let (pushed, was_pushing) = tokio::join!(oras.attempt(&push), meanwhile);
    pushed?;
    if !was_pushing {
        return Err("the push ended before garbage collection".to_owned());
    }
    oras.run(&format!("pull --plain-http -o pulled {}/{model}:v1", registry.address())).await;
    Ok(())
}

async fn a_push_that_outlasts_gc_delay_keeps_its_first_layers(shape: Shape) {
    let oras = oras();
    fs::write(oras.home().join("last.bin"), content::bytes(2, 100 << 16)).expect("a file");
    let settings = Settings::default()
        .set("/storage/gc", true)
        .set("/storage/gcDelay", "3s")
        .set("/storage/gcInterval", "500ms");
    let registry = shape.start(settings).await;
    // A push may fail if the machine stands still for `gcDelay`, so it is repeated.
    let mut outcomes = Vec::new();
    let is_pushed = wait::within(wait::PATIENCE, async || {
        outcomes.push(push_slowly(&oras, &registry, outcomes.len() as u64).await);
        outcomes.iter().any(Result::is_ok)
    });
    assert!(is_pushed.await, "{outcomes:#?}");
}
in_each_shape!(
    #[ignore = "needs oras"]
    long_push,
    a_push_that_outlasts_gc_delay_keeps_its_first_layers
);
