//! An upstream whose repositories the tests change.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;
use zot_oci::Digest;

use super::{
    MANIFEST, part,
    scripted::{Answer, Asked, Scripted},
};

pub(super) const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// A registry whose content can change, and which responds as the specification says.
#[derive(Clone, Default)]
pub(super) struct There(pub(super) Arc<Mutex<Content>>);

#[derive(Default)]
pub(super) struct Content {
    /// By repository and reference.
    pub(super) manifests: BTreeMap<(String, String), Bytes>,
    pub(super) blobs: BTreeMap<String, Bytes>,
    pub(super) lists_referrers: bool,
    /// Requests of Docker Hub's kind that are left.
    pub(super) left: Option<u64>,
}

impl There {
    /// Adds a manifest by its digest, and by a tag.
    pub(super) fn add(&self, repository: &str, tag: Option<&str>, manifest: &Value) -> Digest {
        let bytes = Bytes::from(manifest.to_string());
        let digest = Digest::sha256(&bytes);
        let references = tag.into_iter().map(str::to_owned).chain([digest.to_string()]);
        self.0.lock().manifests.extend(
            references.map(|reference| ((repository.to_owned(), reference), bytes.clone())),
        );
        digest
    }

    pub(super) fn blob(&self, bytes: &'static [u8]) -> Value {
        let digest = Digest::sha256(bytes).to_string();
        self.0.lock().blobs.insert(digest.clone(), bytes.into());
        json!({"mediaType": "a/b", "digest": digest, "size": bytes.len()})
    }

    pub(super) fn image(
        &self,
        repository: &str,
        tag: Option<&str>,
        layer: &'static [u8],
    ) -> Digest {
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": self.blob(b"{}"), "layers": [self.blob(layer)]});
        self.add(repository, tag, &manifest)
    }

    /// Adds a signature as cosign's older releases do, and returns its tag.
    pub(super) fn signature(&self, repository: &str, image: &Digest) -> String {
        let mut payload = self.blob(b"a signature of cosign");
        payload["mediaType"] = "application/vnd.dev.cosign.simplesigning.v1+json".into();
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": self.blob(b"{}"), "layers": [payload]});
        let tag = format!("{}.sig", image.to_string().replace(':', "-"));
        self.add(repository, Some(&tag), &manifest);
        tag
    }

    /// Adds a manifest that refers to another one.
    pub(super) fn referrer(&self, repository: &str, subject: &Digest, kind: &str) -> Digest {
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "artifactType": kind, "config": self.blob(b"{}"), "layers": [], "subject": entry(subject)});
        self.add(repository, None, &manifest)
    }

    pub(super) fn answer(&self, asked: &Asked) -> Answer {
        let content = self.0.lock();
        let path = asked.path.strip_prefix("/v2/").unwrap();
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let names = |field: &str, mut names: Vec<&String>| {
            names.dedup();
            // One entry a result page, which the next one names.
            let last = query.split('&').find_map(|pair| pair.strip_prefix("last="));
            let rest: Vec<&&String> =
                names.iter().filter(|name| last.is_none_or(|last| name.as_str() > last)).collect();
            let page = Answer::new(200)
                .body(json!({field: rest.iter().take(1).collect::<Vec<_>>()}).to_string());
            match rest[..] {
                [first, _, ..] => {
                    page.header("link", format!("</v2/{path}?n=1&last={first}>; rel=\"next\""))
                }
                _ => page,
            }
        };
        if path == "_catalog" {
            return names(
                "repositories",
                content.manifests.keys().map(|(repository, _)| repository).collect(),
            );
        }
        if let Some(repository) = path.strip_suffix("/tags/list") {
            let tags = content
                .manifests
                .keys()
                .filter(|(name, reference)| name == repository && !reference.contains(':'));
            return names("tags", tags.map(|(_, tag)| tag).collect());
        }
        if let Some((repository, subject)) = path.split_once("/referrers/") {
            let referrers = content
                .manifests
                .iter()
                .filter(|((name, reference), _)| name == repository && reference.contains(':'));
            let referrers = referrers.filter_map(|((_, digest), bytes)| {
                let manifest: Value = serde_json::from_slice(bytes).unwrap();
                let entry = json!({"mediaType": MANIFEST, "digest": digest, "size": bytes.len(), "artifactType": manifest["artifactType"]});
                (manifest["subject"]["digest"] == subject).then_some(entry)
            });
            let list = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": referrers.collect::<Vec<_>>()});
            return if content.lists_referrers {
                Answer::new(200).header("content-type", INDEX).body(list.to_string())
            } else {
                Answer::new(404)
            };
        }
        if let Some((repository, reference)) = path.split_once("/manifests/") {
            let Some(bytes) = content.manifests.get(&(repository.to_owned(), reference.to_owned()))
            else {
                return Answer::new(404);
            };
            let manifest: Value = serde_json::from_slice(bytes).unwrap();
            let answer = Answer::new(200)
                .header("docker-content-digest", Digest::sha256(bytes))
                .body(bytes.clone());
            let answer = answer.header("content-type", manifest["mediaType"].as_str().unwrap());
            return match content.left {
                Some(left) => answer
                    .header("ratelimit-limit", "100;w=21600")
                    .header("ratelimit-remaining", format!("{left};w=21600")),
                None => answer,
            };
        }
        let (_, digest) = path.split_once("/blobs/").unwrap();
        content.blobs.get(digest).map_or_else(|| Answer::new(404), |bytes| part(asked, bytes))
    }

    pub(super) async fn start(&self) -> Scripted {
        let there = self.clone();
        Scripted::start(move |asked| there.answer(asked)).await
    }

    /// The same, but it sends a layer only when the sender of `held_by` is dropped.
    pub(super) async fn start_holding(
        &self,
        layer: &'static [u8],
        held_by: watch::Receiver<()>,
    ) -> Scripted {
        let (there, layer) = (self.clone(), Digest::sha256(layer).to_string());
        let answer = move |asked: &Asked| {
            let answer = there.answer(asked);
            if asked.path.ends_with(&layer) { answer.held_by(held_by.clone()) } else { answer }
        };
        Scripted::start(answer).await
    }
}

pub(super) fn entry(manifest: &Digest) -> Value {
    json!({"mediaType": MANIFEST, "digest": manifest.to_string(), "size": 1})
}
