//! Tests with upstream registries that work, that fail, and that try to get credentials or content
//! that they must not get.

mod bundles;
mod catch_all;
mod contract;
mod cooldown;
mod copied_parts;
mod copy_turns;
mod copying;
mod deletions;
mod full_disk;
mod hostile;
mod issued_passwords;
mod limited_upstreams;
mod migration_source;
mod origins;
mod proxied;
mod pulls;
mod replicas;
mod scripted;
mod services;
mod signed_copies;
mod slow_upstreams;
mod tag_lists;
mod there;
mod upstream_changes;
mod withdrawals;

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt as _;
use tempfile::TempDir;
use zot_config::extensions::SyncConfig;
use zot_contract::{Blobs as _, CallContext, MemoryRegistry, Registry, RegistryError};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, ManifestReference, RepositoryName};
use zot_runtime::tasks::BackgroundTasks;

use self::{
    cooldown::RememberedCooldowns,
    scripted::{Answer, Asked, Scripted},
};
use crate::{DeletedImages, HeldBackImages, PullThrough};

/// The history of a registry in which clients deleted nothing.
struct NothingDeleted;

#[boxed]
impl DeletedImages for NothingDeleted {
    async fn was_deleted(
        &self,
        _: &RepositoryName,
        _: &ManifestReference,
        _: &Digest,
    ) -> Result<bool, RegistryError> {
        Ok(false)
    }
}

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// A registry in memory with an upstream registry.
struct Here {
    through: PullThrough,
    memory: Arc<dyn Registry>,
    directory: TempDir,
}

impl Here {
    fn before(section: &SyncConfig) -> Self {
        Self::with(section, Arc::<RememberedCooldowns>::default())
    }

    /// The same, with its own memory of images that wait.
    fn with(section: &SyncConfig, cooldowns: Arc<RememberedCooldowns>) -> Self {
        let (memory, directory): (Arc<dyn Registry>, _) =
            (Arc::new(MemoryRegistry::default()), tempfile::tempdir().unwrap());
        *cooldowns.registry.lock() = Some(Arc::clone(&memory));
        let through = PullThrough::new(
            Arc::clone(&memory),
            Arc::new(NothingDeleted),
            HeldBackImages::new(cooldowns, None),
            section,
            directory.path(),
            &BackgroundTasks::new(),
        )
        .unwrap();
        Self { through, memory, directory }
    }
}

/// An image that the upstream registry has.
#[derive(Clone)]
struct Image {
    manifest: Bytes,
    layer: Bytes,
}

impl Image {
    fn new(layer: &'static [u8]) -> Self {
        let blob = |bytes: &[u8]| {
            format!(
                r#"{{"mediaType": "a/b", "digest": "{}", "size": {}}}"#,
                Digest::sha256(bytes),
                bytes.len()
            )
        };
        let manifest = format!(
            r#"{{"schemaVersion": 2, "config": {}, "layers": [{}]}}"#,
            blob(b"{}"),
            blob(layer)
        );
        Self { manifest: manifest.into(), layer: layer.into() }
    }

    fn digest(&self) -> Digest {
        Digest::sha256(&self.manifest)
    }

    /// Starts a registry that has the image as `app:v1`.
    async fn start(&self) -> Scripted {
        let image = self.clone();
        Scripted::start(move |asked| image.answer(asked)).await
    }

    /// Responds to a request as a registry that has the image as `app:v1`.
    fn answer(&self, asked: &Asked) -> Answer {
        let digest = self.digest();
        let (layer, config) = (Digest::sha256(&self.layer), Digest::sha256(b"{}"));
        match asked.path.strip_prefix("/v2/app/") {
            Some(path) if path == "manifests/v1" || path == format!("manifests/{digest}") => {
                Answer::new(200)
                    .header("content-type", MANIFEST)
                    .header("docker-content-digest", digest)
                    .body(self.manifest.clone())
            }
            Some(path) if path == format!("blobs/{layer}") => part(asked, &self.layer),
            Some(path) if path == format!("blobs/{config}") => {
                part(asked, &Bytes::from_static(b"{}"))
            }
            _ => Answer::new(404),
        }
    }
}

/// Responds with the range of a blob that the request asks for.
fn part(asked: &Asked, whole: &Bytes) -> Answer {
    match asked.header("range").strip_prefix("bytes=").and_then(|range| range.split_once('-')) {
        Some((first, last)) => {
            let first: usize = first.parse().unwrap();
            let last = last.parse().unwrap_or(whole.len() - 1);
            let range = format!("bytes {first}-{last}/{}", whole.len());
            Answer::new(206).header("content-range", range).body(whole.slice(first..=last))
        }
        None => Answer::new(200).body(whole.clone()),
    }
}

/// Runs `work` while the clock stands still. Otherwise a pull gets the stored image if the machine
/// holds up its lookup for two seconds. Calls must not overlap.
async fn in_no_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::pause();
    // A paused clock does not jump while a blocking task runs.
    let (_working, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv_timeout(std::time::Duration::from_secs(60)));
    let done = work.await;
    tokio::time::resume();
    done
}

fn app() -> RepositoryName {
    "app".parse().unwrap()
}

fn cx() -> CallContext {
    CallContext::internal()
}

async fn blob(
    here: &Here,
    digest: &Digest,
    range: Option<ByteRange>,
) -> Result<Bytes, RegistryError> {
    let body = here.through.read_blob(&cx(), &app(), digest, range).await?;
    let pieces: Vec<Bytes> = body.in_memory().try_collect().await?;
    Ok(pieces.concat().into())
}
