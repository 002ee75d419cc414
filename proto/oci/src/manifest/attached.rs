//! Determines whether a manifest is attached to another image, whose digest is in its tag.
//!
//! Mirror tools name ordinary images like that too. So the name alone says nothing: the content of
//! the manifest decides.

use super::{Manifest, ManifestKind};
use crate::{Descriptor, Digest, Tag};

/// The beginnings of the types of the layers that cosign and ko store in signatures, attestations
/// and SBOMs. Nobody can run an image of such layers.
const ATTACHED_LAYERS: [&str; 8] = [
    "application/vnd.dev.cosign.",
    "application/vnd.dsse.envelope",
    "application/vnd.in-toto",
    "application/vnd.cyclonedx",
    "application/vnd.syft",
    "application/vnd.go.version-m",
    "application/spdx",
    "text/spdx",
];

impl Manifest {
    /// Returns the image to which this manifest belongs if `tag` points to it. `digest` is that of
    /// this manifest.
    pub fn attached_to(&self, digest: &Digest, tag: &Tag) -> Option<Digest> {
        tag.digest_in_name().filter(|image| image != digest && self.is_attachment())
    }

    /// Whether clients store such a manifest for another image, under a tag with the digest of
    /// that: a signature, an attestation or an SBOM of cosign, or an index of referrers
    /// (distribution-spec, "Referrers Tag Schema").
    pub fn is_attachment(&self) -> bool {
        let is_attached = |layer: &Descriptor| {
            ATTACHED_LAYERS.iter().any(|start| layer.media_type.starts_with(start))
        };
        match self.kind {
            ManifestKind::Image => {
                let mut layers = self
                    .blobs
                    .iter()
                    .skip(usize::from(self.has_config))
                    .chain(&self.non_distributable)
                    .peekable();
                layers.peek().is_some() && layers.all(is_attached)
            }
            // Each entry has the artifact type of a referrer. Entries of an ordinary index are
            // images, which have none.
            ManifestKind::Index => {
                let has_type = |child: &Descriptor| {
                    child.artifact_type.as_ref().is_some_and(|found| !found.is_empty())
                };
                self.artifact_type.is_none() && self.children.iter().all(has_type)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::media_types;

    const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

    fn entry(media_type: &str) -> Value {
        json!({"mediaType": media_type, "digest": Digest::sha256(media_type.as_bytes()).to_string(), "size": 1})
    }

    fn image(layers: &[&str]) -> Manifest {
        let layers: Vec<Value> = layers.iter().map(|layer| entry(layer)).collect();
        let config = entry("application/vnd.oci.image.config.v1+json");
        let document = json!({"schemaVersion": 2, "config": config, "layers": layers});
        Manifest::parse(&media_types::OCI_MANIFEST, document.to_string().as_bytes()).unwrap()
    }

    fn index(entries: &[Value]) -> Manifest {
        Manifest::parse(
            &media_types::OCI_INDEX,
            json!({"schemaVersion": 2, "manifests": entries}).to_string().as_bytes(),
        )
        .unwrap()
    }

    #[test]
    fn the_content_decides_whether_a_manifest_belongs_to_another() {
        let signature = "application/vnd.dev.cosign.simplesigning.v1+json";
        for layers in [
            &[signature][..],
            &[signature, signature],
            &["application/vnd.dsse.envelope.v1+json"],
            &["text/spdx+json"],
        ] {
            assert!(image(layers).is_attachment(), "{layers:?}");
        }
        for layers in [
            &[LAYER][..],
            &[],
            &[signature, LAYER],
            &["application/vnd.cncf.helm.chart.content.v1.tar+gzip"],
        ] {
            assert!(!image(layers).is_attachment(), "{layers:?}");
        }
        let mut referrer = entry(media_types::OCI_MANIFEST.as_str());
        let platform = referrer.clone();
        referrer["artifactType"] = "application/vnd.cncf.notary.signature".into();
        assert!(index(&[referrer.clone()]).is_attachment() && index(&[]).is_attachment());
        assert!(
            !index(std::slice::from_ref(&platform)).is_attachment()
                && !index(&[referrer, platform]).is_attachment()
        );
    }

    #[test]
    fn a_manifest_under_its_own_digest_belongs_to_no_other() {
        let (own, other) = (Digest::sha256(b"own"), Digest::sha256(b"other"));
        let tag = |digest: &Digest| digest.to_string().replace(':', "-").parse::<Tag>().unwrap();
        let list = index(&[]);
        assert_eq!(
            [&own, &other].map(|named| list.attached_to(&own, &tag(named))),
            [None, Some(other)]
        );
        assert_eq!(image(&[LAYER]).attached_to(&own, &tag(&other)), None);
        assert_eq!(list.attached_to(&own, &"v1".parse().unwrap()), None);
    }
}
