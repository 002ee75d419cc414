//! The registry's part of a login, with a provider that accepts every user.

mod fake;
mod github;
mod oidc;

use std::time::Duration;

use http::header::COOKIE;
use parking_lot::Mutex;
use zot_contract::{BoxError, MemoryRegistry};
use zot_macros::boxed;

use super::{error::LoginProviderFailure, provider::ProviderUser, *};
use crate::sessions::{IdToken, MemoryStore, SessionLookup, SessionStore, StoreError, StoreKey};

const OWN: &str = "https://registry.example.org";

/// A provider that accepts every user whose proof key fits the challenge, and records the requests.
#[derive(Debug, Default)]
struct Trusting {
    asked: Mutex<Vec<(String, String)>>,
    away: bool,
}

#[boxed]
impl LoginProvider for Arc<Trusting> {
    async fn authorize(
        &self,
        asking: AuthorizationParameters,
    ) -> Result<Url, LoginProviderFailure> {
        if self.away {
            return Err(LoginProviderFailure::unavailable("connection refused"));
        }
        self.asked
            .lock()
            .push((asking.nonce.secret().clone(), asking.challenge.as_str().to_owned()));
        let mut url = Url::parse("https://idp.example.org/authorize").unwrap();
        url.query_pairs_mut()
            .append_pair("state", &asking.state)
            .append_pair("redirect_uri", &asking.redirect);
        Ok(url)
    }

    async fn user(
        &self,
        answer: CodeExchangeParameters,
    ) -> Result<ProviderUser, LoginProviderFailure> {
        let challenge = PkceCodeChallenge::from_code_verifier_sha256(&answer.verifier);
        let asked = (answer.nonce.secret().clone(), challenge.as_str().to_owned());
        assert!(
            self.asked.lock().contains(&asked),
            "the nonce and the proof key are those of one login"
        );
        let groups = answer.code.secret().split(',').skip(1).map(str::to_owned).collect();
        let name = answer.code.secret().split(',').next().unwrap().to_owned();
        Ok(ProviderUser { id_token: Some(IdToken(format!("token-of-{name}"))), name, groups })
    }

    async fn log_out(&self, back: &Url, id_token: Option<&IdToken>) -> Option<Url> {
        let IdToken(token) = id_token?;
        Some(Url::parse(&format!("https://idp.example.org/end?back={back}&of={token}")).unwrap())
    }

    fn issuer(&self) -> Option<&str> {
        Some("https://idp.example.org")
    }
}

/// The stores that two gateways share.
struct Shared {
    logins: Arc<dyn SessionStore>,
    sessions: Arc<BrowserSessions>,
    party: Arc<Trusting>,
}

impl Shared {
    fn new() -> Self {
        let sessions = Arc::new(BrowserSessions::new(Arc::new(MemoryStore::new(100)), None, true));
        Self { logins: Arc::new(MemoryStore::new(100)), sessions, party: Arc::default() }
    }

    fn gateway(&self) -> ProviderLogins {
        self.gateway_at(OWN)
    }

    /// A gateway that browsers reach at this URL.
    fn gateway_at(&self, own: &str) -> ProviderLogins {
        let url = Url::parse(own).unwrap();
        let party = || Box::new(Arc::clone(&self.party)) as Box<dyn LoginProvider>;
        ProviderLogins {
            providers: [("oidc".to_owned(), party()), ("gitlab".to_owned(), party())].into(),
            pending: PendingLogins::new(Arc::clone(&self.logins), true, &url),
            sessions: Arc::clone(&self.sessions),
            destinations: LoginDestinations::new(url, []),
            own: own.to_owned(),
            accounts: None,
        }
    }
}

/// The query with which the browser comes back from the provider, and its cookies.
fn browser(outcome: &BrowserResponse) -> (String, HeaderMap) {
    let url = Url::parse(outcome.location.as_ref().unwrap()).unwrap();
    let state = url.query_pairs().find(|(name, _)| name == "state").unwrap().1.into_owned();
    (state, sending(&outcome.cookies))
}

fn sending(cookies: &[HeaderValue]) -> HeaderMap {
    let pairs: Vec<_> =
        cookies.iter().map(|cookie| cookie.to_str().unwrap().split(';').next().unwrap()).collect();
    [(COOKIE, HeaderValue::from_str(&pairs.join("; ")).unwrap())].into_iter().collect()
}

async fn begin(logins: &ProviderLogins) -> (String, HeaderMap) {
    browser(&logins.begin(Some("provider=oidc&callback_ui=%2Fhome")).await.unwrap())
}

