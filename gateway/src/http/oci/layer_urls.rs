//! Refuses pushed manifests with `urls` that `http.layerUrls` does not allow.

use std::fmt;

use bytes::Bytes;
use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, Visitor},
};
use zot_contract::RegistryError;
use zot_oci::ErrorCode;
use zot_runtime::tasks::spawn_blocking;

use crate::http::{context::HandlerContext, error::HttpRefusal};

/// Checks the URLs of a manifest, if they are restricted.
pub(super) async fn check(call: &HandlerContext<'_>, manifest: &Bytes) -> Result<(), HttpRefusal> {
    let Some(filter) = call.options.layer_urls.clone() else { return Ok(()) };
    let manifest = manifest.clone();
    let refused = spawn_blocking(move || {
        urls_of(&manifest).map(|urls| urls.into_iter().find(|url| !filter.allows(url)))
    });
    let invalid = |reason: &str| HttpRefusal::bad_request(ErrorCode::ManifestInvalid, reason);
    match refused.await.map_err(RegistryError::internal)? {
        Ok(None) => Ok(()),
        Ok(Some(url)) => {
            Err(invalid("the registry does not allow a URL in the manifest").detail("url", url))
        }
        Err(error) => Err(invalid(&format!("manifest does not follow its schema: {error}"))),
    }
}

/// The URLs of all descriptors that clients download, whatever their media type.
fn urls_of(manifest: &[u8]) -> serde_json::Result<Vec<String>> {
    let ManifestUrls { config, layers, manifests } = serde_json::from_slice(manifest)?;
    let descriptors = [layers, manifests].into_iter().flatten().flatten().chain(config);
    Ok(descriptors.flat_map(|descriptor| descriptor.0).collect())
}

/// The storage refuses manifests that have these keys in another case.
#[derive(Deserialize)]
struct ManifestUrls {
    config: Option<DescriptorUrls>,
    layers: Option<Vec<DescriptorUrls>>,
    manifests: Option<Vec<DescriptorUrls>>,
}

/// All that a client may take for the `urls` of a descriptor. Go's decoder ignores the case of a
/// key, and accepts it twice.
#[derive(Default)]
struct DescriptorUrls(Vec<String>);

impl<'de> Deserialize<'de> for DescriptorUrls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for DescriptorUrls {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a descriptor")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut entries: A) -> Result<Self, A::Error> {
        while let Some(key) = entries.next_key::<String>()? {
            // In upper case, a long s equals `S`, as it does for Go.
            if key.to_uppercase() == "URLS" {
                self.0.extend(entries.next_value::<Option<Vec<String>>>()?.unwrap_or_default());
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_url_that_a_client_may_read_is_found() {
        let manifest = r#"{
            "layers": [{"urls": ["a"], "urls": ["b"]}, {"URLs": ["c"], "url\u017f": ["d"]}, {"urls": null}],
            "manifests": [{"urls": ["e"], "annotations": {"urls": "none"}}],
            "config": {"urls": ["f"]}
        }"#;
        assert_eq!(urls_of(manifest.as_bytes()).unwrap(), ["a", "b", "c", "d", "e", "f"]);
        urls_of(br#"{"layers": [{"urls": ["a"]}], "layers": []}"#).unwrap_err();
    }
}
