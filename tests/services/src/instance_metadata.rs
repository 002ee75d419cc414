//! The metadata service of a machine at AWS (IMDSv2). It gives the keys of the machine's role to
//! clients that first request a token.

use std::{
    collections::BTreeMap,
    io::{BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use serde_json::json;

use crate::request::read_head;

const ROLE: &str = "registry";
const TOKEN: &str = "a-token-of-this-machine";
/// The header with the lifetime of a token in seconds, in requests and answers.
const TTL: &str = "x-aws-ec2-metadata-token-ttl-seconds";
const ROLES: &str = "/latest/meta-data/iam/security-credentials/";

/// A metadata service that runs until the tests end.
pub struct InstanceMetadata {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<String>>>,
}

/// The role of the machine.
#[derive(Clone)]
struct Role {
    access_key: String,
    secret_key: String,
}

impl InstanceMetadata {
    /// Starts the service for a machine whose role has these keys.
    pub fn start(access_key: &str, secret_key: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let asked = Arc::<Mutex<Vec<String>>>::default();
        let role = Role { access_key: access_key.to_owned(), secret_key: secret_key.to_owned() };
        let heard = Arc::clone(&asked);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (role, heard) = (role.clone(), Arc::clone(&heard));
                thread::spawn(move || role.answer(stream, &heard));
            }
        });
        Self { address, asked }
    }

    /// Returns its URL.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the methods and paths of all successful requests so far.
    pub fn received_requests(&self) -> Vec<String> {
        self.asked.lock().expect("what was asked").clone()
    }
}

impl Role {
    fn answer(&self, stream: TcpStream, asked: &Mutex<Vec<String>>) {
        let mut reader = BufReader::new(stream);
        let Some((request, headers)) = read_head(&mut reader) else { return };
        let (status, body) = self.answer_to(&request, &headers);
        if status == "200 OK" {
            asked.lock().expect("what was asked").push(request);
        }
        let length = body.len();
        let head = format!(
            "HTTP/1.1 {status}\r\n{TTL}: 21600\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
        );
        // The client may have gone.
        let _ = reader.into_inner().write_all((head + &body).as_bytes());
    }

    fn answer_to(
        &self,
        request: &str,
        headers: &BTreeMap<String, String>,
    ) -> (&'static str, String) {
        let says =
            |name: &str, value: &str| headers.get(name).is_some_and(|said| said.starts_with(value));
        let role = format!("{ROLES}{ROLE}");
        match request.split_once(' ') {
            Some(("PUT", "/latest/api/token")) if says(TTL, "") => ("200 OK", TOKEN.to_owned()),
            Some(("GET", _)) if !says("x-aws-ec2-metadata-token", TOKEN) => {
                ("401 Unauthorized", String::new())
            }
            Some(("GET", ROLES)) => ("200 OK", ROLE.to_owned()),
            Some(("GET", path)) if path == role => ("200 OK", self.keys()),
            _ => ("404 Not Found", String::new()),
        }
    }

    fn keys(&self) -> String {
        let Self { access_key, secret_key } = self;
        // A role's keys come with a session token, but the tests' S3 server knows no sessions.
        let keys = json!({
            "Code": "Success", "Type": "AWS-HMAC", "LastUpdated": "2020-01-01T00:00:00Z", "Expiration": "2099-01-01T00:00:00Z",
            "AccessKeyId": access_key, "SecretAccessKey": secret_key, "Token": "",
        });
        keys.to_string()
    }
}
