//! Self-signed certificates, made as `openssl req -x509` makes them.

use std::time::{Duration, SystemTime};

use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls_pki_types::pem::PemObject as _;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::telemetry::chain;
use crate::tls::TrustedCertificates;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A certificate for `name` that is its own CA, and is valid until `until`.
fn signs_itself(name: &str, until: SystemTime) -> Identity {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = (SystemTime::now() - 10 * DAY).into();
    params.not_after = until.into();
    let cert = params.self_signed(&key).unwrap();
    Identity { cert_pem: cert.pem(), cert: cert.der().clone(), key }
}

fn tomorrow() -> SystemTime {
    SystemTime::now() + DAY
}

fn yesterday() -> SystemTime {
    SystemTime::now() - DAY
}

fn private_key(identity: &Identity) -> PrivateKeyDer<'static> {
    PrivateKeyDer::try_from(identity.key.serialize_der()).unwrap()
}

/// Connects a client that trusts `trusted` to a server that sends the certificate `shown` and signs
/// with the key of `signing`.
async fn try_handshake(
    trusted: &[&Identity],
    shown: &Identity,
    signing: &Identity,
) -> Result<(), String> {
    let key = aws_lc_rs::sign::any_supported_type(&private_key(signing)).unwrap();
    let certified = CertifiedKey::new(vec![shown.cert.clone()], key);
    let server = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap();
    let server = server
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
    let pem: String = trusted.iter().map(|identity| identity.cert_pem.as_str()).collect();
    let client = TrustedCertificates::from_pem(pem.as_bytes(), "here".as_ref())
        .unwrap()
        .client()
        .unwrap()
        .with_no_client_auth();
    let (near, far) = duplex(64 * 1024);
    let name = ServerName::try_from("localhost").unwrap();
    let accepted = TlsAcceptor::from(Arc::new(server)).accept(far);
    let (_, connected) =
        tokio::join!(accepted, TlsConnector::from(Arc::new(client)).connect(name, near));
    connected.map(drop).map_err(|error| chain(&error).to_string())
}

#[tokio::test]
async fn a_server_that_signs_itself_is_accepted_if_it_is_named_and_nothing_else_is_wrong() {
    let (named, other) =
        (signs_itself("localhost", tomorrow()), signs_itself("localhost", tomorrow()));
    try_handshake(&[&other, &named], &named, &named).await.unwrap();
    let refusals = [
        (try_handshake(&[&named], &other, &other).await, "configure it as a trusted certificate"),
        (try_handshake(&[&named], &named, &other).await, "BadSignature"),
        (
            try_handshake(
                &[&signs_itself("localhost", yesterday())],
                &signs_itself("localhost", yesterday()),
                &named,
            )
            .await,
            "expired",
        ),
    ];
    for (refused, reason) in refusals {
        assert!(
            refused.as_ref().is_err_and(|error| error.contains(reason)),
            "{refused:?}, expected {reason}"
        );
    }
    for wrong in [signs_itself("elsewhere", tomorrow()), signs_itself("localhost", yesterday())] {
        try_handshake(&[&wrong], &wrong, &wrong).await.unwrap_err();
    }
}

#[tokio::test]
async fn a_client_that_signs_itself_is_accepted_if_it_is_named() {
    let (server, _) = ServerFiles::new();
    let (named, old) = (signs_itself("alice", tomorrow()), signs_itself("bob", yesterday()));
    server.write("trusted.pem", &format!("{}{}", named.cert_pem, old.cert_pem));
    let source =
        TlsSource::load(TlsFiles { client_ca: Some(server.path("trusted.pem")), ..server.files() })
            .unwrap();
    connect(&source, with_identity(&server.authority, &named)).await.unwrap();
    for refused in [old, signs_itself("alice", tomorrow())] {
        assert!(connect(&source, with_identity(&server.authority, &refused)).await.is_err());
    }
}

#[test]
fn one_usable_certificate_of_a_bundle_is_enough() {
    let broken = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
    let bundle = |usable: &str| {
        TrustedCertificates::from_pem(format!("{broken}{usable}").as_bytes(), "here".as_ref())
    };
    assert!(bundle(&signs_itself("localhost", tomorrow()).cert_pem).is_ok());
    assert!(matches!(bundle(""), Err(TlsError::Trusted { .. })));
}

#[tokio::test]
async fn a_certificate_of_version_1_is_named_as_the_problem() {
    let cert_pem = include_str!("version_1.pem").to_owned();
    let cert = CertificateDer::from_pem_slice(cert_pem.as_bytes()).unwrap();
    let old = Identity { cert_pem, cert, key: KeyPair::generate().unwrap() };
    let refused = try_handshake(&[&old], &old, &old).await.unwrap_err();
    assert!(refused.contains("X.509 version 1"), "{refused}");
}
