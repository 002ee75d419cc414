//! The XML API of Google Cloud Storage, with the rules in its manual, and its content in memory.
//! Google's emulators lack this API.

use std::{
    collections::BTreeMap,
    io::{BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    thread,
    time::SystemTime,
};

use aws_lc_rs::{
    digest::{SHA256, digest},
    encoding::{AsDer as _, Pkcs8V1Der},
    rsa::{KeyPair, KeySize},
    signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey},
};
use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    google_accounts::{self, GoogleAccounts},
    request::read_head,
};

/// The only service account.
const EMAIL: &str = "registry@images.iam.gserviceaccount.com";
/// The smallest part but the last one, in bytes.
const PART_BYTES_MIN: usize = 5 << 20;
/// The most objects that are listed at a time.
const PAGE: usize = 1000;

/// A service with one bucket. It runs until the tests end.
pub struct GoogleStorage {
    address: SocketAddr,
    directory: TempDir,
    state: Arc<Mutex<StoredObjects>>,
}

#[derive(Default)]
struct StoredObjects {
    bucket: String,
    public_key: Vec<u8>,
    accounts: Option<GoogleAccounts>,
    /// The time and the bytes of each object.
    objects: BTreeMap<String, (SystemTime, Vec<u8>)>,
    uploads: BTreeMap<String, OpenUpload>,
    started: usize,
    refusals: usize,
    is_read_only: bool,
}

/// An upload in parts.
struct OpenUpload {
    key: String,
    since: SystemTime,
    parts: BTreeMap<usize, Vec<u8>>,
}

/// A request, with its names and values decoded.
pub(crate) struct Asked {
    pub(crate) method: String,
    pub(crate) path: String,
    query: BTreeMap<String, String>,
    /// The target as it was sent.
    target: String,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

/// An answer: status, headers and body.
pub(crate) type Reply = (u16, String, Vec<u8>);

impl GoogleStorage {
    /// Starts a service with this bucket.
    pub fn start(bucket: &str) -> Self {
        let directory = TempDir::new().expect("a directory");
        let mut state = StoredObjects { bucket: bucket.to_owned(), ..StoredObjects::default() };
        state.issue_key(&directory.path().join("key.json"));
        let state = Arc::new(Mutex::new(state));
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                thread::spawn(move || serve(stream, &state));
            }
        });
        Self { address, directory, state }
    }

    /// Returns its URL.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the file with the key of its service account.
    pub fn key_file(&self) -> PathBuf {
        self.directory.path().join("key.json")
    }

    /// Returns a file with which an identity of another provider logs in as the service account.
    /// The provider's token is in a file or at a URL.
    pub fn external_account_file(&self, is_at_url: bool) -> PathBuf {
        let directory = self.directory.path();
        google_accounts::write_external_account(directory, &self.endpoint(), EMAIL, is_at_url)
    }

    /// Answers the next requests with 429, as it does if one object is written too often.
    pub fn refuse(&self, times: usize) {
        self.state.lock().expect("the state").refusals = times;
    }

    /// Replaces the key in [`Self::key_file`], and deletes the old one.
    pub fn rotate_key(&self) {
        self.state.lock().expect("the state").issue_key(&self.key_file());
    }

    /// Denies all writes, as for a VM with the default access scopes.
    pub fn deny_writes(&self) {
        self.state.lock().expect("the state").is_read_only = true;
    }

    /// Returns the number of uploads in parts that are neither completed nor aborted.
    pub fn open_uploads(&self) -> usize {
        self.state.lock().expect("the state").uploads.len()
    }
}

/// Answers requests until the client closes the connection.
fn serve(stream: TcpStream, state: &Mutex<StoredObjects>) {
    let Ok(mut writer) = stream.try_clone() else { return };
    let mut reader = BufReader::new(stream);
    while let Some(asked) = read(&mut reader) {
        let (status, headers, body) = state.lock().expect("the state").answer(&asked);
        let length = body.len();
        let head = format!("HTTP/1.1 {status} Answer\r\n{headers}content-length: {length}\r\n\r\n");
        let is_head = asked.method == "HEAD";
        if writer.write_all(head.as_bytes()).is_err()
            || !is_head && writer.write_all(&body).is_err()
        {
            return;
        }
    }
}