#[tokio::test]
async fn a_login_begun_on_one_gateway_ends_on_another_with_a_session() {
    let shared = Shared::new();
    let outcome = shared.gateway().begin(Some("provider=oidc&callback_ui=%2Fhome")).await.unwrap();
    let location = outcome.location.as_ref().unwrap();
    assert!(
        location.contains(
            "redirect_uri=https%3A%2F%2Fregistry.example.org%2Fzot%2Fauth%2Fcallback%2Foidc"
        ),
        "{location}"
    );
    let cookie = outcome.cookies[0].to_str().unwrap();
    assert!(
        cookie.ends_with("; Path=/zot/auth/callback; Max-Age=600; HttpOnly; SameSite=Lax; Secure"),
        "{cookie}"
    );

    let (state, headers) = browser(&outcome);
    let (session, outcome) = shared
        .gateway()
        .end("oidc", Some(&format!("state={state}&code=alice,a,b")), &headers)
        .await
        .unwrap();
    assert_eq!(
        (session.user.as_str(), &session.groups[..]),
        ("alice", &["a".to_owned(), "b".to_owned()][..])
    );
    assert_eq!(outcome.location.as_deref(), Some("/home"));
    assert_eq!(
        shared.sessions.find(&sending(&outcome.cookies)).await.unwrap(),
        SessionLookup::Session(session)
    );
}

#[tokio::test]
async fn a_browser_sends_the_cookie_also_to_a_callback_below_another_path() {
    let logins = Shared::new().gateway_at("https://example.org/registry");
    let outcome = logins.begin(Some("provider=oidc")).await.unwrap();
    let location = outcome.location.as_ref().unwrap();
    assert!(
        location.contains(
            "redirect_uri=https%3A%2F%2Fexample.org%2Fregistry%2Fzot%2Fauth%2Fcallback%2Foidc"
        ),
        "{location}"
    );
    let (state, headers) = browser(&outcome);
    let (_, ended) =
        logins.end("oidc", Some(&format!("state={state}&code=alice")), &headers).await.unwrap();
    for cookie in [&outcome.cookies[0], ended.cookies.last().unwrap()] {
        let cookie = cookie.to_str().unwrap();
        assert!(cookie.starts_with("login-") && cookie.contains("; Path=/; "), "{cookie}");
    }
}

#[tokio::test]
async fn without_a_destination_there_is_none_and_a_forbidden_one_is_the_start() {
    let shared = Shared::new();
    for (query, location) in [
        ("", None),
        ("&callback_ui=", None),
        ("&callback_ui=//evil.example", Some("/")),
        ("&callback_ui=/%5cevil", Some("/")),
    ] {
        let logins = shared.gateway();
        let (state, headers) =
            browser(&logins.begin(Some(&format!("provider=OIDC{query}"))).await.unwrap());
        let (_, outcome) =
            logins.end("oidc", Some(&format!("state={state}&code=alice")), &headers).await.unwrap();
        assert_eq!(outcome.location.as_deref(), location, "{query}");
    }
}

#[tokio::test]
async fn a_login_is_good_once() {
    let shared = Shared::new();
    let logins = shared.gateway();
    let (state, headers) = begin(&logins).await;
    let query = format!("state={state}&code=alice");
    let ends = (0..6).map(|_| logins.end("oidc", Some(&query), &headers));
    let ended = futures::future::join_all(ends).await;
    assert_eq!(ended.iter().filter(|ended| ended.is_ok()).count(), 1);
    assert!(
        ended
            .iter()
            .filter_map(|ended| ended.as_ref().err())
            .all(|error| matches!(error, LoginError::Unknown))
    );
}

#[tokio::test]
async fn a_login_of_another_browser_is_not_known_and_goes_on_in_its_own() {
    let shared = Shared::new();
    let logins = shared.gateway();
    let (state, own) = begin(&logins).await;
    let (_, other) = begin(&logins).await;
    let name = own[COOKIE].to_str().unwrap().split('=').next().unwrap();
    let guessed = format!("{name}={}", "a".repeat(43));
    let guessed: HeaderMap =
        [(COOKIE, HeaderValue::from_str(&guessed).unwrap())].into_iter().collect();
    let query = format!("state={state}&code=attacker");
    for headers in [&HeaderMap::new(), &other, &guessed] {
        assert!(
            matches!(logins.end("oidc", Some(&query), headers).await, Err(LoginError::Unknown)),
            "{headers:?}"
        );
    }
    assert!(
        matches!(logins.end("gitlab", Some(&query), &own).await, Err(LoginError::Unknown)),
        "it was begun elsewhere"
    );
    assert!(logins.end("oidc", Some(&query), &own).await.is_ok());
}

