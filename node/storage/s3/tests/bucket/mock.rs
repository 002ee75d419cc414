//! A bucket whose responses a test chooses, for cases that the real server cannot produce.

use std::{sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

/// A received request.
pub(crate) struct Request {
    /// The method and target, unchanged.
    pub(crate) line: String,
    /// All headers, in lower case.
    pub(crate) headers: String,
}

/// A response.
#[derive(Clone, Default)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) body: String,
    /// The delay between the headers and the body.
    pub(crate) pause: Duration,
}

impl Request {
    pub(crate) fn is(&self, method: &str, part: &str) -> bool {
        self.line.starts_with(&format!("{method} ")) && self.line.contains(part)
    }
}

impl Reply {
    pub(crate) fn error(status: u16, code: &str) -> Self {
        Self {
            status,
            body: format!("<Error><Code>{code}</Code><Message>a message</Message></Error>"),
            ..Self::default()
        }
    }

    /// Returns the response of an S3 that accepts everything and has no objects.
    fn to(request: &Request) -> Self {
        let ok = |body: &str| Self { status: 200, body: body.to_owned(), ..Self::default() };
        match request.line.split(' ').next().unwrap_or_default() {
            "GET" if request.line.contains("list-type") => {
                ok("<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
            }
            "GET" => Self::error(404, "NoSuchKey"),
            "POST" if request.line.contains("uploadId=") => {
                ok("<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>")
            }
            "POST" => ok(
                "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>",
            ),
            _ => ok(""),
        }
    }
}

/// Starts a bucket that responds by a rule, or like S3 if the rule returns `None`. Returns its
/// endpoint.
pub(crate) async fn bucket(
    rule: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let rule = Arc::new(rule);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let rule = rule.clone();
            // A client may close its connection at any time.
            tokio::spawn(async move { serve(client, &*rule).await.ok() });
        }
    });
    endpoint
}

/// Responds to one request and closes the connection.
async fn serve(
    mut client: TcpStream,
    rule: &(dyn Fn(&Request) -> Option<Reply> + Send + Sync),
) -> std::io::Result<()> {
    let mut read = Vec::new();
    let end = loop {
        if let Some(end) = read.windows(4).position(|four| four == b"\r\n\r\n") {
            break end + 4;
        }
        if client.read_buf(&mut read).await? == 0 {
            return Ok(());
        }
    };
    let head = String::from_utf8_lossy(&read[..end]).into_owned();
    let (line, headers) = head.split_once("\r\n").unwrap_or_default();
    let request = Request { line: line.to_owned(), headers: headers.to_lowercase() };
    let length = request
        .headers
        .lines()
        .find_map(|line| line.strip_prefix("content-length:"))
        .map_or(0, |length| length.trim().parse().unwrap());
    while read.len() < end + length && client.read_buf(&mut read).await? > 0 {}
    let lacks_length = (request.is("POST", "") || request.is("PUT", ""))
        && !request.headers.contains("content-length:");
    let Reply { status, body, pause } = if lacks_length {
        Reply::error(411, "MissingContentLength")
    } else {
        rule(&request).unwrap_or_else(|| Reply::to(&request))
    };
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} Answer\r\nETag: \"e\"\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    client.write_all(head.as_bytes()).await?;
    if !request.line.starts_with("HEAD ") {
        tokio::time::sleep(pause).await;
        client.write_all(body.as_bytes()).await?;
    }
    client.shutdown().await
}