fn read(reader: &mut BufReader<TcpStream>) -> Option<Asked> {
    let (request, headers) = read_head(reader)?;
    let (method, target) = request.split_once(' ')?;
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let pair = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (decoded(name), decoded(value))
    };
    Some(Asked {
        method: method.to_owned(),
        path: decoded(path),
        query: query.split('&').filter(|pair| !pair.is_empty()).map(pair).collect(),
        target: target.to_owned(),
        headers,
        body,
    })
}

fn decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text.bytes());
    while let Some(byte) = rest.next() {
        let digits =
            (byte == b'%').then(|| rest.by_ref().take(2).map(char::from).collect::<String>());
        bytes.push(
            digits.map_or(byte, |digits| u8::from_str_radix(&digits, 16).expect("an escape")),
        );
    }
    String::from_utf8(bytes).expect("readable text")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn error(status: u16, code: &str) -> Reply {
    let body = format!(
        "<?xml version='1.0' encoding='UTF-8'?><Error><Code>{code}</Code><Message>A message.</Message></Error>"
    );
    (status, "content-type: application/xml\r\n".to_owned(), body.into_bytes())
}

fn xml(body: String) -> Reply {
    let body = format!("<?xml version='1.0' encoding='UTF-8'?>{body}");
    (200, "content-type: application/xml\r\n".to_owned(), body.into_bytes())
}

fn tag(bytes: &[u8]) -> String {
    format!("\"{}\"", hex(digest(&SHA256, bytes).as_ref()))
}

impl StoredObjects {
    fn issue_key(&mut self, path: &Path) {
        let key = KeyPair::generate(KeySize::Rsa2048).expect("a key");
        let der: Pkcs8V1Der = key.as_der().expect("a key");
        let pem = format!(
            "-----BEGIN PRIVATE KEY-----\n{}\n-----END PRIVATE KEY-----\n",
            STANDARD.encode(der.as_ref())
        );
        let file = json!({
            "type": "service_account", "project_id": "images", "private_key_id": "1", "private_key": pem, "client_email": EMAIL,
        });
        std::fs::write(path, file.to_string()).expect("the key");
        self.public_key = key.public_key().as_ref().to_vec();
        self.accounts = Some(GoogleAccounts::new(key, EMAIL));
    }

    fn answer(&mut self, asked: &Asked) -> Reply {
        let is_write = matches!(asked.method.as_str(), "POST" | "PUT");
        // Google's front end does this for all its services.
        if is_write && !asked.headers.contains_key("content-length") {
            return (411, "content-type: text/html\r\n".to_owned(), b"Length Required".to_vec());
        }
        if self.refusals > 0 {
            self.refusals -= 1;
            let (status, headers, body) = error(429, "SlowDown");
            return (status, headers + "retry-after: 0\r\n", body);
        }
        if let Some(answer) = self.accounts.as_ref().and_then(|accounts| accounts.answer(asked)) {
            return answer;
        }
        if !self.is_allowed(asked) {
            let has_token = asked.headers.contains_key("authorization");
            return if has_token {
                error(401, "AuthenticationRequired")
            } else {
                error(403, "AccessDenied")
            };
        }
        if self.is_read_only && (is_write || asked.method == "DELETE") {
            return error(403, "AccessDenied");
        }
        // With an access token, the service does not know Amazon's headers.
        if asked.headers.keys().any(|name| name.starts_with("x-amz-")) {
            return error(400, "InvalidArgument");
        }
        let mut parts = asked.path.trim_start_matches('/').splitn(2, '/');
        if parts.next() != Some(self.bucket.as_str()) {
            return error(404, "NoSuchBucket");
        }
        match parts.next().filter(|key| !key.is_empty()) {
            // The role `Storage Object User` lacks `storage.buckets.get`.
            None if asked.method == "HEAD" => error(403, "AccessDenied"),
            None if asked.query.contains_key("uploads") => self.list_uploads(asked),
            None => self.list(asked),
            Some(key) if asked.query.contains_key("uploads") => self.begin(key),
            Some(key) => match asked.query.get("uploadId") {
                Some(id) => self.of_upload(key, id, asked),
                None => self.of_object(key, asked),
            },
        }
    }

