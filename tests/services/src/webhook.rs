//! A receiver of events over HTTP.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{Ipv4Addr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU16, Ordering},
    },
    thread,
};

use serde_json::Value;

use crate::request::read_head;

/// A receiver that runs until it is dropped. It accepts everything, unless it is told otherwise.
pub struct Webhook {
    port: u16,
    shared: Arc<Shared>,
}

/// A request to a [`Webhook`].
#[derive(Debug, Clone, PartialEq)]
pub struct Received {
    /// The method and path.
    pub request: String,
    /// The headers, with names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body.
    pub body: Value,
    /// The body as it was sent.
    pub bytes: Vec<u8>,
}

struct Shared {
    status: AtomicU16,
    is_over: AtomicBool,
    received: Mutex<Vec<Received>>,
}

impl Webhook {
    /// Starts to listen at a port of this machine.
    pub fn start(port: u16) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("the port is free");
        let shared = Arc::new(Shared {
            status: AtomicU16::new(200),
            is_over: AtomicBool::new(false),
            received: Mutex::default(),
        });
        let heard = Arc::clone(&shared);
        thread::spawn(move || {
            for stream in
                listener.incoming().flatten().take_while(|_| !heard.is_over.load(Ordering::SeqCst))
            {
                let heard = Arc::clone(&heard);
                // The client may break off.
                thread::spawn(move || heard.answer(stream));
            }
        });
        Self { port, shared }
    }

    /// Returns its port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Answers with this status from now on. 0 means no answer at all, while the connection stays
    /// open.
    pub fn answer_with(&self, status: u16) {
        self.shared.status.store(status, Ordering::SeqCst);
    }

    /// Returns all requests so far.
    pub fn received(&self) -> Vec<Received> {
        self.shared.received().clone()
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Ordering::SeqCst);
        // Ends the wait for the next connection.
        drop(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)));
    }
}

impl Shared {
    fn received(&self) -> MutexGuard<'_, Vec<Received>> {
        self.received.lock().expect("what was received")
    }

    fn answer(&self, stream: TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        let (request, headers) = read_head(&mut reader)?;
        let mut body = vec![0; headers.get("content-length")?.parse().ok()?];
        reader.read_exact(&mut body).ok()?;
        let status = self.status.load(Ordering::SeqCst);
        self.received().push(Received {
            request,
            headers,
            body: serde_json::from_slice(&body).unwrap_or_default(),
            bytes: body,
        });
        if status == 0 {
            // Until the client gives up.
            return reader.read_line(&mut String::new()).ok().map(drop);
        }
        let head = format!(
            "HTTP/1.1 {status} Status\r\nlocation: /elsewhere\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"
        );
        reader.into_inner().write_all(head.as_bytes()).ok()
    }
}
