//! An in-memory registry that accepts pushes, and refuses what hosted registries refuse. The quirks
//! come from public bug reports. Like GHCR and GitLab, it has no referrers API.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufReader, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
};

use aws_lc_rs::digest::{SHA256, SHA512, digest};
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};

use crate::request::{pairs, read_head};

/// A deviation from the distribution specification, or a policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TargetQuirk {
    /// Requires tokens. The token service refuses the action `delete`, which `push` includes (Quay).
    PushIncludesDelete,
    /// Requires tokens, and for a deletion the action `*`, which the challenge names.
    ChallengesForDelete,
    /// Requires tokens, and for a deletion the action `delete`, without a challenge (IBM).
    ForbidsWithoutDelete,
    /// Responds with 403 if a tag would move (Docker Hub).
    ImmutableTags,
    /// Accepts only names with two path components (Docker Hub).
    TwoComponents,
    /// Responds with 413 to a larger request body (ACR, proxies).
    BodyBytesMax(usize),
    /// Closes the connection after so many bytes of a request body, and keeps those of a chunk.
    BreaksAfterBytes(usize),
    /// Stores a blob of more than 1 MiB, but responds with 504 (a proxy before a slow registry).
    CommitsSlowly,
    /// Responds with 412 to HEAD and GET of this manifest (Harbor, for vulnerable images).
    Bars(String),
    /// Refuses a referrer before its subject (Harbor).
    SubjectFirst,
    /// Deletes only by digest (Harbor).
    KeepsTags,
    /// Deletes nothing (GHCR).
    DeletesNothing,
    /// Serves a missing tag `sha256-HEX` as that digest, and sends `OCI-Subject` (GitLab).
    TagAsDigest,
    /// Responds once with 503, to the first request that contains this text after so many others.
    UnavailableOnce(&'static str, usize),
    /// Responds with this status to every request that contains this text.
    Refuses(String, u16),
}

/// A registry that runs until the tests end.
pub struct MockTarget {
    address: SocketAddr,
    content: Arc<Mutex<TargetContent>>,
}

/// The state of a [`MockTarget`]. Keys are a repository, and a tag or a digest.
#[derive(Default)]
pub struct TargetContent {
    /// Its behaviour.
    pub quirks: Vec<TargetQuirk>,
    /// The digests of the tags.
    pub tags: BTreeMap<(String, String), String>,
    /// The manifests, with their media types.
    pub manifests: BTreeMap<(String, String), (String, Vec<u8>)>,
    /// The blobs of each repository.
    pub blobs: BTreeSet<(String, String)>,
    /// The method and the path of each request.
    pub requests: Vec<String>,
    /// The bytes of blobs that it has accepted.
    pub uploaded_bytes: usize,
    uploads: Vec<Vec<u8>>,
    realm: String,
}

struct TargetRequest {
    method: String,
    path: String,
    query: Vec<(String, String)>,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

/// A status, lines of headers, and a body.
struct TargetResponse(u16, String, Vec<u8>);

impl MockTarget {
    /// Starts an empty registry.
    pub fn start(quirks: &[TargetQuirk]) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let address = listener.local_addr().expect("an address");
        let (quirks, realm) = (quirks.to_vec(), format!("http://{address}/token"));
        let content = Arc::new(Mutex::new(TargetContent { quirks, realm, ..Default::default() }));
        let shared = Arc::clone(&content);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = Arc::clone(&shared);
                thread::spawn(move || serve(stream, &shared));
            }
        });
        Self { address, content }
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Locks its state.
    pub fn content(&self) -> MutexGuard<'_, TargetContent> {
        self.content.lock()
    }

    /// Returns the digest that a tag or a digest leads to.
    pub fn digest(&self, repository: &str, reference: &str) -> Option<String> {
        self.content().resolve(repository, reference)
    }

    /// Returns the digests under the fallback tag of `subject`, sorted.
    pub fn referrers(&self, repository: &str, subject: &str) -> Vec<String> {
        let Some(list) = self.digest(repository, &subject.replace(':', "-")) else {
            return Vec::new();
        };
        let list = self.content().manifests[&key(repository, &list)].1.clone();
        let mut listed = digests(&serde_json::from_slice(&list).expect("JSON"), "manifests");
        listed.sort();
        listed
    }
}

fn serve(stream: TcpStream, content: &Mutex<TargetContent>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let (line, headers) = read_head(&mut reader)?;
    let length = headers.get("content-length").and_then(|it| it.parse().ok()).unwrap_or(0);
    let limit = content.lock().quirks.iter().find_map(|quirk| match quirk {
        TargetQuirk::BreaksAfterBytes(limit) if *limit < length => Some(*limit),
        _ => None,
    });
    let mut body = vec![0; limit.unwrap_or(length)];
    reader.read_exact(&mut body).ok()?;
    let (method, target) = line.split_once(' ')?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (method, path, query) = (method.to_owned(), path.to_owned(), pairs(query).collect());
    let request = TargetRequest { method, path, query, headers, body };
    if limit.is_some() {
        return (request.method == "PATCH").then(|| drop(content.lock().respond(&request)));
    }
    let TargetResponse(status, headers, body) = content.lock().respond(&request);
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} Status\r\n{headers}content-length: {length}\r\nconnection: close\r\n\r\n"
    );
    let body = if request.method == "HEAD" { &[][..] } else { &body };
    reader.into_inner().write_all(&[head.as_bytes(), body].concat()).ok()
}

