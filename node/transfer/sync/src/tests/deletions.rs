//! Images that clients deleted here do not come back from a registry that only copied it.

use zot_contract::{Catalog as _, Manifests as _, PageRequest};
use zot_macros::boxed;

use super::*;

/// The history of a registry in which clients deleted everything.
struct AllDeleted;

#[boxed]
impl DeletedImages for AllDeleted {
    async fn was_deleted(
        &self,
        _: &RepositoryName,
        _: &ManifestReference,
        _: &Digest,
    ) -> Result<bool, RegistryError> {
        Ok(true)
    }
}

#[tokio::test]
async fn deleted_images_and_signatures_come_back_only_if_clients_pushed_them_there() {
    let image = Image::new(b"a layer");
    for is_pushed in [false, true] {
        let (there, signature) = (image.clone(), Digest::sha256(b"a signature"));
        let there = Scripted::start(move |asked| {
            let answer = match asked.path.strip_prefix("/v2/app/") {
                Some(path) if path.starts_with("referrers/") => {
                    let listed = format!(
                        r#"{{"mediaType": "{MANIFEST}", "digest": "{signature}", "size": 11, "artifactType": "a/b"}}"#
                    );
                    Answer::new(200)
                        .header("content-type", "application/vnd.oci.image.index.v1+json")
                        .body(format!(r#"{{"schemaVersion": 2, "manifests": [{listed}]}}"#))
                }
                Some(path) if path == format!("manifests/{signature}") => {
                    Answer::new(200).header("docker-content-digest", signature)
                }
                _ => there.answer(asked),
            };
            answer.header("zot-pushed", is_pushed)
        })
        .await;
        let (memory, directory) = (Arc::<MemoryRegistry>::default(), tempfile::tempdir().unwrap());
        let (deleted, tasks) = (Arc::new(AllDeleted), BackgroundTasks::new());
        let waiting = Arc::<RememberedCooldowns>::default();
        let through = PullThrough::new(
            memory,
            deleted,
            HeldBackImages::new(waiting, None),
            &there.section(),
            directory.path(),
            &tasks,
        )
        .unwrap();
        let tagged = ManifestReference::Tag("v1".parse().unwrap());
        let found = through.get_manifest(&cx(), &app(), &tagged).await;
        assert_eq!(found.is_ok(), is_pushed, "{found:?}");
        let page = PageRequest::first(10);
        let listed = through.list_referrers(&cx(), &app(), &image.digest(), &page).await.unwrap();
        assert_eq!(listed.entries.len(), usize::from(is_pushed));
    }
}