    /// Whether a request has an access token or a signature of the service account.
    fn is_allowed(&self, asked: &Asked) -> bool {
        let verify = |text: &str, signature: &[u8]| {
            let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, &self.public_key);
            key.verify(text.as_bytes(), signature).is_ok()
        };
        if let Some(token) =
            asked.headers.get("authorization").and_then(|value| value.strip_prefix("Bearer "))
        {
            if token == google_accounts::TOKEN {
                return true;
            }
            let Some((signed, signature)) = token.rsplit_once('.') else { return false };
            let claims =
                signed.split_once('.').and_then(|(_, claims)| URL_SAFE_NO_PAD.decode(claims).ok());
            let claims: Value =
                claims.and_then(|claims| serde_json::from_slice(&claims).ok()).unwrap_or_default();
            let scope = claims["scope"].as_str().unwrap_or_default();
            return claims["iss"] == EMAIL
                && scope.contains("auth/devstorage.")
                && URL_SAFE_NO_PAD
                    .decode(signature)
                    .is_ok_and(|signature| verify(signed, &signature));
        }
        let Some((target, signature)) = asked.target.split_once("&X-Goog-Signature=") else {
            return false;
        };
        let (path, query) = target.split_once('?').unwrap_or_default();
        let host = asked.headers.get("host").map_or("", String::as_str);
        let request =
            format!("{}\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD", asked.method);
        let time = asked.query.get("X-Goog-Date").map_or("", String::as_str);
        let scope =
            asked.query.get("X-Goog-Credential").and_then(|credential| credential.split_once('/'));
        let scope = scope.map_or("", |(_, scope)| scope);
        let text = format!(
            "GOOG4-RSA-SHA256\n{time}\n{scope}\n{}",
            hex(digest(&SHA256, request.as_bytes()).as_ref())
        );
        let bytes: Vec<u8> = (0..signature.len() / 2)
            .filter_map(|index| {
                u8::from_str_radix(signature.get(index * 2..index * 2 + 2)?, 16).ok()
            })
            .collect();
        verify(&text, &bytes)
    }

    fn list(&self, asked: &Asked) -> Reply {
        let value = |name: &str| asked.query.get(name).map_or("", String::as_str);
        let token =
            asked.query.get("continuation-token").map(|token| URL_SAFE_NO_PAD.decode(token));
        let Ok(token) = token.transpose() else { return error(400, "InvalidArgument") };
        let token = String::from_utf8_lossy(token.as_deref().unwrap_or_default()).into_owned();
        let after = token.as_str().max(value("start-after"));
        let limit = value("max-keys").parse().unwrap_or(PAGE).min(PAGE);
        let mut found = self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(value("prefix")) && key.as_str() > after);
        let page: Vec<_> = found.by_ref().take(limit).collect();
        let entry = |(key, (since, bytes)): &(&String, &(SystemTime, Vec<u8>))| {
            format!(
                "<Contents><Key>{key}</Key><LastModified>{}</LastModified><Size>{}</Size></Contents>",
                humantime::format_rfc3339_millis(*since),
                bytes.len()
            )
        };
        let entries: String = page.iter().map(entry).collect();
        let next = page.last().filter(|_| found.next().is_some()).map_or_else(
            || "<IsTruncated>false</IsTruncated>".to_owned(),
            |(key, _)| format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{}</NextContinuationToken>", URL_SAFE_NO_PAD.encode(key)),
        );
        xml(format!(
            "<ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>{entries}{next}</ListBucketResult>"
        ))
    }

    fn list_uploads(&self, asked: &Asked) -> Reply {
        let prefix = asked.query.get("prefix").map_or("", String::as_str);
        let found = self.uploads.iter().filter(|(_, upload)| upload.key.starts_with(prefix));
        let entries: String = found
            .map(|(id, OpenUpload { key, since, .. })| {
                let since = humantime::format_rfc3339_millis(*since);
                format!("<Upload><Key>{key}</Key><UploadId>{id}</UploadId><Initiated>{since}</Initiated></Upload>")
            })
            .collect();
        xml(format!(
            "<ListMultipartUploadsResult xmlns='http://s3.amazonaws.com/doc/2006-03-01/'><IsTruncated>false</IsTruncated>{entries}</ListMultipartUploadsResult>"
        ))
    }

    fn begin(&mut self, key: &str) -> Reply {
        self.started += 1;
        let id = format!("upload-{}", self.started);
        let (since, parts) = (SystemTime::now(), BTreeMap::new());
        self.uploads.insert(id.clone(), OpenUpload { key: key.to_owned(), since, parts });
        xml(format!(
            "<InitiateMultipartUploadResult xmlns='http://s3.amazonaws.com/doc/2006-03-01/'><Key>{key}</Key><UploadId>{id}</UploadId></InitiateMultipartUploadResult>"
        ))
    }

    fn of_upload(&mut self, key: &str, id: &str, asked: &Asked) -> Reply {
        let upload = self.uploads.get_mut(id).filter(|upload| upload.key == key);
        let Some(OpenUpload { parts, .. }) = upload else {
            return error(404, "NoSuchUpload");
        };
        match asked.method.as_str() {
            "PUT" => {
                let number = asked.query.get("partNumber").and_then(|number| number.parse().ok());
                let Some(number) = number.filter(|number| (1..=10_000).contains(number)) else {
                    return error(400, "InvalidArgument");
                };
                let tag = tag(&asked.body);
                parts.insert(number, asked.body.clone());
                (200, format!("etag: {tag}\r\n"), Vec::new())
            }
            "DELETE" => {
                self.uploads.remove(id);
                (204, String::new(), Vec::new())
            }
            _ => {
                let list = String::from_utf8_lossy(&asked.body).replace("&quot;", "\"");
                let field = |part: &str, name: &str| {
                    let (_, rest) = part.split_once(&format!("<{name}>"))?;
                    rest.split_once('<').map(|(value, _)| value.to_owned())
                };
                let named: Vec<_> = list.split("<Part>").skip(1).collect();
                let mut whole = Vec::new();
                for (index, part) in named.iter().enumerate() {
                    let number = field(part, "PartNumber").and_then(|number| number.parse().ok());
                    let stored = number.and_then(|number: usize| parts.get(&number));
                    match stored.filter(|bytes| field(part, "ETag") == Some(tag(bytes))) {
                        None => return error(400, "InvalidPart"),
                        Some(bytes) if bytes.len() < PART_BYTES_MIN && index + 1 < named.len() => {
                            return error(400, "EntityTooSmall");
                        }
                        Some(bytes) => whole.extend_from_slice(bytes),
                    }
                }
                self.uploads.remove(id);
                self.objects.insert(key.to_owned(), (SystemTime::now(), whole));
                xml("<CompleteMultipartUploadResult xmlns='http://s3.amazonaws.com/doc/2006-03-01/'><ETag>\"1\"</ETag></CompleteMultipartUploadResult>".to_owned())
            }
        }
    }

    fn of_object(&mut self, key: &str, asked: &Asked) -> Reply {
        match asked.method.as_str() {
            "PUT" => {
                let tag = tag(&asked.body);
                self.objects.insert(key.to_owned(), (SystemTime::now(), asked.body.clone()));
                return (200, format!("etag: {tag}\r\n"), Vec::new());
            }
            "DELETE" => {
                return match self.objects.remove(key) {
                    Some(_) => (204, String::new(), Vec::new()),
                    None => error(404, "NoSuchKey"),
                };
            }
            _ => {}
        }
        let Some((_, bytes)) = self.objects.get(key) else { return error(404, "NoSuchKey") };
        let range = asked.headers.get("range").and_then(|range| {
            let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
            Some((first.parse::<usize>().ok()?, last.parse::<usize>().ok()?))
        });
        match range {
            None => (200, format!("etag: {}\r\n", tag(bytes)), bytes.clone()),
            Some((first, _)) if first >= bytes.len() => error(416, "InvalidRange"),
            Some((first, last)) => {
                let last = last.min(bytes.len() - 1);
                let headers = format!("content-range: bytes {first}-{last}/{}\r\n", bytes.len());
                (206, headers, bytes[first..=last].to_vec())
            }
        }
    }
}
