//! Images that are unusual but valid, each kind in a repository of its own.

use serde_json::{Value, json};
use zot_tests::{
    Client, Manifest,
    content::{descriptor, media_type, sha512_of},
    digest_of,
    distribution_tree::TreeBuilder,
};

const FOREIGN_LAYER: &str = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip";

/// The content of one repository, in the order of its push.
pub(crate) struct OddRepository {
    pub(crate) name: &'static str,
    blobs: Vec<(String, Vec<u8>)>,
    pub(super) manifests: Vec<OddManifest>,
    /// The digest algorithm for new content.
    hash: fn(&[u8]) -> String,
}

pub(super) struct OddManifest {
    pub(super) digest: String,
    content: Manifest,
    tag: Option<String>,
    subject: Option<String>,
}

/// Adds the content of one kind to an empty repository.
type OddKind = fn(&mut OddRepository) -> Value;

const KINDS: [(&str, OddKind); 16] = [
    ("plain", |it| it.image(Some("v1"))),
    ("pinned-by-digest", |it| it.image(None)),
    ("buildkit-cache", |it| {
        let records = it.blob("application/vnd.buildkit.cacheconfig.v0", br#"{"records":[]}"#);
        let entries = [it.layer(media_type::LAYER), it.layer(media_type::LAYER), records];
        it.index(Some("buildcache"), &entries)
    }),
    ("non-distributable", |it| {
        let layers = [it.layer(FOREIGN_LAYER), it.layer(media_type::LAYER)];
        it.image_of(Some("v1"), &layers)
    }),
    ("empty-blob", |it| {
        let layers = [it.blob(media_type::LAYER, b""), it.layer(media_type::LAYER)];
        it.image_of(Some("v1"), &layers)
    }),
    ("inline-data", |it| {
        let mut note = it.blob("text/plain", b"hello");
        note["data"] = "aGVsbG8=".into();
        it.image_of(Some("v1"), &[note])
    }),
    ("nested-index", |it| {
        let platforms = [it.image(None), it.image(None)];
        let inner = it.index(None, &platforms);
        it.index(Some("v1"), &[inner])
    }),
    ("sparse-index", |it| {
        let platforms = [it.image(None), absent_manifest()];
        it.index(Some("v1"), &platforms)
    }),
    ("docker-list", |it| {
        let platforms = ["amd64", "arm64"].map(|architecture| {
            let platform = json!({"os": "linux", "architecture": architecture});
            let config = it.blob(media_type::DOCKER_CONFIG, platform.to_string().as_bytes());
            let fields = json!({"config": config, "layers": [it.layer(media_type::DOCKER_LAYER)]});
            let mut entry = it.manifest(None, media_type::DOCKER_MANIFEST, fields);
            entry["platform"] = platform;
            entry
        });
        it.manifest(Some("v1"), media_type::DOCKER_LIST, json!({"manifests": platforms}))
    }),
    ("sha512-tagged", |it| {
        it.hash = sha512_of;
        it.image(Some("v1"))
    }),
    ("sha512-parts", |it| {
        it.hash = sha512_of;
        let platform = it.image(None);
        it.hash = digest_of;
        it.index(Some("v1"), &[platform])
    }),
    ("artifact", |it| {
        let image = it.image(Some("v1"));
        it.referrer(&image)
    }),
    ("referrer-of-referrer", |it| {
        let image = it.image(Some("v1"));
        let sbom = it.referrer(&image);
        it.referrer(&sbom)
    }),
    ("referrer-of-platform", |it| {
        let platform = it.image(None);
        it.index(Some("v1"), std::slice::from_ref(&platform));
        it.referrer(&platform)
    }),
    ("absent-subject", |it| it.referrer(&absent_manifest())),
    ("cosign-tag", |it| {
        let tag = it.image(Some("v1"))["digest"].as_str().unwrap().replace(':', "-") + ".sig";
        let payload = it.layer("application/vnd.dev.cosign.simplesigning.v1+json");
        it.image_of(Some(&tag), &[payload])
    }),
];

/// Returns the descriptor of a manifest that no registry has.
pub(super) fn absent_manifest() -> Value {
    descriptor(media_type::MANIFEST, b"a manifest that nobody pushes")
}

/// Returns a repository of each kind.
pub(crate) fn odd_repositories() -> Vec<OddRepository> {
    let build = |(name, add): (&'static str, OddKind)| {
        let mut repository =
            OddRepository { name, blobs: Vec::new(), manifests: Vec::new(), hash: digest_of };
        add(&mut repository);
        repository
    };
    KINDS.into_iter().map(build).collect()
}

impl OddRepository {
    fn blob(&mut self, media_type: &str, bytes: &[u8]) -> Value {
        let digest = (self.hash)(bytes);
        self.blobs.push((digest.clone(), bytes.to_vec()));
        json!({"mediaType": media_type, "digest": digest, "size": bytes.len()})
    }

    /// Adds a layer that no other image has.
    fn layer(&mut self, media_type: &str) -> Value {
        self.blob(media_type, format!("blob {} of {}", self.blobs.len(), self.name).as_bytes())
    }

    fn manifest(&mut self, tag: Option<&str>, media_type: &str, mut fields: Value) -> Value {
        fields["schemaVersion"] = 2.into();
        fields["mediaType"] = media_type.into();
        let (content, tag) = (Manifest::new(&fields), tag.map(str::to_owned));
        let digest = (self.hash)(&content.bytes);
        let entry = json!({"mediaType": media_type, "digest": digest, "size": content.bytes.len()});
        let subject = fields["subject"]["digest"].as_str().map(str::to_owned);
        self.manifests.push(OddManifest { digest, content, tag, subject });
        entry
    }

    fn image(&mut self, tag: Option<&str>) -> Value {
        let layer = self.layer(media_type::LAYER);
        self.image_of(tag, &[layer])
    }

    fn image_of(&mut self, tag: Option<&str>, layers: &[Value]) -> Value {
        let config = self.blob(media_type::CONFIG, br#"{"os":"linux","architecture":"amd64"}"#);
        self.manifest(tag, media_type::MANIFEST, json!({"config": config, "layers": layers}))
    }

    fn index(&mut self, tag: Option<&str>, entries: &[Value]) -> Value {
        self.manifest(tag, media_type::INDEX, json!({"manifests": entries}))
    }

    fn referrer(&mut self, subject: &Value) -> Value {
        let fields = json!({
            "artifactType": "application/vnd.example.report",
            "config": self.blob(media_type::EMPTY, b"{}"),
            "layers": [self.layer("text/plain")],
            "subject": subject,
        });
        self.manifest(None, media_type::MANIFEST, fields)
    }

    pub(super) fn has_tags(&self) -> bool {
        self.manifests.iter().any(|manifest| manifest.tag.is_some())
    }

    pub(super) async fn push(&self, client: &Client) {
        for (digest, bytes) in &self.blobs {
            let path = format!("/v2/{}/blobs/uploads/?digest={digest}", self.name);
            client.post(&path).body(bytes.clone()).await.expect(201);
        }
        for OddManifest { digest, content, tag, .. } in &self.manifests {
            let tag = tag.as_ref().map(|tag| format!("?tag={tag}")).unwrap_or_default();
            client.put_manifest(self.name, &format!("{digest}{tag}"), content).await.expect(201);
        }
    }

    /// Pushes as Distribution requires it. Returns whether it accepts and serves everything.
    pub(crate) async fn push_to_distribution(&self, client: &Client) -> bool {
        for (digest, bytes) in &self.blobs {
            let upload = client.start_upload(self.name).await;
            if client.finish_upload(&upload, digest, bytes).await.status != 201 {
                return false;
            }
        }
        for OddManifest { digest, content, tag, .. } in &self.manifests {
            if client.put_manifest(self.name, tag.as_ref().unwrap_or(digest), content).await.status
                != 201
            {
                return false;
            }
        }
        self.is_served_by_distribution(client).await
    }

    /// Distribution has no list of referrers, and converts manifests for clients without `Accept`.
    pub(crate) async fn is_served_by_distribution(&self, client: &Client) -> bool {
        for OddManifest { digest, content, tag, .. } in &self.manifests {
            for reference in tag.iter().chain([digest]) {
                let request = client.get(&format!("/v2/{}/manifests/{reference}", self.name));
                if request.header("accept", &content.media_type).await.body != content.bytes {
                    return false;
                }
            }
        }
        self.missing(client).await.iter().all(|path| !path.contains("/blobs/"))
    }

    /// Writes the content as Distribution stores it, including what Distribution refuses.
    pub(super) fn write(&self, tree: &TreeBuilder) {
        self.blobs.iter().for_each(|(digest, bytes)| tree.blob(self.name, digest, bytes));
        for OddManifest { digest, content, tag, .. } in &self.manifests {
            tree.manifest(self.name, digest, &content.bytes);
            tag.iter().for_each(|tag| tree.tag(self.name, tag, digest));
        }
    }

    /// Pulls everything in the order of a client. Returns the paths that did not have their content.
    pub(super) async fn missing(&self, client: &Client) -> Vec<String> {
        let (mut paths, mut missing) = (Vec::new(), Vec::new());
        for OddManifest { digest, content, tag, subject } in self.manifests.iter().rev() {
            let references = tag.iter().chain([digest]);
            paths.extend(references.map(|it| (format!("manifests/{it}"), &content.bytes)));
            if let Some(subject) = subject {
                let path = format!("/v2/{}/referrers/{subject}", self.name);
                if !client.get(&path).await.text().contains(digest) {
                    missing.push(path);
                }
            }
        }
        paths.extend(self.blobs.iter().map(|(digest, bytes)| (format!("blobs/{digest}"), bytes)));
        for (path, bytes) in paths {
            let path = format!("/v2/{}/{path}", self.name);
            let reply = client.get(&path).await;
            if reply.status != 200 || reply.body != *bytes {
                missing.push(path);
            }
        }
        missing
    }
}