impl TargetContent {
    fn has(&self, quirk: &TargetQuirk) -> bool {
        self.quirks.contains(quirk)
    }

    fn resolve(&self, name: &str, reference: &str) -> Option<String> {
        let digest = self.tags.get(&key(name, reference)).map_or(reference, String::as_str);
        self.manifests.contains_key(&key(name, digest)).then(|| digest.to_owned())
    }

    fn respond(&mut self, request: &TargetRequest) -> TargetResponse {
        let line = format!("{} {}", request.method, request.path);
        self.requests.push(line.clone());
        for quirk in &self.quirks {
            match quirk {
                TargetQuirk::BodyBytesMax(limit) if request.body.len() > *limit => {
                    return status(413);
                }
                TargetQuirk::UnavailableOnce(text, others)
                    if line.contains(text)
                        && self.requests.iter().filter(|it| it.contains(text)).count()
                            == others + 1 =>
                {
                    return status(503);
                }
                TargetQuirk::Refuses(text, code) if line.contains(text.as_str()) => {
                    return status(*code);
                }
                _ => {}
            }
        }
        if request.path == "/token" {
            let scopes = request.query.iter().filter(|(name, _)| name == "scope");
            let token = scopes.map(|(_, scope)| scope.as_str()).collect::<Vec<_>>().join("|");
            if token.contains("delete") && self.has(&TargetQuirk::PushIncludesDelete) {
                return status(400);
            }
            return document(&json!({"token": token}));
        }
        let path = request.path.strip_prefix("/v2/").unwrap_or_default();
        let kinds = ["/blobs/uploads/", "/blobs/", "/manifests/", "/tags/", "/referrers/"];
        let Some((kind, (name, rest))) =
            kinds.into_iter().find_map(|kind| Some((kind, path.split_once(kind)?)))
        else {
            return status(404);
        };
        if let Some(refusal) = self.authorize(request, name) {
            return refusal;
        }
        match (kind, request.method.as_str()) {
            ("/blobs/uploads/", _) => self.upload(request, name, rest),
            ("/blobs/", "HEAD") if self.blobs.contains(&key(name, rest)) => status(200),
            ("/manifests/", "PUT") => self.put_manifest(request, name, rest),
            ("/manifests/", "DELETE") => self.delete(name, rest),
            ("/manifests/", _) => self.get_manifest(name, rest),
            ("/tags/", _) => self.list_tags(name, request.parameter("last").unwrap_or_default()),
            _ => status(404),
        }
    }