#[tokio::test]
async fn what_does_not_belong_together_is_refused() {
    let shared = Shared::new();
    let logins = shared.gateway();
    let (state, headers) = begin(&logins).await;
    for query in [
        None,
        Some("code=alice".to_owned()),
        Some("state=&code=alice".to_owned()),
        Some(format!("state={}&code=alice", "A".repeat(43))),
        Some(format!("state={state}&state={state}&code=alice")),
    ] {
        assert!(
            matches!(
                logins.end("oidc", query.as_deref(), &headers).await,
                Err(LoginError::Unknown)
            ),
            "{query:?}"
        );
    }
    let elsewhere = format!("state={state}&code=alice&iss=https://other.example.org");
    assert!(matches!(
        logins.end("oidc", Some(&elsewhere), &headers).await,
        Err(LoginError::Untrusted { .. })
    ));

    let (state, headers) = begin(&logins).await;
    let denied = logins
        .end(
            "oidc",
            Some(&format!("state={state}&error=access_denied&error_description=no")),
            &headers,
        )
        .await;
    assert!(
        matches!(&denied, Err(LoginError::Denied { reason, .. }) if reason == "access_denied: no"),
        "{denied:?}"
    );
    assert!(matches!(
        logins.begin(Some("provider=nobody")).await,
        Err(LoginError::ProviderUnknown)
    ));
    assert!(matches!(logins.begin(None).await, Err(LoginError::ProviderUnknown)));
}

#[tokio::test]
async fn groups_are_those_of_the_last_login() {
    let shared = Shared::new();
    let accounts = Arc::new(UserRecordStore::new(Arc::new(MemoryRegistry::default())));
    let logins = shared.gateway().noting(Arc::clone(&accounts));
    for groups in [&["a", "b"][..], &["a"], &[]] {
        let (state, headers) = begin(&logins).await;
        let code = ["alice"].iter().chain(groups).copied().collect::<Vec<_>>().join(",");
        let (session, outcome) = logins
            .end("oidc", Some(&format!("state={state}&code={code}")), &headers)
            .await
            .unwrap();
        assert_eq!(session.groups, groups);
        let noted = accounts
            .find(&"alice".parse().unwrap())
            .await
            .unwrap()
            .map(|record| record.groups.clone());
        assert_eq!(noted.unwrap_or_default(), groups, "API keys go by them");
        assert_eq!(
            shared.sessions.find(&sending(&outcome.cookies)).await.unwrap(),
            SessionLookup::Session(session)
        );
    }
}

/// A store that cannot be reached.
#[derive(Debug)]
struct Away;

#[boxed]
impl SessionStore for Away {
    async fn create(&self, _: &StoreKey, _: &[u8], _: Duration) -> Result<(), StoreError> {
        Err(StoreError::new("keep a login", BoxError::from("connection refused")))
    }

    async fn find(&self, _: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Err(StoreError::new("find a login", BoxError::from("connection refused")))
    }

    async fn remove(&self, _: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Err(StoreError::new("remove a login", BoxError::from("connection refused")))
    }
}

#[tokio::test]
async fn what_is_away_is_no_wrong_login() {
    let shared =
        Shared { party: Arc::new(Trusting { away: true, ..Trusting::default() }), ..Shared::new() };
    assert!(matches!(
        shared.gateway().begin(Some("provider=oidc")).await,
        Err(LoginError::ProviderUnavailable { .. })
    ));
    let shared = Shared::new();
    let (state, headers) = begin(&shared.gateway()).await;
    let without = Shared { logins: Arc::new(Away), ..shared };
    assert!(matches!(
        without.gateway().begin(Some("provider=oidc")).await,
        Err(LoginError::StoreUnavailable(_))
    ));
    let ended =
        without.gateway().end("oidc", Some(&format!("state={state}&code=alice")), &headers).await;
    assert!(matches!(ended, Err(LoginError::StoreUnavailable(_))));
}

#[tokio::test]
async fn logout_redirects_to_the_provider_and_foreign_origins_are_detected() {
    let logins = Shared::new().gateway();
    let (state, headers) = begin(&logins).await;
    let (session, _) =
        logins.end("oidc", Some(&format!("state={state}&code=alice")), &headers).await.unwrap();
    let place = logins.log_out(&session).await.unwrap();
    assert_eq!(
        place,
        "https://idp.example.org/end?back=https://registry.example.org/login&of=token-of-alice"
    );
    assert_eq!(
        logins.log_out(&Session::new("alice", Vec::new(), LoginMethod::Htpasswd, None)).await,
        None
    );
    assert!(
        logins.is_own("https://registry.example.org")
            && logins.is_own("https://registry.example.org:443")
    );
    for other in
        ["https://registry.example.org.evil.example", "http://registry.example.org", "null", ""]
    {
        assert!(!logins.is_own(other), "{other}");
    }
}
