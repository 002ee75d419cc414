//! Sinks against real receivers: authentication, TLS, rejections and unresponsive receivers.

#![cfg(test)]

mod keys;

use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use rustls::{
    ServerConfig,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use serde_json::{Value, json};
use zot_config::{
    Secret,
    extensions::{EventCredentials, EventSink, EventTls, SinkKind},
};
use zot_events::{CloudEvent, CloudEventSink, SendError};
use zot_services::{Nats, Webhook, port};

fn event(data: Value) -> CloudEvent {
    CloudEvent {
        id: "id-1".to_owned(),
        kind: "zotregistry.image.updated".to_owned(),
        source: None,
        unix_ms: 7,
        data,
    }
}

fn http(port: u16) -> EventSink {
    let address = Secret::new(format!("http://127.0.0.1:{port}/hook?key=secret"));
    EventSink {
        kind: Some(SinkKind::Http),
        address,
        timeout: Duration::from_secs(60),
        ..EventSink::default()
    }
}

fn nats(server: &Nats) -> EventSink {
    let (kind, channel) = (Some(SinkKind::Nats), Some("alerts".to_owned()));
    EventSink {
        kind,
        channel,
        address: Secret::new(server.url()),
        timeout: Duration::from_secs(60),
        ..EventSink::default()
    }
}

fn login(username: &str, password: &str) -> Option<EventCredentials> {
    Some(EventCredentials {
        username: Some(username.to_owned()),
        password: Some(Secret::new(password)),
        ..EventCredentials::default()
    })
}

/// Sends an event. Returns the whole error if it fails.
async fn send(sink: &Arc<dyn CloudEventSink>, data: Value) -> Result<(), String> {
    sink.send(&event(data)).await.map(drop).map_err(|error| match error {
        SendError::Refused(reason) => format!("refused: {reason}"),
        SendError::Busy { reason, pause } => format!("busy for {} s: {reason}", pause.as_secs()),
        SendError::Gone(reason) => format!("gone: {reason}"),
        SendError::Failed(source) => {
            let causes =
                std::iter::successors(Some(source.as_ref() as &dyn std::error::Error), |error| {
                    error.source()
                });
            format!("failed: {}", causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
        }
    })
}

#[tokio::test]
async fn a_post_has_the_attributes_and_the_configured_headers() {
    let hook = Webhook::start(port::free());
    let headers = BTreeMap::from([("x-team".to_owned(), Secret::new("a"))]);
    let channel = Some("Ärger \"1\"".to_owned());
    let sink = zot_events::open(&EventSink {
        channel,
        headers,
        credentials: login("zot", "pw"),
        ..http(hook.port())
    })
    .unwrap();
    send(&sink, json!({"name": "app"})).await.unwrap();
    let received = &hook.received()[0];
    assert_eq!(
        (received.request.as_str(), &received.body),
        ("POST /hook?key=secret", &json!({"name": "app"}))
    );
    let expected = [
        ("authorization", "Basic em90OnB3"),
        ("ce-channel", "%C3%84rger%20%221%22"),
        ("ce-id", "id-1"),
        ("ce-time", "1970-01-01T00:00:00.007Z"),
        ("x-team", "a"),
    ];
    expected.into_iter().for_each(|(name, value)| assert_eq!(received.headers[name], value));
    let token = EventCredentials { token: Some(Secret::new("t0k")), ..EventCredentials::default() };
    let sink =
        zot_events::open(&EventSink { credentials: Some(token), ..http(hook.port()) }).unwrap();
    send(&sink, json!({})).await.unwrap();
    assert_eq!(hook.received()[1].headers["authorization"], "Bearer t0k");
}

/// Takes one request, and returns it as it came.
fn answer_once(response: &'static str) -> (u16, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let request = thread::spawn(move || {
        let (mut stream, mut request) = (listener.accept().unwrap().0, Vec::new());
        while !request.ends_with(b"\r\n\r\n{}") {
            let mut bytes = [0; 4096];
            let read = stream.read(&mut bytes).unwrap();
            request.extend_from_slice(&bytes[..read]);
        }
        write!(stream, "HTTP/1.1 {response}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
            .unwrap();
        String::from_utf8(request).unwrap()
    });
    (port, request)
}

#[tokio::test]
async fn headers_are_written_as_simple_receivers_expect_them() {
    let (port, request) = answer_once("200 OK");
    let settings = EventSink {
        channel: Some("a".to_owned()),
        headers: BTreeMap::from([("x-team".to_owned(), Secret::new("b"))]),
        ..http(port)
    };
    send(&zot_events::open(&settings).unwrap(), json!({})).await.unwrap();
    let request = request.join().unwrap();
    for line in [
        "Ce-Type: zotregistry.image.updated",
        "Ce-Id: id-1",
        "Ce-Specversion: 1.0",
        "Ce-Channel: a",
        "Content-Type: application/json",
        "X-Team: b",
    ] {
        assert!(request.contains(&format!("\r\n{line}\r\n")), "{line}: {request}");
    }
}

#[tokio::test]
async fn a_receiver_may_ask_for_a_pause_or_for_nothing_more() {
    for (response, expected) in [
        ("429 Too Many Requests\r\nretry-after: 60", "busy for 60 s: "),
        ("429 Too Many Requests", "busy for 1 s: "),
        ("503 Service Unavailable\r\nretry-after: 5", "busy for 5 s: "),
        ("413 Content Too Large\r\nretry-after: 5", "refused: "),
        ("410 Gone", "gone: "),
    ] {
        let (port, _request) = answer_once(response);
        let error = send(&zot_events::open(&http(port)).unwrap(), json!({})).await.unwrap_err();
        assert!(error.starts_with(expected), "{response}: {error}");
    }
}

#[tokio::test]
async fn the_status_says_whether_to_send_again() {
    let hook = Webhook::start(port::free());
    let sink =
        zot_events::open(&EventSink { credentials: login("zot", "pw"), ..http(hook.port()) })
            .unwrap();
    for (status, said) in [
        (204, ""),
        (400, "refused: it responded with 400 Bad Request; if every event gets this, check"),
        (413, "refused: "),
        (401, "failed: "),
        (302, "failed: "),
        (503, "failed: "),
    ] {
        hook.answer_with(status);
        let error = send(&sink, json!({})).await.err().unwrap_or_default();
        assert!(
            error.starts_with(said) && error.is_empty() == said.is_empty(),
            "{status}: {error}"
        );
    }
    assert!(
        hook.received().iter().all(|received| received.request.starts_with("POST /hook")),
        "redirects are not followed"
    );
    hook.answer_with(0);
    let impatient =
        zot_events::open(&EventSink { timeout: Duration::from_millis(300), ..http(hook.port()) })
            .unwrap();
    let error = send(&impatient, json!({})).await.unwrap_err();
    assert!(error.contains("timed out") && !error.contains("secret"), "{error}");
    drop(hook);
    assert!(send(&sink, json!({})).await.unwrap_err().starts_with("failed: "));
}

#[tokio::test]
async fn unusable_settings_are_errors() {
    let wrong = [
        EventSink { address: Secret::new("ftp://a"), ..http(1) },
        EventSink { proxy: Some(Secret::new("::")), ..http(1) },
        EventSink { headers: BTreeMap::from([("a b".to_owned(), Secret::new(""))]), ..http(1) },
        EventSink { kind: Some(SinkKind::Nats), ..http(1) },
        EventSink {
            kind: Some(SinkKind::Nats),
            address: Secret::new("nats://a"),
            channel: Some("a b".to_owned()),
            ..http(1)
        },
    ];
    wrong.iter().for_each(|settings| assert!(zot_events::open(settings).is_err(), "{settings:?}"));
}

#[test]
fn the_error_about_a_proxy_does_not_show_its_password() {
    let error = zot_events::open(&EventSink {
        proxy: Some(Secret::new("zot:pa55@proxy.example:99999")),
        ..http(1)
    })
    .unwrap_err();
    assert!(
        !format!("{error:?}").contains("pa55") && error.to_string().contains("proxy"),
        "{error:?}"
    );
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_server_of_nats_confirms_what_it_takes() {
    let users = "authorization: {timeout: 60, users: [{user: zot, password: pw, permissions: {publish: alerts}}, {user: other, password: pw}]}";
    let server = Nats::configured(&format!("max_payload: 1000\n{users}")).await;
    let heard = server.subscribe(&json!({"user": "other", "pass": "pw"}));
    let sink =
        zot_events::open(&EventSink { credentials: login("zot", "pw"), ..nats(&server) }).unwrap();
    send(&sink, json!(1)).await.unwrap();
    let refused = send(&sink, json!("x".repeat(1000))).await.unwrap_err();
    assert!(refused.contains("the server accepts up to 1000"), "{refused}");
    send(&sink, json!(2)).await.unwrap();
    zot_services::wait::until("both messages came", async || heard.messages().len() == 2).await;
    let data: Vec<Value> =
        heard.messages().into_iter().map(|(_, message)| message["data"].clone()).collect();
    assert_eq!(data, [1, 2]);
    let elsewhere = EventSink {
        channel: Some("secret".to_owned()),
        credentials: login("zot", "pw"),
        ..nats(&server)
    };
    let denied = send(&zot_events::open(&elsewhere).unwrap(), json!(3)).await.unwrap_err();
    assert!(denied.contains("Permissions Violation"), "{denied}");
    let wrong =
        zot_events::open(&EventSink { credentials: login("zot", "no"), ..nats(&server) }).unwrap();
    let denied = send(&wrong, json!(4)).await.unwrap_err();
    assert!(denied.contains("Authorization Violation"), "{denied}");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_server_of_nats_that_was_restarted_is_found_at_once() {
    let mut server = Nats::start().await;
    let sink = zot_events::open(&nats(&server)).unwrap();
    send(&sink, json!(1)).await.unwrap();
    server.kill();
    assert!(send(&sink, json!(2)).await.unwrap_err().starts_with("failed: "));
    server.restart("").await;
    send(&sink, json!(2)).await.unwrap();
    server.kill();
    server.restart("").await;
    send(&sink, json!(3)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_silent_member_of_a_cluster_of_nats_is_left_for_the_next() {
    let (server, silent) = (Nats::start().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let address = Secret::new(format!("{}, {}", silent.local_addr().unwrap(), server.url()));
    let sink =
        zot_events::open(&EventSink { address, timeout: Duration::from_secs(2), ..nats(&server) })
            .unwrap();
    // The second member has a third of a second to greet. Each attempt begins with the silent one.
    zot_services::wait::until("the second member takes the event", async || {
        send(&sink, json!(1)).await.is_ok()
    })
    .await;
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn tls_to_nats_checks_the_server_and_shows_a_certificate() {
    let files = "cert_file: \"{directory}/server.pem\", key_file: \"{directory}/server.key\", ca_file: \"{directory}/ca.pem\"";
    let server = Nats::configured(&format!("tls: {{{files}, verify: true, timeout: 60}}")).await;
    let authority = server.authority();
    let file = |name: &str| Some(authority.with_file_name(name));
    let tls = EventTls {
        ca_cert_file: Some(authority.clone()),
        cert_file: file("server.pem"),
        key_file: file("server.key"),
    };
    let sink = |tls| zot_events::open(&EventSink { tls: Some(tls), ..nats(&server) }).unwrap();
    send(&sink(tls.clone()), json!(1)).await.unwrap();
    assert!(
        send(&sink(EventTls { ca_cert_file: None, ..tls.clone() }), json!(1)).await.is_err(),
        "an unknown authority"
    );
    assert!(
        send(&sink(EventTls { cert_file: None, ..tls }), json!(1)).await.is_err(),
        "no certificate"
    );
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_renewed_certificate_counts_without_a_restart() {
    let server = Nats::configured(
        "tls: {cert_file: \"{directory}/server.pem\", key_file: \"{directory}/server.key\", timeout: 60}",
    )
    .await;
    let (former, directory) = (Nats::start().await, tempfile::tempdir().unwrap());
    let (file, renewed) = (directory.path().join("ca.pem"), directory.path().join("renewed.pem"));
    fs::copy(former.authority(), &file).unwrap();
    let tls = EventTls { ca_cert_file: Some(file.clone()), ..EventTls::default() };
    let sink = zot_events::open(&EventSink { tls: Some(tls), ..nats(&server) }).unwrap();
    assert!(send(&sink, json!(1)).await.is_err(), "the server has a new authority");
    fs::copy(server.authority(), &renewed).unwrap();
    fs::rename(&renewed, &file).unwrap();
    send(&sink, json!(1)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_credentials_file_logs_in() {
    let identities = keys::Identities::new(-1);
    let server = Nats::configured(&identities.configuration).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("zot.creds");
    fs::write(&file, &identities.credentials).unwrap();
    let credentials = EventCredentials { file: Some(file.clone()), ..EventCredentials::default() };
    let sink =
        zot_events::open(&EventSink { credentials: Some(credentials), ..nats(&server) }).unwrap();
    send(&sink, json!(1)).await.unwrap();
    assert!(
        send(&zot_events::open(&nats(&server)).unwrap(), json!(1)).await.is_err(),
        "no credentials"
    );
    fs::write(&file, identities.credentials.replace("SEED", "NOTHING")).unwrap();
    let unusable = EventCredentials { file: Some(file), ..EventCredentials::default() };
    let error = send(
        &zot_events::open(&EventSink { credentials: Some(unusable), ..nats(&server) }).unwrap(),
        json!(1),
    )
    .await
    .unwrap_err();
    assert!(error.contains("has no part `BEGIN USER NKEY SEED`"), "{error}");
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn an_event_above_the_limit_of_an_account_is_refused_and_holds_up_no_other() {
    let identities = keys::Identities::new(1000);
    let server = Nats::configured(&identities.configuration).await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("zot.creds");
    fs::write(&file, &identities.credentials).unwrap();
    let credentials = EventCredentials { file: Some(file), ..EventCredentials::default() };
    let sink =
        zot_events::open(&EventSink { credentials: Some(credentials), ..nats(&server) }).unwrap();
    let refused = send(&sink, json!("x".repeat(1000))).await.unwrap_err();
    assert!(
        refused.starts_with("refused: ") && refused.contains("the server accepts up to 1000"),
        "{refused}"
    );
    send(&sink, json!(2)).await.unwrap();
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_new_limit_of_a_server_counts_without_a_restart() {
    let server = Nats::configured("max_payload: 1000").await;
    let sink = zot_events::open(&nats(&server)).unwrap();
    assert!(send(&sink, json!("x".repeat(1000))).await.unwrap_err().starts_with("refused: "));
    server.reconfigure("max_payload: 5000");
    zot_services::wait::until("the event is accepted", async || {
        send(&sink, json!("x".repeat(1000))).await.is_ok()
    })
    .await;
    server.reconfigure("max_payload: 1000");
    zot_services::wait::until("the event is refused", async || {
        send(&sink, json!("x".repeat(1000)))
            .await
            .is_err_and(|error| error.starts_with("refused: "))
    })
    .await;
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_message_says_that_it_is_an_event() {
    let server = Nats::start().await;
    let mut subscriber =
        BufReader::new(TcpStream::connect(server.url().trim_start_matches("nats://")).unwrap());
    subscriber.get_mut().write_all(b"CONNECT {\"headers\": true}\r\nSUB > 1\r\nPING\r\n").unwrap();
    let mut lines = subscriber.lines().map(Result::unwrap);
    lines.find(|line| line == "PONG").unwrap();
    send(&zot_events::open(&nats(&server)).unwrap(), json!(1)).await.unwrap();
    lines.find(|line| line.starts_with("HMSG alerts ")).unwrap();
    assert_eq!(
        lines.take(3).collect::<Vec<_>>(),
        ["NATS/1.0", "Content-Type: application/cloudevents+json", ""]
    );
}

/// Starts a server that says nothing before the handshake for TLS, as with `handshake_first: true`,
/// and returns its address.
async fn behind_tls(server: &Nats) -> String {
    let file = |name: &str| server.authority().with_file_name(name);
    let certificate = CertificateDer::from_pem_file(file("server.pem")).unwrap();
    let key = PrivateKeyDer::from_pem_file(file("server.key")).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![certificate], key).unwrap();
    let (acceptor, plain) = (
        tokio_rustls::TlsAcceptor::from(Arc::new(config)),
        server.url().trim_start_matches("nats://").to_owned(),
    );
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, plain) = (acceptor.clone(), plain.clone());
            tokio::spawn(async move {
                let Ok(mut client) = acceptor.accept(stream).await else { return };
                let mut server = tokio::net::TcpStream::connect(plain).await.unwrap();
                tokio::io::copy_bidirectional(&mut client, &mut server).await.ok();
            });
        }
    });
    address.to_string()
}

#[tokio::test]
#[ignore = "needs NATS"]
async fn a_server_of_nats_may_wait_for_tls_before_it_says_anything() {
    let server = Nats::start().await;
    let tls = EventTls { ca_cert_file: Some(server.authority()), ..EventTls::default() };
    let settings = EventSink { tls: Some(tls), timeout: Duration::from_secs(3), ..nats(&server) };
    let sink = zot_events::open(&EventSink {
        address: Secret::new(behind_tls(&server).await),
        ..settings
    })
    .unwrap();
    // The wait for a greeting leaves two seconds for the handshake and the login.
    zot_services::wait::until("two events in a row are taken", async || {
        send(&sink, json!(1)).await.is_ok() && send(&sink, json!(2)).await.is_ok()
    })
    .await;
}
