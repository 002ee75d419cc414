//! A client of one registry, with the actions that the scenarios need.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context as _, bail};
use zot_tests::{content::media_type, digest_of};

use crate::{
    content::{BenchImage, Blob},
    http::{Body, Connection, Response},
};

/// The way in which a blob is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upload {
    /// `POST`, then `PUT` with the bytes.
    Monolithic,
    /// `POST`, `PATCH` with the bytes in chunks of unknown total length, and `PUT`, like docker.
    Streamed,
}

/// A client with one connection.
#[derive(Debug)]
pub(crate) struct Session {
    connection: Connection,
    /// A token for a server that requires logins.
    pub(crate) token: Option<String>,
    /// The `Authorization` line of its pulls and pushes, if they have one.
    pub(crate) login: String,
}

impl Session {
    pub(crate) fn new(address: SocketAddr, token: Option<String>) -> Self {
        Self { connection: Connection::new(address), token, login: String::new() }
    }

    /// Makes it connect from another address of this machine.
    pub(crate) fn bound_to(mut self, source: Ipv4Addr) -> Self {
        self.connection.source = Some(source);
        self
    }

    /// Sends a request, and fails unless the status is one of `expected`.
    fn send(
        &mut self,
        request: (&str, &str),
        headers: &str,
        body: Body<'_>,
        expected: &[u16],
    ) -> anyhow::Result<Response> {
        let (method, target) = request;
        let response = match self.login.as_str() {
            "" => self.connection.exchange(request, headers, body, false),
            login => self.connection.exchange(request, &format!("{login}{headers}"), body, false),
        };
        let response = response.with_context(|| format!("{method} {target}"))?;
        if !expected.contains(&response.status) {
            let told: String = String::from_utf8_lossy(&response.body).chars().take(300).collect();
            bail!("{method} {target}: status {} {told}", response.status);
        }
        Ok(response)
    }

    /// Reads a resource and drops it. Returns its length in bytes.
    pub(crate) fn get(&mut self, target: &str) -> anyhow::Result<u64> {
        self.get_as(target, "").map(|response| response.bytes)
    }

    /// Reads a resource and drops it. `headers` are whole lines, such as those with credentials.
    pub(crate) fn get_as(&mut self, target: &str, headers: &str) -> anyhow::Result<Response> {
        self.send(("GET", target), &format!("{headers}{ACCEPT}"), Body::None, &[200])
    }

    /// Reads a resource. Returns its bytes.
    pub(crate) fn read(&mut self, target: &str) -> anyhow::Result<Vec<u8>> {
        let response = self.connection.exchange(("GET", target), ACCEPT, Body::None, true)?;
        if response.status != 200 {
            bail!("GET {target}: status {}", response.status);
        }
        Ok(response.body)
    }

    /// Requests the headers of a resource that exists.
    pub(crate) fn head(&mut self, target: &str) -> anyhow::Result<()> {
        self.send(("HEAD", target), ACCEPT, Body::None, &[200]).map(drop)
    }

    /// Requests a resource that does not exist.
    pub(crate) fn get_absent(&mut self, target: &str) -> anyhow::Result<()> {
        self.send(("GET", target), ACCEPT, Body::None, &[404]).map(drop)
    }

    /// Deletes a manifest.
    pub(crate) fn delete(&mut self, target: &str) -> anyhow::Result<()> {
        self.send(("DELETE", target), "", Body::None, &[202]).map(drop)
    }

    /// Creates an API key. Returns the answer.
    pub(crate) fn make_key(&mut self, credentials: &str) -> anyhow::Result<Vec<u8>> {
        let headers = format!("{credentials}Content-Type: application/json\r\n");
        let request = ("POST", "/zot/auth/apikey");
        let response = self.connection.exchange(request, &headers, Body::Bytes(b"{}"), true)?;
        Ok(response.body)
    }

    /// Creates something with the management API. Returns the response.
    pub(crate) fn post_json(
        &mut self,
        target: &str,
        credentials: &str,
        body: &serde_json::Value,
    ) -> anyhow::Result<serde_json::Value> {
        let (headers, body) =
            (format!("{credentials}Content-Type: application/json\r\n"), body.to_string());
        let response = self.connection.exchange(
            ("POST", target),
            &headers,
            Body::Bytes(body.as_bytes()),
            true,
        )?;
        if response.status != 201 {
            bail!(
                "POST {target}: status {} {}",
                response.status,
                String::from_utf8_lossy(&response.body)
            );
        }
        Ok(serde_json::from_slice(&response.body)?)
    }

