//! Manifests and tags in memory.

use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};

use super::{MemoryManifest, MemoryRegistry, MemoryRepository, RegistryState};
use crate::{
    CallContext, ManifestCollisionPolicy, ManifestInfo, ManifestOrigin, ManifestPush, Manifests,
    PushedManifest, RegistryError, Result, StoredManifest, TagPush, TagRule,
};

#[boxed]
impl Manifests for MemoryRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        Ok(self.get_manifest(cx, repository, reference).await?.info)
    }

    async fn get_manifest(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        let state = self.state.lock();
        let held = state.repository(repository)?;
        let found =
            held.resolve(reference).and_then(|digest| Some((digest, held.manifests.get(&digest)?)));
        let (digest, manifest) = found.ok_or_else(|| manifest_unknown(repository, reference))?;
        let mut stored = manifest.stored(digest);
        if let ManifestReference::Tag(tag) = reference {
            stored.info.is_pushed = !held.copied.contains(tag);
        }
        Ok(stored)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        let content = push.parse()?;
        let found = Digest::of(push.digest.algorithm(), &push.bytes);
        if found != push.digest {
            return Err(RegistryError::DigestMismatch { expected: push.digest, found });
        }
        let subject = content.subject.as_ref().map(|subject| subject.digest);
        self.state.lock().once(cx, |state| state.put(repository, push, content, cx.is_internal))?;
        Ok(PushedManifest { subject, warning: None })
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        self.state.lock().once(cx, |state| state.delete(repository, reference, collisions))
    }

    /// This registry keeps no tag history.
    async fn restore_past_tag(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        _: &TagPush,
        digest: &Digest,
    ) -> Result<()> {
        self.state.lock().repository(repository)?;
        Err(manifest_unknown(repository, &(*digest).into()))
    }
}

impl RegistryState {
    fn delete(
        &mut self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let held = self.repository_mut(repository)?;
        let digest =
            held.resolve(reference).ok_or_else(|| manifest_unknown(repository, reference))?;
        if let ManifestReference::Tag(tag) = reference {
            held.tags.remove(tag);
            return Ok(());
        }
        if let Some(index) = held.index_of(&digest) {
            return Err(RegistryError::ManifestReferenced {
                repository: repository.clone(),
                digest,
                index,
            });
        }
        let tags = held.tags.values().filter(|target| **target == digest).count();
        if tags > 1 && collisions == ManifestCollisionPolicy::Refused {
            return Err(RegistryError::ManifestTagged {
                repository: repository.clone(),
                digest,
                tags,
            });
        }
        held.manifests.remove(&digest);
        held.tags.retain(|_, target| *target != digest);
        Ok(())
    }

    fn put(
        &mut self,
        name: &RepositoryName,
        push: ManifestPush,
        content: Manifest,
        is_copy: bool,
    ) -> Result<()> {
        let held = self.repositories.get(name);
        for blob in &content.blobs {
            let Some(bytes) = held.and_then(|held| held.content(&blob.digest)) else {
                return Err(RegistryError::ManifestBlobUnknown {
                    repository: name.clone(),
                    digest: blob.digest,
                });
            };
            if push.origin == ManifestOrigin::Client && bytes.len() as u64 != blob.size {
                return Err(RegistryError::wrong_size(blob, bytes.len() as u64));
            }
        }
        let has_tag = |tag: &Tag| held.is_some_and(|held| held.tags.contains_key(tag));
        for TagPush { tag, rule } in &push.tags {
            let (repository, tag) = (name.clone(), tag.clone());
            match (rule, has_tag(&tag)) {
                (TagRule::New, true) => return Err(RegistryError::TagExists { repository, tag }),
                (TagRule::Existing, false) => {
                    return Err(RegistryError::TagUnknown { repository, tag });
                }
                _ => {}
            }
        }
        let held = self.repositories.entry(name.clone()).or_default();
        held.listed = true;
        for TagPush { tag, .. } in push.tags {
            if !is_copy {
                held.copied.remove(&tag);
            } else if held.tags.contains_key(&tag) && !held.copied.contains(&tag) {
                continue;
            } else {
                held.copied.insert(tag.clone());
            }
            held.tags.insert(tag, push.digest);
        }
        held.pushes += 1;
        let manifest = MemoryManifest {
            media_type: push.media_type,
            bytes: push.bytes,
            content,
            is_pushed: !is_copy,
            push: held.pushes,
        };
        held.manifests.insert(push.digest, manifest);
        Ok(())
    }
}

impl MemoryRepository {
    fn resolve(&self, reference: &ManifestReference) -> Option<Digest> {
        match reference {
            ManifestReference::Tag(tag) => self.tags.get(tag).copied(),
            ManifestReference::Digest(digest) => {
                self.manifests.contains_key(digest).then_some(*digest)
            }
        }
    }

    /// Returns an index that lists the manifest.
    fn index_of(&self, manifest: &Digest) -> Option<Digest> {
        let mut manifests = self.manifests.iter();
        let index = manifests
            .find(|(_, held)| held.content.children.iter().any(|child| child.digest == *manifest));
        index.map(|(digest, _)| *digest)
    }
}

impl MemoryManifest {
    fn stored(&self, digest: Digest) -> StoredManifest {
        StoredManifest {
            info: ManifestInfo {
                digest,
                media_type: self.media_type.clone(),
                size: self.bytes.len() as u64,
                modified_unix_ms: None,
                is_pushed: self.is_pushed,
                listed_by: None,
                warning: None,
            },
            bytes: self.bytes.clone(),
        }
    }
}

fn manifest_unknown(repository: &RepositoryName, reference: &ManifestReference) -> RegistryError {
    RegistryError::ManifestUnknown { repository: repository.clone(), reference: reference.clone() }
}
