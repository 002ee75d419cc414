//! The choice of the authentication method, and the outcome of several sources.

use http::{HeaderMap, HeaderValue, header::AUTHORIZATION};
use zot_config::{Secret, http::auth::MutualTls};
use zot_macros::boxed;

use super::*;
use crate::{
    identity::CredentialKind,
    peer::{ClientPeer, PeerTls},
};

/// A password source with one user, or one that does not respond.
#[derive(Debug)]
struct Knows(Option<(&'static str, &'static str)>);

#[boxed]
impl PasswordSource for Knows {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        match self.0 {
            Some((name, secret)) if name == user && secret == password.reveal() => {
                CredentialVerdict::Proved(AuthenticatedUser::of_user(
                    user,
                    CredentialKind::Htpasswd,
                ))
            }
            Some(_) => CredentialVerdict::Wrong,
            None => CredentialVerdict::Unavailable {
                what: "the directory",
                source: "connection refused".into(),
            },
        }
    }
}

async fn identify(
    sources: Vec<Knows>,
    method: HttpMethod,
    authorization: Option<&'static str>,
) -> Result<Identity, LoginRejection> {
    let passwords =
        sources.into_iter().map(|source| Box::new(source) as Box<dyn PasswordSource>).collect();
    let headers = authorization
        .map(|value| (AUTHORIZATION, HeaderValue::from_static(value)))
        .into_iter()
        .collect();
    let peer = ClientPeer::plain(([127, 0, 0, 1], 1).into());
    let authenticators = Authenticators { passwords, ..Authenticators::default() };
    authenticators
        .identify(&AuthRequestParts { method: &method, headers: &headers, peer: &peer })
        .await
}

/// `alice:secret`
const ALICE: Option<&str> = Some("Basic YWxpY2U6c2VjcmV0");

#[tokio::test]
async fn whoever_proves_it_is_who_they_say() {
    let identity = identify(
        vec![Knows(Some(("bob", "x"))), Knows(Some(("alice", "secret")))],
        HttpMethod::GET,
        ALICE,
    )
    .await
    .unwrap();
    assert_eq!((identity.user(), identity.method), (Some("alice"), CredentialKind::Htpasswd));
}

#[tokio::test]
async fn a_wrong_proof_is_not_nobody_in_particular() {
    let rejected =
        identify(vec![Knows(Some(("alice", "other")))], HttpMethod::GET, ALICE).await.unwrap_err();
    assert!(matches!(rejected, LoginRejection::Wrong));
    let rejected =
        identify(vec![Knows(Some(("alice", "other")))], HttpMethod::GET, Some("Bearer abc"))
            .await
            .unwrap_err();
    assert!(matches!(rejected, LoginRejection::Wrong));
}

#[tokio::test]
async fn who_cannot_be_asked_is_neither_a_login_nor_a_wrong_password() {
    let rejected =
        identify(vec![Knows(None), Knows(Some(("alice", "other")))], HttpMethod::GET, ALICE)
            .await
            .unwrap_err();
    assert!(matches!(rejected, LoginRejection::Unavailable { what: "the directory", .. }));
    let identity =
        identify(vec![Knows(None), Knows(Some(("alice", "secret")))], HttpMethod::GET, ALICE)
            .await
            .unwrap();
    assert_eq!(identity.user(), Some("alice"));
}

#[tokio::test]
async fn who_shows_nothing_is_nobody_in_particular() {
    assert!(identify(vec![Knows(None)], HttpMethod::GET, None).await.unwrap().is_anonymous());
    assert!(identify(vec![Knows(None)], HttpMethod::OPTIONS, ALICE).await.unwrap().is_anonymous());
    assert!(
        identify(vec![], HttpMethod::GET, ALICE).await.unwrap().is_anonymous(),
        "nobody is asked"
    );
}

/// The connection of a client whose certificate names `bob`.
fn certified() -> ClientPeer {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "bob");
    let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let tls = PeerTls { version: "1.3", certificate: Some(Arc::from(certificate.der().as_ref())) };
    ClientPeer { tls: Some(tls), ..ClientPeer::plain(([127, 0, 0, 1], 1).into()) }
}

/// Identifies a client that sends `ALICE`, where clients can log in with certificates.
async fn identify_at(
    peer: ClientPeer,
    passwords: Vec<Box<dyn PasswordSource>>,
) -> Result<Identity, LoginRejection> {
    let certificates = Some(CertificateNames::new(&MutualTls::default()).unwrap());
    let headers = HeaderMap::from_iter([(AUTHORIZATION, HeaderValue::from_static(ALICE.unwrap()))]);
    let authenticators = Authenticators { passwords, certificates, ..Authenticators::default() };
    authenticators
        .identify(&AuthRequestParts { method: &HttpMethod::GET, headers: &headers, peer: &peer })
        .await
}

#[tokio::test]
async fn a_password_that_nothing_can_check_does_not_hide_a_certificate() {
    let bob = identify_at(certified(), vec![]).await.unwrap();
    assert_eq!((bob.user(), bob.method), (Some("bob"), CredentialKind::Certificate));
    let rejected = identify_at(certified(), vec![Box::new(Knows(Some(("alice", "other"))))])
        .await
        .unwrap_err();
    assert!(
        matches!(rejected, LoginRejection::Wrong),
        "a wrong password counts where there are passwords"
    );
    let rejected =
        identify_at(ClientPeer::plain(([127, 0, 0, 1], 1).into()), vec![]).await.unwrap_err();
    assert!(matches!(rejected, LoginRejection::Wrong), "a password alone proves nothing");
}
