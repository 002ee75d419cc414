//! Maintains the index that lists referrers at a target without the referrers API
//! (distribution-spec, "Referrers Tag Schema").

use serde_json::{Value, json};
use zot_graph::{GraphManifest, GraphSource as _};
use zot_oci::{Descriptor, Digest, Manifest, ManifestReference, Tag, media_types::OCI_INDEX};
use zot_registry_client::PeerError;

use super::RepositoryPush;

impl RepositoryPush<'_> {
    /// Returns the tag that lists the referrers of `subject`, if the target needs one.
    async fn fallback_tag(&self, subject: &Digest) -> Result<Option<Tag>, PeerError> {
        let probe = || self.target.client.lists_referrers(self.there, subject);
        let has_api = *self.has_referrers_api.get_or_try_init(probe).await?;
        Ok((!has_api).then(|| Tag::of_digest(subject)))
    }

    /// Returns the subject whose referrers the target lists under a tag, or would list.
    pub(super) async fn listed_subject(
        &self,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, PeerError> {
        let ManifestReference::Tag(tag) = reference else { return Ok(None) };
        let is_its_list = |subject: &Digest| Tag::of_digest(subject) == *tag;
        let Some(subject) = tag.digest_in_name().filter(is_its_list) else { return Ok(None) };
        let is_list = self.fallback_tag(&subject).await?.is_some()
            && self.listed_referrers(&subject, tag).await?.is_some();
        Ok(is_list.then_some(subject))
    }

    /// Whether this registry maintains a tag at the target. A list that a client has pushed here
    /// under the same tag may lack referrers, so neither its push nor its deletion is replicated.
    pub(super) async fn is_maintained(
        &self,
        reference: &ManifestReference,
    ) -> Result<bool, PeerError> {
        let Some(subject) = self.listed_subject(reference).await? else { return Ok(false) };
        Ok(!self.source.referrers(&subject).await?.is_empty())
    }

    /// Lists a referrer with this entry, or removes it from the list. Writes only what differs.
    pub(super) async fn list_referrer(
        &self,
        subject: &Digest,
        referrer: &Digest,
        entry: Option<Descriptor>,
    ) -> Result<(), PeerError> {
        let Some(tag) = self.fallback_tag(subject).await? else { return Ok(()) };
        let _writing = self.fallback_writer.lock().await;
        let Some(before) = self.listed_referrers(subject, &tag).await? else {
            return entry.map_or(Ok(()), |_| Err(PeerError::failed(format!(
                "the target has an image under the tag {tag}, where clients look for referrers such as signatures; delete that tag there"
            ))));
        };
        let mut entries = before.clone();
        let referrer = referrer.to_string();
        let entry = entry.map(|entry| json!(entry));
        entries.retain(|it| it["digest"] != referrer.as_str() || entry.as_ref() == Some(it));
        entries.extend(entry.filter(|entry| !before.contains(entry)));
        if entries == before {
            return Ok(());
        }
        let media_type = OCI_INDEX;
        let index =
            json!({"schemaVersion": 2, "mediaType": media_type.as_str(), "manifests": entries});
        let bytes = index.to_string().into_bytes();
        let name = (Digest::sha256(&bytes), Some(&tag));
        self.target.client.put_manifest(self.there, name, media_type.as_str(), &bytes.into()).await
    }

    /// Returns the entries under a fallback tag, or `None` if the tag has an image.
    async fn listed_referrers(
        &self,
        subject: &Digest,
        tag: &Tag,
    ) -> Result<Option<Vec<Value>>, PeerError> {
        let Some(found) = self.manifest_there(&tag.clone().into()).await? else {
            return Ok(Some(Vec::new()));
        };
        if found.digest == *subject {
            // GitLab takes a missing tag for the digest. Mirror tools create such tags.
            return Ok((!self.target.client.tags(self.there).await?.contains(tag)).then(Vec::new));
        }
        if found.media_type != OCI_INDEX || !found.needs.optional.is_empty() {
            return Ok(None);
        }
        // Platforms have no artifact type, but some clients also list referrers without one.
        for entry in found.needs.children.iter().filter(|entry| entry.artifact_type.is_none()) {
            let listed = self.manifest_there(&entry.digest.into()).await?;
            if listed.is_some_and(|listed| listed.needs.subject != Some(*subject)) {
                return Ok(None);
            }
        }
        let index: Value = serde_json::from_slice(&found.bytes).map_err(PeerError::failed)?;
        Ok(Some(index["manifests"].as_array().cloned().unwrap_or_default()))
    }

    pub(super) async fn manifest_there(
        &self,
        reference: &ManifestReference,
    ) -> Result<Option<GraphManifest>, PeerError> {
        let found = self.target.client.manifest(self.there, reference).await?;
        found.map(GraphManifest::try_from).transpose().map_err(PeerError::failed)
    }
}

/// Whether a manifest is a list of referrers.
pub(super) fn is_list(manifest: &GraphManifest) -> bool {
    manifest.media_type == OCI_INDEX
        && Manifest::parse_served(&OCI_INDEX, &manifest.bytes).is_ok_and(|it| it.is_attachment())
}
