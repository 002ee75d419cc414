//! The cost of logins: a manifest for anonymous clients, and for a user with each way to log in.
//! Also many sessions in Redis.

use std::{
    fs,
    path::Path,
    sync::{Arc, PoisonError, RwLock},
};

use anyhow::Context as _;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use zot_services::{Redis, token_service::TokenService};

use crate::{
    comparison::{Bench, Case, CaseGroup},
    content::{BenchImage, BlobFamily},
    plan::KIB,
    session::Session,
};

const REPOSITORY: &str = "bench/guests";
const CLIENTS: usize = 4;
/// The password of `alice`, and her line in the password file, with bcrypt's usual cost.
pub(super) const PASSWORD: &str = "pw-alice";
pub(super) const USERS: &str =
    "alice:$2y$05$eS1aorlxRnr0Eudh5V5bBORSe8v3HJEDxIIRmi7lLzOUiXYm4rO7i\n";
/// The header that identifies the registry's own pages.
const PAGES: &str = "X-ZOT-API-CLIENT: zot-ui\r\n";
/// Sessions are read in steps of this size, so that consecutive reads hit sessions that were not
/// created one after another. No number of sessions is a multiple of it.
pub(super) const STRIDE: usize = 7919;

/// The services of a server that accepts all kinds of logins. They end with it.
pub(crate) struct LoginServices {
    redis: Redis,
    tokens: TokenService,
}

impl LoginServices {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { redis: runtime.block_on(Redis::start()), tokens: TokenService::start() })
    }

    /// Returns the settings of the server. Its password file is in `directory`.
    pub(crate) fn settings(&self, directory: &Path) -> anyhow::Result<Value> {
        let users = directory.join("htpasswd");
        fs::write(&users, USERS).with_context(|| format!("write {}", users.display()))?;
        // Anonymous clients have the same rights, so the difference shows the cost of the login.
        let all = ["read", "create", "update"];
        let policy = json!({ "anonymousPolicy": all, "defaultPolicy": all });
        let auth = json!({
            "htpasswd": { "path": users },
            "apikey": true,
            "bearer": self.tokens.section(),
            "sessionDriver": { "name": "redis", "url": self.redis.url() },
        });
        let access = json!({ "repositories": { "**": policy } });
        Ok(json!({ "http": { "auth": auth, "accessControl": access } }))
    }

    /// Returns a token for pulls.
    pub(crate) fn token(&self) -> String {
        self.tokens.issue(REPOSITORY, &["pull"])
    }
}

/// Data from the server of a round.
#[derive(Default)]
struct KnownLogins {
    key: String,
    cookies: Vec<String>,
}

/// Uses one server of this registry, because others have other ways to log in. The last case reads
/// the sessions that the counted case creates.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    if let Err(reason) = Redis::available() {
        return bench.report.skip(&reason);
    }
    let known = Arc::new(RwLock::<KnownLogins>::default());
    let (few, many) = (bench.plan.page, bench.plan.sessions);
    let with_key = Arc::clone(&known);
    let with_session = |count| {
        let known = Arc::clone(&known);
        get(format!("session of {count}"), move |_, number| {
            let known = known.read().unwrap_or_else(PoisonError::into_inner);
            let index = number as usize * STRIDE % known.cookies.len().max(1);
            let cookie = known.cookies.get(index).context("no session was begun")?;
            Ok(format!("{PAGES}Cookie: {cookie}\r\n"))
        })
    };
    let begun = Arc::clone(&known);
    let logins = Case::new(format!("log in {many} times"), CLIENTS, move |session, _| {
        let cookie = log_in(session)?;
        begun.write().unwrap_or_else(PoisonError::into_inner).cookies.push(cookie);
        Ok(0)
    });
    let cases = vec![
        get("nobody", |_, _| Ok(String::new())),
        get("password", |_, _| Ok(basic(PASSWORD))),
        get("API key", move |_, _| {
            Ok(basic(&with_key.read().unwrap_or_else(PoisonError::into_inner).key))
        }),
        get("token", |session, _| {
            let token = session.token.as_deref().context("a token")?;
            Ok(format!("Authorization: Bearer {token}\r\n"))
        }),
        with_session(few),
        logins.times(many).in_parts(),
        with_session(many + few),
    ];
    let prepared = Arc::clone(&known);
    let prepare = Box::new(move |session: &mut Session| {
        let image = BenchImage::new(vec![BlobFamily::new(KIB).unique()], "guests");
        session.put_image(REPOSITORY, "v1", &image)?;
        let made: Value = serde_json::from_slice(&session.make_key(&basic(PASSWORD))?)?;
        let key = made["apiKey"].as_str().context("the answer has no key")?.to_owned();
        let cookies = (0..few).map(|_| log_in(session)).collect::<anyhow::Result<_>>()?;
        *prepared.write().unwrap_or_else(PoisonError::into_inner) = KnownLogins { key, cookies };
        Ok(())
    });
    let mut sides = bench.sides.clone();
    sides.retain(|side| side.is_us);
    sides.iter_mut().for_each(|side| side.has_logins = true);
    bench.compare(&sides, vec![CaseGroup { prepare, cases }])
}

/// Creates a case whose requests have the headers that `shown` returns, which are new each time.
fn get(
    how: impl AsRef<str>,
    shown: impl Fn(&Session, u64) -> anyhow::Result<String> + Send + Sync + 'static,
) -> Case {
    let target = format!("/v2/{REPOSITORY}/manifests/v1");
    Case::new(format!("GET manifest, {}", how.as_ref()), CLIENTS, move |session, number| {
        let headers = shown(session, number)?;
        session.get_as(&target, &headers).map(|response| response.bytes)
    })
}

/// Starts a session of the registry's pages. Returns its cookie.
fn log_in(session: &mut Session) -> anyhow::Result<String> {
    let response = session.get_as("/v2/", &format!("{PAGES}{}", basic(PASSWORD)))?;
    let cookie = response.header("set-cookie").context("no session was begun")?;
    Ok(cookie.split(';').next().unwrap_or_default().to_owned())
}

fn basic(password: &str) -> String {
    format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("alice:{password}")))
}
