//! API keys and sessions while the htpasswd file changes, over a registry in memory.

use http::{HeaderMap, HeaderValue, header::COOKIE};
use tokio::time::sleep;
use zot_config::Secret;
use zot_contract::MemoryRegistry;

use super::*;
use crate::{
    api_keys::{ApiKeyRequest, ApiKeys},
    identity::{CredentialVerdict, PasswordFingerprint, PasswordSource as _},
    sessions::{BrowserSessions, LoginMethod, MemoryStore, Session, SessionLookup},
};

/// The lines of a file: names and password hashes.
type File = &'static [(&'static str, &'static str)];

const FIRST: File = &[("anna", "a"), ("carl", "1")];
const WITHOUT: File = &[("anna", "a")];
const SECOND: File = &[("anna", "a"), ("carl", "2")];
const EMPTY: File = &[];

/// The stores, which outlive a gateway.
struct Stores {
    registry: Arc<MemoryRegistry>,
    sessions: Arc<MemoryStore>,
}

struct Gateway {
    roster: Arc<HtpasswdRoster>,
    keys: ApiKeys,
    sessions: BrowserSessions,
    tasks: BackgroundTasks,
}

/// An API key and a session of carl.
struct Credentials(Secret, HeaderMap);

/// Lets background tasks run until they are idle, which a paused clock waits for.
async fn settle() {
    sleep(Duration::from_secs(3)).await;
}

impl Stores {
    fn new() -> Self {
        Self { registry: Arc::default(), sessions: Arc::new(MemoryStore::new(100)) }
    }

    /// A gateway that does not track removals, like those of earlier releases.
    fn earlier_gateway(&self) -> Gateway {
        let records = Arc::new(UserRecordStore::new(self.registry.clone()));
        let tasks = BackgroundTasks::new();
        let keys = ApiKeys::new(Arc::clone(&records), &tasks);
        let sessions =
            BrowserSessions::new(self.sessions.clone(), None, false).revocable_in(records);
        Gateway { roster: Arc::default(), keys, sessions, tasks }
    }

    async fn gateway(&self, file: File, is_only_source: bool) -> Gateway {
        let (roster, tasks) = (Arc::<HtpasswdRoster>::default(), BackgroundTasks::new());
        let records = Arc::new(UserRecordStore::new(self.registry.clone()));
        let accounts =
            HtpasswdAccounts::start(roster.clone(), records.clone(), is_only_source, &tasks);
        let keys = ApiKeys::new(records.clone(), &tasks).with_htpasswd(accounts.clone());
        let sessions = BrowserSessions::new(self.sessions.clone(), None, false)
            .revocable_in(records)
            .with_htpasswd(Some(accounts));
        let gateway = Gateway { roster, keys, sessions, tasks };
        gateway.load(file).await;
        gateway
    }
}

impl Gateway {
    /// Reads a file, without time to save anything.
    fn read(&self, file: File) {
        let users = file.iter().map(|(user, hash)| ((*user).into(), PasswordFingerprint::of(hash)));
        self.roster.update(users.collect());
    }

    async fn load(&self, file: File) {
        self.read(file);
        settle().await;
    }

    async fn stop(self) {
        assert!(self.tasks.shutdown(Duration::from_secs(10)).await.is_empty());
    }

    async fn log_in(&self, method: LoginMethod) -> Credentials {
        let carl = "carl".parse().unwrap();
        let (_, key) = self.keys.make(&carl, ApiKeyRequest::default(), "").await.unwrap();
        let session = Session::new("carl", Vec::new(), method, None);
        let cookies = self.sessions.begin(&HeaderMap::new(), &session).await.unwrap();
        let cookie = cookies[0].to_str().unwrap().split(';').next().unwrap();
        Credentials(key, [(COOKIE, HeaderValue::from_str(cookie).unwrap())].into_iter().collect())
    }

    /// Whether the key is accepted, and whether the session is.
    async fn accepts(&self, Credentials(key, cookies): &Credentials) -> (bool, bool) {
        (
            matches!(self.keys.check("carl", key).await, CredentialVerdict::Proved(_)),
            matches!(self.sessions.find(cookies).await.unwrap(), SessionLookup::Session(_)),
        )
    }
}

/// Versions of the file after [`FIRST`], and whether carl's credentials work after the last one.
const HISTORIES: [(&[File], bool); 9] = [
    (&[SECOND], true),
    (&[WITHOUT], false),
    (&[WITHOUT, SECOND], false),
    (&[WITHOUT, EMPTY, SECOND], false),
    (&[WITHOUT, FIRST, SECOND], true),
    (&[SECOND, WITHOUT, SECOND], true),
    (&[EMPTY], false),
    (&[EMPTY, FIRST], true),
    (&[EMPTY, SECOND], true),
];

