//! Certificates that have expired, or are about to.

use std::{
    fs,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use serde_json::{Value, json};
use zot_tests::{Cluster, Sandbox};

use super::{assert_finds, diagnose, diagnosis, has, is_healthy, settings, until};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A CA, which writes to a directory.
struct Authority<'a> {
    directory: &'a Path,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl<'a> Authority<'a> {
    fn new(directory: &'a Path) -> Self {
        let mut parameters = CertificateParams::new(Vec::new()).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer =
            CertifiedIssuer::self_signed(parameters, KeyPair::generate().unwrap()).unwrap();
        fs::write(directory.join("ca.pem"), issuer.pem()).unwrap();
        Self { directory, issuer }
    }

    /// Replaces the certificate for 127.0.0.1, and returns the section `tls` for it.
    fn issue(&self, expires: SystemTime) -> Value {
        let mut parameters = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        parameters.not_after =
            date_time_ymd(1970, 1, 1) + expires.duration_since(UNIX_EPOCH).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &self.issuer).unwrap();
        let [cert, private, ca] =
            ["cert.pem", "key.pem", "ca.pem"].map(|name| self.directory.join(name));
        fs::write(&cert, certificate.pem()).unwrap();
        fs::write(&private, key.serialize_pem()).unwrap();
        json!({"cert": cert, "key": private, "cacert": ca})
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_of_a_cluster_is_named_before_and_after_it_expires() {
    let builder = settings().into_iter().fold(Cluster::builder(), |all, (at, it)| all.set(at, it));
    let directory = builder.directory();
    let authority = Authority::new(&directory);
    let tls = authority.issue(SystemTime::now() + 3 * DAY);
    let cluster = builder.sized(1, 1).set("/cluster/tls", tls).start().await;
    let gateway = &cluster.gateways()[0];
    let verified = gateway.verify();
    let printed = format!("{}{}", verified.stdout, verified.stderr);
    assert!(verified.code == Some(0) && printed.contains("`cluster.tls` expires at"), "{printed}");
    assert_finds(&gateway.url(), "warning certificate", "node-0").await;

    authority.issue(SystemTime::now() - DAY);
    let expired = "`cluster.tls` expired at";
    let verified = gateway.verify();
    assert!(verified.code == Some(1) && verified.stderr.contains(expired), "{verified:?}");
    assert_finds(&gateway.url(), "problem certificate", expired).await;
    let with_file = || diagnosis(&gateway.run("doctor", &["--json"]));
    assert!(has(&with_file(), "problem certificate", expired));

    authority.issue(SystemTime::now() + 90 * DAY);
    let is_renewed = |found: &Value| is_healthy(found) && !has(found, "warning certificate", "");
    until("the new certificate is in use", with_file, is_renewed).await;
}

#[test]
fn verify_names_an_expired_certificate_for_clients() {
    let builder = Sandbox::builder();
    let directory = builder.directory();
    let tls = Authority::new(&directory).issue(SystemTime::now() - DAY);
    let sandbox = builder.set("/http/tls", tls).prepare();
    let verified = sandbox.run("verify");
    let is_named = verified.stderr.contains("`http.tls` expired at");
    assert!(verified.code == Some(1) && is_named, "{verified:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unknown_ca_is_named_with_the_option_that_trusts_it() {
    let builder = Sandbox::builder();
    let directory = builder.directory();
    let tls = Authority::new(&directory).issue(SystemTime::now() + DAY);
    let mut sandbox = builder.set("/http/tls", tls).prepare();
    sandbox.spawn();
    let url = sandbox.url().replace("http://", "https://");
    until("it has the advice", || diagnose(&url), |it| has(it, "problem unchecked", "--ca-file"))
        .await;
}