    /// Returns whether a repository has a blob.
    pub(crate) fn has_blob(&mut self, repository: &str, digest: &str) -> anyhow::Result<bool> {
        let target = format!("/v2/{repository}/blobs/{digest}");
        let response = self.send(("HEAD", &target), "", Body::None, &[200, 404])?;
        Ok(response.status == 200)
    }

    /// Pushes a blob. Returns its size.
    pub(crate) fn put_blob(
        &mut self,
        repository: &str,
        blob: &Blob,
        how: Upload,
    ) -> anyhow::Result<u64> {
        let at = self.open_upload(repository, "")?;
        self.finish_upload(at, blob, how)
    }

    /// Pushes a few bytes as a blob.
    pub(crate) fn put_bytes(&mut self, repository: &str, bytes: &[u8]) -> anyhow::Result<()> {
        let at = self.open_upload(repository, "")?;
        self.finish(&at, &digest_of(bytes), Body::Bytes(bytes))
    }

    /// Mounts a blob from another repository, or pushes it if the registry declines.
    pub(crate) fn mount(&mut self, to: &str, from: &str, blob: &Blob) -> anyhow::Result<()> {
        let at = self.open_upload(to, &format!("?mount={}&from={from}", blob.digest))?;
        if at.contains("/uploads/") {
            self.finish_upload(at, blob, Upload::Streamed)?;
        }
        Ok(())
    }

    /// Pushes a manifest under a tag.
    pub(crate) fn put_manifest(
        &mut self,
        repository: &str,
        tag: &str,
        manifest: &[u8],
    ) -> anyhow::Result<()> {
        let target = format!("/v2/{repository}/manifests/{tag}");
        let kind = format!("Content-Type: {}\r\n", media_type::MANIFEST);
        self.send(("PUT", &target), &kind, Body::Bytes(manifest), &[201]).map(drop)
    }

    /// Pushes a whole image like real clients: asks for each blob first, sends the missing ones,
    /// and then pushes the manifest. Returns its size.
    pub(crate) fn put_image(
        &mut self,
        repository: &str,
        tag: &str,
        image: &BenchImage,
    ) -> anyhow::Result<u64> {
        for layer in &image.layers {
            if !self.has_blob(repository, &layer.digest)? {
                self.put_blob(repository, layer, Upload::Streamed)?;
            }
        }
        if !self.has_blob(repository, &digest_of(&image.config))? {
            self.put_bytes(repository, &image.config)?;
        }
        self.put_manifest(repository, tag, &image.manifest)?;
        Ok(image.size())
    }

    /// Returns the location at which an upload continues, or that of a mounted blob.
    fn open_upload(&mut self, repository: &str, query: &str) -> anyhow::Result<String> {
        let target = format!("/v2/{repository}/blobs/uploads/{query}");
        location(&self.send(("POST", &target), "", Body::None, &[201, 202])?)
    }

    fn finish_upload(&mut self, at: String, blob: &Blob, how: Upload) -> anyhow::Result<u64> {
        if how == Upload::Monolithic {
            self.finish(&at, &blob.digest, Body::Sized(blob))?;
        } else {
            let patched = self.send(("PATCH", &at), OCTETS, Body::Chunked(blob), &[202])?;
            self.finish(&location(&patched)?, &blob.digest, Body::None)?;
        }
        Ok(blob.size())
    }

    fn finish(&mut self, at: &str, digest: &str, body: Body<'_>) -> anyhow::Result<()> {
        let target = format!("{at}{}digest={digest}", if at.contains('?') { '&' } else { '?' });
        self.send(("PUT", &target), OCTETS, body, &[201]).map(drop)
    }
}

/// Without this header, a registry may convert or refuse manifests.
const ACCEPT: &str = "Accept: application/vnd.oci.image.manifest.v1+json, application/vnd.oci.image.index.v1+json\r\n";
const OCTETS: &str = "Content-Type: application/octet-stream\r\n";

/// Returns the path of a location. Some registries answer with a whole URL.
fn location(response: &Response) -> anyhow::Result<String> {
    let location = response.header("location").context("the response has no location")?;
    let path =
        location.split_once("://").and_then(|(_, rest)| rest.find('/').map(|at| &rest[at..]));
    Ok(path.unwrap_or(location).to_owned())
}
