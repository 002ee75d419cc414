//! A stand-in for a directory that does more than the real server of the other tests: like Active
//! Directory, it sends the groups of a user in parts, and its connections can fall silent.

use std::{
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::atomic::AtomicUsize,
};

use tokio::sync::Notify;

use super::*;
use crate::authn::ldap::directory::OPERATION_TIMEOUT;

const GROUPS: usize = 3200;
const PART: usize = 1500;

/// Connections that stay open without a response, as after a failover.
#[derive(Default)]
struct Silence {
    /// Their number. They are the first ones that were made.
    connections: AtomicUsize,
    /// Signals a request on one of them.
    asked: Notify,
}

/// Starts it, and returns its port. It accepts every name and password.
fn directory(silence: Arc<Silence>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().flatten().enumerate() {
            let silence = Arc::clone(&silence);
            std::thread::spawn(move || serve(stream, number, &silence));
        }
    });
    port
}

/// Reads one request at a time: each is shorter than the buffer, and the client waits for each
/// response.
fn serve(mut stream: TcpStream, number: usize, silence: &Silence) {
    let mut request = [0; 4096];
    while let Ok(length @ 1..) = stream.read(&mut request) {
        if number < silence.connections.load(Ordering::Relaxed) {
            silence.asked.notify_one();
            continue;
        }
        // A message is a sequence of its number, here of one byte, and the operation (RFC 4511
        // section 4.1.1).
        let header = 2 + if request[1] > 0x80 { usize::from(request[1] & 0x7f) } else { 0 };
        let (id, operation) = (&request[header..header + 3], request[header + 3]);
        let answers = match operation {
            0x60 => vec![(0x61, success())],
            0x63 => {
                vec![(0x64, entry(&String::from_utf8_lossy(&request[..length]))), (0x65, success())]
            }
            _ => return,
        };
        let messages = answers
            .into_iter()
            .flat_map(|(kind, content)| element(0x30, &[id, &element(kind, &content)].concat()));
        stream.write_all(&messages.collect::<Vec<u8>>()).unwrap();
    }
}

fn success() -> Vec<u8> {
    [element(0x0a, &[0]), element(0x04, b""), element(0x04, b"")].concat()
}

/// The user, with the part of the groups that the request asks for.
fn entry(request: &str) -> Vec<u8> {
    let first = request
        .split_once("range=")
        .map_or(0, |(_, rest)| rest.split('-').next().unwrap().parse().unwrap());
    let end = (first + PART).min(GROUPS);
    let last = if end == GROUPS { "*".to_owned() } else { (end - 1).to_string() };
    let groups: Vec<u8> = (first..end)
        .flat_map(|number| element(0x04, format!("cn=group-{number}").as_bytes()))
        .collect();
    let attribute = |name: &str, values: &[u8]| {
        element(0x30, &[element(0x04, name.as_bytes()), element(0x31, values)].concat())
    };
    let attributes =
        [attribute("memberOf", b""), attribute(&format!("memberOf;range={first}-{last}"), &groups)]
            .concat();
    [element(0x04, b"cn=alice,dc=example"), element(0x30, &attributes)].concat()
}

/// An element of BER, with a length of three bytes.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x83], &length[1..], content].concat()
}

fn settings(port: u16) -> Settings {
    Settings {
        address: "127.0.0.1".to_owned(),
        port,
        insecure: true,
        base_dn: "dc=example".to_owned(),
        user_attribute: "sAMAccountName".to_owned(),
        user_group_attribute: Some("memberOf".to_owned()),
        bind_dn: Some("cn=registry".to_owned()),
        bind_password: Some(Secret::new("secret")),
        ..Settings::default()
    }
}

#[tokio::test]
async fn a_user_has_all_groups_also_where_they_come_in_parts() {
    let ldap = open(&settings(directory(Arc::default())));
    let (_, groups) = login(&ldap, "alice", "secret").await.unwrap();
    assert_eq!(groups.len(), GROUPS);
    assert!(groups.iter().any(|group| group == "cn=group-3199"));
}

#[tokio::test]
async fn a_connection_that_fell_silent_while_idle_costs_one_timeout_and_no_login() {
    let silence = Arc::new(Silence::default());
    let ldap = open(&settings(directory(Arc::clone(&silence))));
    assert!(login(&ldap, "alice", "secret").await.is_some());
    silence.connections.store(2, Ordering::Relaxed);
    let timeout = async {
        silence.asked.notified().await;
        tokio::time::pause();
        tokio::time::advance(OPERATION_TIMEOUT).await;
        tokio::time::resume();
    };
    // In this order, the login waits for the response before the time advances.
    let (found, ()) = tokio::join!(biased; login(&ldap, "alice", "secret"), timeout);
    assert!(found.is_some());
}