#[tokio::test(start_paused = true)]
async fn only_a_reused_name_revokes_credentials() {
    for (files, is_valid) in HISTORIES {
        for restarts in [false, true] {
            let stores = Stores::new();
            let mut gateway = stores.gateway(FIRST, true).await;
            let old = gateway.log_in(LoginMethod::Htpasswd).await;
            for file in files {
                if restarts {
                    gateway.stop().await;
                    gateway = stores.gateway(file, true).await;
                } else {
                    gateway.load(file).await;
                }
            }
            let accepted = gateway.accepts(&old).await;
            assert_eq!(accepted, (is_valid, is_valid), "{files:?}, restarts: {restarts}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn requests_do_not_wait_for_the_removal_to_be_saved() {
    let stores = Stores::new();
    let gateway = stores.gateway(FIRST, true).await;
    let old = gateway.log_in(LoginMethod::Htpasswd).await;
    gateway.read(WITHOUT);
    gateway.read(SECOND);
    assert_eq!(gateway.accepts(&old).await, (false, false));
    let new = gateway.log_in(LoginMethod::Htpasswd).await;
    settle().await;
    assert_eq!(gateway.accepts(&old).await, (false, false));
    assert_eq!(gateway.accepts(&new).await, (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_gets_the_file_late_neither_undoes_a_removal_nor_revokes_new_keys() {
    let stores = Stores::new();
    let (early, late) = (stores.gateway(FIRST, true).await, stores.gateway(FIRST, true).await);
    early.log_in(LoginMethod::Htpasswd).await;
    early.load(WITHOUT).await;
    let old = late.log_in(LoginMethod::Htpasswd).await;
    early.load(SECOND).await;
    let new = early.log_in(LoginMethod::Htpasswd).await;
    late.load(WITHOUT).await;
    late.load(SECOND).await;
    for gateway in [early, late] {
        assert_eq!(gateway.accepts(&old).await, (false, false));
        assert_eq!(gateway.accepts(&new).await, (true, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_stays_empty_removes_its_users() {
    for (file, is_valid) in [(FIRST, true), (SECOND, false)] {
        let stores = Stores::new();
        let gateway = stores.gateway(FIRST, true).await;
        let old = gateway.log_in(LoginMethod::Htpasswd).await;
        gateway.load(EMPTY).await;
        sleep(EMPTY_FILE_GRACE).await;
        gateway.stop().await;
        assert_eq!(stores.gateway(file, true).await.accepts(&old).await, (is_valid, is_valid));
    }
}

#[tokio::test(start_paused = true)]
async fn credentials_of_earlier_releases_follow_the_same_rules() {
    let histories: [(&[File], bool); 5] = [
        (&[FIRST, SECOND], true),
        (&[EMPTY, FIRST], true),
        (&[FIRST, WITHOUT, FIRST], true),
        (&[FIRST, WITHOUT, SECOND], false),
        (&[WITHOUT, SECOND], false),
    ];
    for (files, is_valid) in histories {
        let stores = Stores::new();
        let old = stores.earlier_gateway().log_in(LoginMethod::Htpasswd).await;
        let gateway = stores.gateway(files[0], true).await;
        sleep(EMPTY_FILE_GRACE).await;
        for file in &files[1..] {
            gateway.load(file).await;
        }
        assert_eq!(gateway.accepts(&old).await, (is_valid, is_valid), "{files:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn users_of_a_directory_keep_their_credentials_beside_a_file() {
    let stores = Stores::new();
    let gateway = stores.gateway(WITHOUT, false).await;
    let of_directory = gateway.log_in(LoginMethod::Ldap).await;
    for file in [WITHOUT, FIRST, WITHOUT] {
        gateway.load(file).await;
        assert_eq!(gateway.accepts(&of_directory).await, (true, true), "{file:?}");
    }
    gateway.log_in(LoginMethod::Ldap).await;
    gateway.load(SECOND).await;
    assert_eq!(gateway.accepts(&of_directory).await, (true, true));
}

#[tokio::test(start_paused = true)]
async fn a_reused_name_revokes_credentials_beside_a_directory_too() {
    let stores = Stores::new();
    let gateway = stores.gateway(FIRST, false).await;
    let old = gateway.log_in(LoginMethod::Htpasswd).await;
    gateway.load(WITHOUT).await;
    gateway.load(SECOND).await;
    assert_eq!(gateway.accepts(&old).await, (false, false));
}