    fn authorize(&self, request: &TargetRequest, name: &str) -> Option<TargetResponse> {
        if self.has(&TargetQuirk::TwoComponents) && name.split('/').count() != 2 {
            return Some(status(401));
        }
        let to_delete = self.quirks.iter().find_map(|quirk| match quirk {
            TargetQuirk::PushIncludesDelete => Some("push"),
            TargetQuirk::ChallengesForDelete => Some("*"),
            TargetQuirk::ForbidsWithoutDelete => Some("delete"),
            _ => None,
        })?;
        let action = match request.method.as_str() {
            "GET" | "HEAD" => "pull",
            "DELETE" => to_delete,
            _ => "push",
        };
        let token = request.headers.get("authorization").and_then(|it| it.strip_prefix("Bearer "));
        let allows = |name: &str, action: &str| {
            let prefix = format!("repository:{name}:");
            let scopes = token.unwrap_or_default().split('|');
            let actions = scopes.filter_map(|scope| scope.strip_prefix(&prefix));
            actions.flat_map(|actions| actions.split(',')).any(|it| it == action)
        };
        if allows(name, action) && request.parameter("from").is_none_or(|it| allows(it, "pull")) {
            return None;
        }
        let challenge =
            format!(r#"Bearer realm="{}",scope="repository:{name}:{action}""#, self.realm);
        Some(match action {
            "delete" => status(403),
            _ => status(401).header("www-authenticate", &challenge),
        })
    }

    fn upload(&mut self, request: &TargetRequest, name: &str, id: &str) -> TargetResponse {
        if let Some((from, blob)) = request.parameter("from").zip(request.parameter("mount"))
            && self.blobs.contains(&key(from, blob))
        {
            self.blobs.insert(key(name, blob));
            return status(201);
        }
        let id = id.parse().unwrap_or_else(|_| {
            self.uploads.push(Vec::new());
            self.uploads.len() - 1
        });
        let upload = &mut self.uploads[id];
        let range = request.headers.get("content-range");
        if range.is_some_and(|range| !range.starts_with(&format!("{}-", upload.len()))) {
            return status(416);
        }
        upload.extend(&request.body);
        self.uploaded_bytes += request.body.len();
        match request.parameter("digest") {
            Some(blob) if hashed(upload, blob) == blob => {
                let is_slow = upload.len() > (1 << 20) && self.has(&TargetQuirk::CommitsSlowly);
                self.blobs.insert(key(name, blob));
                status(if is_slow { 504 } else { 201 })
            }
            Some(_) => status(400),
            None => status(if request.method == "GET" { 204 } else { 202 })
                .header("location", &format!("/v2/{name}/blobs/uploads/{id}"))
                .header("range", &format!("0-{}", upload.len().saturating_sub(1))),
        }
    }

    fn put_manifest(
        &mut self,
        request: &TargetRequest,
        name: &str,
        reference: &str,
    ) -> TargetResponse {
        let manifest: Value = serde_json::from_slice(&request.body).expect("JSON");
        let (own, subject) =
            (hashed(&request.body, reference), digests(&manifest, "subject").pop());
        let exists = |digest: &String| {
            self.blobs.contains(&key(name, digest)) || self.resolve(name, digest).is_some()
        };
        let mut parts = ["config", "layers", "manifests"].into_iter();
        if !parts.all(|field| digests(&manifest, field).iter().all(exists)) {
            return status(400);
        }
        if self.has(&TargetQuirk::SubjectFirst) && !subject.iter().all(exists) {
            return status(404);
        }
        if self.has(&TargetQuirk::ImmutableTags)
            && self.resolve(name, reference).is_some_and(|before| before != own)
        {
            return status(403);
        }
        let stored = (request.headers["content-type"].clone(), request.body.clone());
        self.manifests.insert(key(name, &own), stored);
        if own != reference {
            self.tags.insert(key(name, reference), own);
        }
        match subject.filter(|_| self.has(&TargetQuirk::TagAsDigest)) {
            Some(subject) => status(201).header("oci-subject", &subject),
            None => status(201),
        }
    }

    fn get_manifest(&self, name: &str, reference: &str) -> TargetResponse {
        let as_digest = self.resolve(name, &reference.replace('-', ":"));
        let as_digest = as_digest.filter(|_| self.has(&TargetQuirk::TagAsDigest));
        match self.resolve(name, reference).or(as_digest) {
            None => status(404),
            Some(digest) if self.has(&TargetQuirk::Bars(digest.clone())) => status(412),
            Some(digest) => {
                let (media_type, bytes) = &self.manifests[&key(name, &digest)];
                TargetResponse(200, String::new(), bytes.clone())
                    .header("content-type", media_type)
                    .header("docker-content-digest", &digest)
            }
        }
    }

    /// Deleting a manifest removes its tags.
    fn delete(&mut self, name: &str, reference: &str) -> TargetResponse {
        if self.has(&TargetQuirk::DeletesNothing)
            || self.has(&TargetQuirk::KeepsTags) && !reference.contains(':')
        {
            return status(405);
        }
        let found = self.resolve(name, reference);
        self.manifests.remove(&key(name, reference));
        self.tags.retain(|(of, tag), digest| of != name || tag != reference && digest != reference);
        status(if found.is_some() { 202 } else { 404 })
    }

    /// Lists one tag on each result page.
    fn list_tags(&self, name: &str, last: &str) -> TargetResponse {
        let next = self.tags.keys().find(|(of, tag)| of == name && tag.as_str() > last);
        let Some((_, tag)) = next else { return document(&json!({"tags": null})) };
        let link = format!(r#"</v2/{name}/tags/list?last={tag}>; rel="next""#);
        document(&json!({"tags": [tag]})).header("link", &link)
    }
}

impl TargetRequest {
    fn parameter(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

impl TargetResponse {
    fn header(self, name: &str, value: &str) -> Self {
        Self(self.0, format!("{}{name}: {value}\r\n", self.1), self.2)
    }
}

fn status(status: u16) -> TargetResponse {
    TargetResponse(status, String::new(), Vec::new())
}

fn document(body: &Value) -> TargetResponse {
    TargetResponse(200, String::new(), body.to_string().into_bytes())
}

fn key(name: &str, reference: &str) -> (String, String) {
    (name.to_owned(), reference.to_owned())
}

/// Returns the digests in a field that has one descriptor or a list of them.
fn digests(manifest: &Value, field: &str) -> Vec<String> {
    let value = &manifest[field];
    let descriptors = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    descriptors.iter().filter_map(|it| it["digest"].as_str()).map(str::to_owned).collect()
}

/// Returns the digest of bytes, with the algorithm of `reference` if that is a digest.
fn hashed(bytes: &[u8], reference: &str) -> String {
    let (name, algorithm) =
        if reference.starts_with("sha512:") { ("sha512", &SHA512) } else { ("sha256", &SHA256) };
    let hash = digest(algorithm, bytes);
    hash.as_ref().iter().fold(format!("{name}:"), |text, byte| format!("{text}{byte:02x}"))
}
