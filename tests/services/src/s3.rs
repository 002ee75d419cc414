//! SeaweedFS as an S3 server. It checks signatures and stores objects on disk.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    path::PathBuf,
    process::Command,
};

use tempfile::TempDir;

use crate::{guardian, needs, port, process::Process, wait};

/// The access key of the server's only user.
pub const ACCESS_KEY: &str = "AKIATEST";
/// The secret of [`ACCESS_KEY`].
pub const SECRET_KEY: &str = "test-secret-0123456789";
/// The region in requests' signatures.
pub const REGION: &str = "us-east-1";

/// The server among the installed services.
const PROGRAM: &str = "py/bin/weed";

/// The number of ports that the server needs. The first one is for S3.
const PORTS: usize = 10;
/// The index of the port on which buckets are directories.
const FILER: usize = 6;

/// Larger than the content that the server stores beside an object's name.
const PROBE_BYTES: usize = 4096;

/// A running S3 server without buckets.
pub struct S3 {
    process: Process,
    ports: [u16; PORTS],
    directory: TempDir,
}

impl S3 {
    /// Returns why the server cannot be started here, if it cannot. This is for the benchmark, which
    /// then leaves out a scenario.
    pub fn available() -> Result<(), String> {
        needs::services()
            .join(PROGRAM)
            .is_file()
            .then_some(())
            .ok_or_else(|| "SeaweedFS is not installed".to_owned())
    }

    /// Returns the path of `weed`, for a test that starts it with its own arguments.
    #[track_caller]
    pub fn program() -> PathBuf {
        needs::installed(PROGRAM)
    }

    /// Starts a server and waits until it answers.
    pub async fn start() -> Self {
        let directory = TempDir::new().expect("a directory");
        guardian::remove(directory.path());
        let ports = [(); PORTS].map(|()| port::free());
        let process = spawn(&directory, &ports);
        let server = Self { process, ports, directory };
        server.answers().await;
        server
    }

    /// Returns its URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0])
    }

    /// Creates a bucket through the file interface, which needs no signature.
    pub fn create_bucket(&self, name: &str) {
        let answer = send(self.ports[FILER], &format!("POST /buckets/{name}/")).unwrap_or_default();
        assert!(answer.starts_with("HTTP/1.1 201"), "cannot create the bucket {name}: {answer}");
    }

    /// Deletes an object, without the registry's knowledge.
    pub fn delete(&self, bucket: &str, key: &str) {
        let answer =
            send(self.ports[FILER], &format!("DELETE /buckets/{bucket}/{key}")).unwrap_or_default();
        assert!(answer.starts_with("HTTP/1.1 204"), "cannot delete {key}: {answer}");
    }

    /// Deletes all objects below a prefix, without the registry's knowledge.
    pub fn delete_prefix(&self, bucket: &str, prefix: &str) {
        self.delete(bucket, &format!("{prefix}?recursive=true"));
    }

    /// Returns whether an object exists.
    pub fn has(&self, bucket: &str, key: &str) -> bool {
        let response = send(self.ports[FILER], &format!("HEAD /buckets/{bucket}/{key}"));
        response.is_some_and(|response| response.starts_with("HTTP/1.1 200"))
    }

    /// Returns its process, to stop and continue it.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Kills it. Acknowledged writes stay on its disk.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Restarts it at the same port with the same content.
    pub async fn restart(&mut self) {
        self.process.kill();
        self.process = spawn(&self.directory, &self.ports);
        self.answers().await;
    }

    async fn answers(&self) {
        // The server rejects unsigned requests as soon as it serves any. Until it has found its
        // volumes, it answers them with 500.
        wait::until("the S3 server answers", async || refuses(self.ports[0])).await;
        wait::until("the S3 server stores something", async || stores(self.ports[FILER])).await;
    }
}

fn spawn(directory: &TempDir, ports: &[u16; PORTS]) -> Process {
    let path = |name: &str| directory.path().join(name);
    for name in ["data", "log"] {
        fs::create_dir_all(path(name)).expect("a directory");
    }
    let identity = format!(
        r#"{{"identities":[{{"name":"test","credentials":[{{"accessKey":"{ACCESS_KEY}","secretKey":"{SECRET_KEY}"}}],"actions":["Admin","Read","Write","List","Tagging"]}}]}}"#
    );
    fs::write(path("s3.json"), identity).expect("the file of identities");
    let mut command = Command::new(needs::installed(PROGRAM));
    command.env("GOMEMLIMIT", "1GiB").env("GOMAXPROCS", "2");
    command.arg(format!("-logdir={}", path("log").display())).arg("-v=0").arg("mini");
    command
        .arg(format!("-dir={}", path("data").display()))
        .arg(format!("-s3.config={}", path("s3.json").display()));
    command.args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.port.iceberg=0", "-s3.port.lance=0"]);
    command.args(["-admin.ui=false", "-webdav=false", "-master.telemetry=false"]);
    let names = [
        "s3.port",
        "s3.port.grpc",
        "master.port",
        "master.port.grpc",
        "volume.port",
        "volume.port.grpc",
    ];
    let names =
        names.into_iter().chain(["filer.port", "filer.port.grpc", "admin.port", "admin.port.grpc"]);
    command.args(names.zip(ports).map(|(name, port)| format!("-{name}={port}")));
    Process::spawn(command, &path("output.log"))
}

/// Returns whether the server can store an object on a volume.
fn stores(port: u16) -> bool {
    send_with_body(port, "PUT /probe", &"x".repeat(PROBE_BYTES))
        .is_some_and(|answer| answer.starts_with("HTTP/1.1 201"))
}

/// Returns whether the server rejects an unsigned request, as it does once it serves any.
fn refuses(port: u16) -> bool {
    send(port, "GET /").is_some_and(|answer| answer.starts_with("HTTP/1.1 403"))
}

/// Returns the answer to a request without headers or body.
fn send(port: u16, request: &str) -> Option<String> {
    send_with_body(port, request, "")
}

fn send_with_body(port: u16, request: &str, body: &str) -> Option<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    let length = body.len();
    let request = format!(
        "{request} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
    );
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok().map(|_| answer)
}
