//! `zot-bench serve CONFIG`: a server that only receives, hashes and writes pushed blobs. As the peer
//! of `push-blob`, it shows the most that any registry can do on this machine:
//!
//! ```sh
//! tests/bench push-blob --peer target/release/zot-bench --peer-dialect zot
//! ```

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    thread,
};

use anyhow::Context as _;
use aws_lc_rs::digest::{Context, SHA256};
use serde_json::Value;
use zot_services::request::read_head;

const RECEIVE_BYTES: usize = 256 << 10;

/// The place for blobs.
struct BlobDirectory {
    path: PathBuf,
    /// Whether a blob is synced before it is acknowledged (`storage.commit`).
    is_durable: bool,
}

/// Serves with the port and the storage settings of zot's file, one thread for each connection.
pub(crate) fn serve(file: &Path) -> anyhow::Result<()> {
    let config: Value = serde_json::from_slice(&fs::read(file)?)?;
    let port: u16 = config["http"]["port"].as_str().context("http.port")?.parse()?;
    let path = config["storage"]["rootDirectory"].as_str().context("storage.rootDirectory")?.into();
    let directory = &BlobDirectory { path, is_durable: config["storage"]["commit"] == true };
    fs::create_dir_all(&directory.path)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    thread::scope(|scope| {
        for (number, client) in listener.incoming().flatten().enumerate() {
            scope.spawn(move || directory.respond(&client, number));
        }
    });
    Ok(())
}

impl BlobDirectory {
    /// Responds to the requests of a connection. Only a `PUT` of known length may have a body.
    fn respond(&self, mut client: &TcpStream, number: usize) -> io::Result<()> {
        client.set_nodelay(true)?;
        let mut reader = BufReader::with_capacity(RECEIVE_BYTES, client);
        while let Some((request, headers)) = read_head(&mut reader) {
            let length = headers.get("content-length").and_then(|length| length.parse().ok());
            let status = match (request.split(' ').next(), length) {
                (Some("GET"), _) => "200 OK",
                (Some("POST"), _) => "202 Accepted\r\nLocation: /v2/blobs/uploads/0",
                (Some("PUT"), Some(length)) => {
                    let hex = self.store(&mut reader, length, number)?;
                    if request.ends_with(&hex) { "201 Created" } else { "400 Bad Request" }
                }
                _ => "405 Method Not Allowed",
            };
            client
                .write_all(format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").as_bytes())?;
        }
        Ok(())
    }

    /// Stores a body under its SHA-256 digest, and returns that.
    fn store(
        &self,
        from: &mut BufReader<&TcpStream>,
        length: u64,
        number: usize,
    ) -> io::Result<String> {
        let upload = self.path.join(format!("upload-{number}"));
        let (mut file, mut hash) = (File::create(&upload)?, Context::new(&SHA256));
        let mut body = from.take(length);
        while let piece @ [_, ..] = body.fill_buf()? {
            hash.update(piece);
            file.write_all(piece)?;
            let received = piece.len();
            body.consume(received);
        }
        let hex = hex::encode(hash.finish());
        if self.is_durable {
            file.sync_data()?;
        }
        fs::rename(upload, self.path.join(&hex))?;
        if self.is_durable {
            File::open(&self.path)?.sync_all()?;
        }
        Ok(hex)
    }
}
