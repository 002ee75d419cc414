//! Browser logins with a real OpenID provider in both shapes. In a cluster, a login starts on one
//! gateway and ends on another.

mod behind_proxy;
mod chromium;
mod devtools;
mod redis_lost;

use serde_json::{Value, json};
use zot_services::{OpenIdProvider, Redis, oidc::CLIENT_SECRET};
use zot_tests::{
    Client, Cluster, Sandbox,
    browser::{Browser, LOGIN, LOGOUT, REGISTRY, auth, callback},
};

/// Returns rules that allow members of `devs` to read the team's repositories.
fn rules() -> Value {
    json!({"repositories": {"team/**": {"policies": [{"groups": ["devs"], "actions": ["read"]}]}, "**": {"defaultPolicy": ["read"]}}})
}

/// Two clients for a registry. In a cluster, they use different gateways.
struct Registry {
    _provider: OpenIdProvider,
    one: Client,
    other: Client,
    sandbox: Option<Sandbox>,
    _cluster: Option<Cluster>,
    redis: Option<Redis>,
}

impl Registry {
    fn provider() -> OpenIdProvider {
        OpenIdProvider::prepare(&callback())
    }

    async fn all_in_one() -> Self {
        let mut provider = Self::provider();
        provider.spawn().await;
        let sandbox = Sandbox::builder()
            .set("/http/externalUrl", REGISTRY)
            .set("/http/auth", auth(&provider.issuer()));
        let shop = json!({"name": "shop", "members": [{"group": "devs", "role": "owner"}]});
        let sandbox = sandbox.set("/projects", json!({"enable": true, "static": [shop]}));
        let sandbox = sandbox.set("/http/accessControl", rules()).start().await;
        Self {
            _provider: provider,
            one: sandbox.client(),
            other: sandbox.client(),
            sandbox: Some(sandbox),
            _cluster: None,
            redis: None,
        }
    }

    async fn cluster() -> Self {
        let mut provider = Self::provider();
        let (redis, ()) = tokio::join!(Redis::start(), provider.spawn());
        let cluster = Cluster::builder()
            .set("/http/externalUrl", REGISTRY)
            .set("/http/auth", auth(&provider.issuer()));
        let cluster = cluster
            .set("/cluster/redis", json!({"url": redis.url()}))
            .set("/http/accessControl", rules())
            .start()
            .await;
        let [one, other] = [0, 1].map(|gateway| cluster.gateways()[gateway].client());
        Self {
            _provider: provider,
            one,
            other,
            sandbox: None,
            _cluster: Some(cluster),
            redis: Some(redis),
        }
    }
}

/// Creates a test for each shape from one function.
macro_rules! in_each_shape {
    ($name:ident, $test:expr) => {
        mod $name {
            use super::*;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "needs oidc-provider"]
            async fn all_in_one() {
                let test: fn(Registry) -> _ = $test;
                test(Registry::all_in_one().await).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "needs oidc-provider and Redis"]
            async fn cluster() {
                let test: fn(Registry) -> _ = $test;
                test(Registry::cluster().await).await;
            }
        }
    };
}

in_each_shape!(a_login_begins_on_one_gateway_and_ends_on_another, |registry| async move {
    // Moves the whole value, because all its parts must live as long as the test.
    let registry = registry;
    let mut browser = Browser::default();
    browser.log_in([&registry.one, &registry.other], "alice:devs").await;
    assert_eq!(browser.cookie("user"), Some("alice@example.org"));
    let before = browser.cookie("session").unwrap().to_owned();
    for gateway in [&registry.one, &registry.other] {
        browser.send_request(gateway, "GET", "/v2/", true).await.expect(200);
        browser
            .clone()
            .send_request(gateway, "GET", "/v2/", false)
            .await
            .expect_error(401, "UNAUTHORIZED");
        Browser::default()
            .send_request(gateway, "GET", "/v2/", true)
            .await
            .expect_error(401, "UNAUTHORIZED");
    }

    // A new login creates a new session and ends this one.
    let old = browser.clone();
    browser.forget_provider();
    browser.log_in([&registry.one, &registry.other], "alice").await;
    assert_ne!(browser.cookie("session").unwrap(), before);
    assert!(!old.clone().log_out(&registry.one).await, "the session before the login has ended");

    // If one gateway ends the session, it is invalid on all.
    let copy = browser.clone();
    assert!(browser.log_out(&registry.one).await);
    assert!(!copy.clone().log_out(&registry.other).await);
    assert_eq!((browser.cookie("session"), browser.cookie("user")), (None, None));
    copy.clone()
        .send_request(&registry.one, "GET", "/v2/", true)
        .await
        .expect_error(401, "UNAUTHORIZED");
});

in_each_shape!(logging_out_everywhere_ends_the_sessions_of_all_browsers, |registry| async move {
    // Moves the whole value, because all its parts must live as long as the test.
    let registry = registry;
    let gateways = [&registry.one, &registry.other];
    let [mut one, mut other, mut bob] = [(); 3].map(|()| Browser::default());
    for browser in [&mut one, &mut other] {
        browser.log_in(gateways, "alice").await;
    }
    bob.log_in(gateways, "bob").await;
    for gateway in gateways {
        other.send_request(gateway, "GET", "/v2/", true).await.expect(200);
    }
    let everywhere = format!("{LOGOUT}?everywhere=true");
    Browser::default()
        .send_request(&registry.one, "POST", &everywhere, true)
        .await
        .expect_error(401, "UNAUTHORIZED");
    let left = one.clone();
    let reply = one.send_request(&registry.one, "POST", &everywhere, true).await.expect(200).json();
    assert!(reply["endSessionUrl"].is_string(), "{reply}");
    assert_eq!((one.cookie("session"), one.cookie("user")), (None, None));

    // The gateway that got the request applies the change at once, the other one when it next reads
    // the record.
    for browser in [&left, &other] {
        browser
            .clone()
            .send_request(&registry.one, "GET", "/v2/", true)
            .await
            .expect_error(401, "UNAUTHORIZED");
    }
    let is_out = async || {
        other.clone().send_request(&registry.other, "GET", "/v2/", true).await.status == 401
    };
    zot_tests::wait::until("the other gateway knows", is_out).await;
    bob.send_request(&registry.other, "GET", "/v2/", true).await.expect(200);
    // After a new login, both gateways accept the session at once.
    other.forget_provider();
    other.log_in(gateways, "alice").await;
    for gateway in gateways {
        other.send_request(gateway, "GET", "/v2/", true).await.expect(200);
    }
});

in_each_shape!(a_group_that_is_gone_at_the_next_login_grants_nothing, |registry| async move {
    // Moves the whole value, because all its parts must live as long as the test.
    let registry = registry;
    // Members of `devs` may read the repository. Other users get an error.
    let mut browser = Browser::default();
    browser.log_in([&registry.one, &registry.other], "alice:devs,ops").await;
    browser
        .send_request(&registry.one, "GET", "/v2/team/app/tags/list", true)
        .await
        .expect_error(404, "NAME_UNKNOWN");
    if registry.sandbox.is_some() {
        // The group owns a project, and so soon after the login it does for a key too.
        let cookie = format!("session={}", browser.cookie("session").unwrap());
        let create = registry.one.post("/zot/auth/apikey").header("cookie", &cookie);
        let made = create.header("x-zot-api-client", "zot-ui").body("{}").await.expect(201).json();
        let robots = registry.one.get("/zot/api/v1/projects/shop/robots");
        robots.basic("alice@example.org", made["apiKey"].as_str().unwrap()).await.expect(200);
    }
    browser.forget_provider();
    browser.log_in([&registry.one, &registry.other], "alice:ops").await;
    browser
        .send_request(&registry.one, "GET", "/v2/team/app/tags/list", true)
        .await
        .expect_error(403, "DENIED");
    browser
        .send_request(&registry.other, "GET", "/v2/team/app/tags/list", true)
        .await
        .expect_error(403, "DENIED");
});

in_each_shape!(what_was_tampered_with_on_the_way_is_no_login, |registry| async move {
    // Moves the whole value, because all its parts must live as long as the test.
    let registry = registry;
    let replaced = |url: &str, name: &str, value: &str| {
        let (before, rest) = url.split_once(&format!("&{name}=")).unwrap();
        let after = rest.find('&').map_or("", |end| &rest[end..]);
        format!("{before}&{name}={value}{after}")
    };
    for (parameter, value) in
        [("nonce", "another"), ("code_challenge", "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM")]
    {
        let mut browser = Browser::default();
        let location = browser.begin(&registry.one).await;
        let callback =
            browser.log_in_at_provider(&replaced(&location, parameter, value), "alice").await;
        let reply =
            browser.send_request(&registry.other, "GET", &callback, false).await.expect(401);
        assert!(reply.text().contains("rejected the response"), "{parameter}: {}", reply.text());
        assert_eq!(browser.cookie("session"), None);
    }

    let mut browser = Browser::default();
    let location = browser.begin(&registry.one).await;
    let callback = browser.log_in_at_provider(&location, "alice").await;
    for (state, path) in [
        ("of another browser", callback.clone()),
        ("made up", replaced(&callback.replace("?state=", "?x=&state="), "state", &"A".repeat(43))),
    ] {
        let mut stranger = if state == "made up" { browser.clone() } else { Browser::default() };
        let reply = stranger.send_request(&registry.other, "GET", &path, false).await;
        assert_eq!((reply.status.as_u16(), stranger.cookie("session")), (401, None), "{state}");
    }
    browser.send_request(&registry.other, "GET", &callback, false).await.expect(302);
    let mut again = browser.clone();
    again.send_request(&registry.one, "GET", &callback, false).await.expect(401);
});

in_each_shape!(an_address_that_nobody_verified_is_no_name, |registry| async move {
    // Moves the whole value, because all its parts must live as long as the test.
    let registry = registry;
    let mut browser = Browser::default();
    let location = browser.begin(&registry.one).await;
    let callback = browser.log_in_at_provider(&location, "unverified").await;
    let reply = browser.send_request(&registry.other, "GET", &callback, false).await.expect(401);
    assert!(reply.text().contains("has not verified the email address"), "{}", reply.text());
    assert_eq!(reply.header("content-type"), "text/html; charset=utf-8");
});

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider"]
async fn a_provider_that_is_away_stops_logins_only_and_is_asked_again() {
    let mut provider = Registry::provider();
    let sandbox = Sandbox::builder()
        .set("/http/externalUrl", REGISTRY)
        .set("/http/auth", auth(&provider.issuer()))
        .start()
        .await;
    let client = sandbox.client();
    let mut browser = Browser::default();
    let reply = browser.send_request(&client, "GET", LOGIN, false).await.expect(503);
    assert!(
        reply.text().contains("is not responding") && !reply.header("retry-after").is_empty(),
        "{}",
        reply.text()
    );
    client.get("/readyz").await.expect(200);
    provider.spawn().await;
    let begun = zot_tests::wait::within(zot_tests::wait::PATIENCE, async || {
        client.get(LOGIN).await.status == 302
    })
    .await;
    assert!(begun, "the provider is asked again");
    let location = browser.begin(&client).await;
    let callback = browser.log_in_at_provider(&location, "alice").await;
    provider.kill();
    let reply = browser.send_request(&client, "GET", &callback, false).await;
    assert_eq!((reply.status.as_u16(), browser.cookie("session")), (503, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider"]
async fn sessions_survive_a_restart_of_the_one_process() {
    let mut registry = Registry::all_in_one().await;
    let mut browser = Browser::default();
    browser.log_in([&registry.one, &registry.other], "alice").await;
    let mut sandbox = registry.sandbox.take().unwrap();
    sandbox.restart().await;
    assert!(browser.log_out(&sandbox.client()).await);
    let secret = browser.cookie("session").map(str::to_owned);
    assert_eq!(secret, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider"]
async fn a_login_goes_on_over_a_changed_configuration_and_sessions_at_rest_are_sealed() {
    let mut provider = Registry::provider();
    provider.spawn().await;
    let keys = tempfile::Builder::new().suffix(".json").tempfile().unwrap();
    let write = |encrypt: &str| {
        let text = json!({"hashKey": "the same for all processes, 64 characters or so", "encryptKey": encrypt});
        std::fs::write(keys.path(), text.to_string()).unwrap();
    };
    write("0123456789abcdef");
    let with_keys = Sandbox::builder()
        .set("/http/externalUrl", REGISTRY)
        .set("/http/auth", auth(&provider.issuer()));
    let sandbox =
        with_keys.set("/http/auth/sessionKeysFile", keys.path().to_str().unwrap()).start().await;
    let (client, mut browser) = (sandbox.client(), Browser::default());
    let location = browser.begin(&client).await;
    let callback = browser.log_in_at_provider(&location, "alice").await;

    let reload = async |delay: u64| {
        let mut config: Value =
            serde_json::from_str(&std::fs::read_to_string(sandbox.config_file()).unwrap()).unwrap();
        config["http"]["auth"]["failDelay"] = json!(delay);
        // The gateway reads the keys and applies the settings after the file was loaded.
        let applied = || sandbox.logs().text().matches("applied the new authentication").count();
        let seen = applied();
        std::fs::write(sandbox.config_file(), config.to_string()).unwrap();
        sandbox.signal(zot_tests::sandbox::Signal::HUP);
        zot_tests::wait::until("the file was taken up", async || applied() > seen).await;
    };
    reload(1).await;
    browser.send_request(&client, "GET", &callback, false).await.expect(302);
    browser.send_request(&client, "GET", "/v2/", true).await.expect(200);

    // The stored session is unreadable without the key, and invalid with another key.
    let kept: Vec<_> = std::fs::read_dir(sandbox.root().join("_zot/sessions"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    let [session] = &kept[..] else { panic!("{kept:?}") };
    assert!(!std::fs::read(session).unwrap().windows(5).any(|bytes| bytes == b"alice"));
    write("fedcba9876543210fedcba9876543210");
    reload(2).await;
    let is_out =
        async || browser.clone().send_request(&client, "GET", "/v2/", true).await.status == 401;
    zot_tests::wait::until("the session does not open any more", is_out).await;
    browser.forget_provider();
    let location = browser.begin(&client).await;
    let callback = browser.log_in_at_provider(&location, "alice").await;
    browser.send_request(&client, "GET", &callback, false).await.expect(302);
    browser.send_request(&client, "GET", "/v2/", true).await.expect(200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider and Redis"]
async fn a_redis_that_forgot_everything_makes_browsers_log_in_again() {
    let mut registry = Registry::cluster().await;
    let mut browser = Browser::default();
    browser.log_in([&registry.one, &registry.other], "alice").await;
    let redis = registry.redis.as_mut().unwrap();
    redis.kill();
    assert_eq!(
        browser.clone().send_request(&registry.one, "GET", "/v2/", true).await.status,
        503,
        "whether there is a session cannot be told"
    );
    registry.one.get("/livez").await.expect(200);
    redis.restart().await;
    let answers = async || {
        browser.clone().send_request(&registry.one, "GET", "/v2/", true).await.status != 503
    };
    assert!(
        zot_tests::wait::within(zot_tests::wait::PATIENCE, answers).await,
        "Redis is asked again"
    );
    assert!(!browser.log_out(&registry.one).await, "the session is gone");
    browser.log_in([&registry.one, &registry.other], "alice").await;
    assert!(browser.log_out(&registry.other).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs oidc-provider"]
async fn no_log_holds_what_a_login_is_made_of() {
    let mut provider = Registry::provider();
    provider.spawn().await;
    let sandbox = Sandbox::builder()
        .set("/http/externalUrl", REGISTRY)
        .set("/http/auth", auth(&provider.issuer()))
        .set("/log/level", "debug");
    let mut sandbox = sandbox.start().await;
    let (client, mut browser) = (sandbox.client(), Browser::default());
    let location = browser.begin(&client).await;
    let callback = browser.log_in_at_provider(&location, "alice").await;
    browser.send_request(&client, "GET", &callback, false).await.expect(302);
    let session = browser.cookie("session").unwrap().to_owned();
    browser.send_request(&client, "GET", "/v2/", true).await;
    browser.log_out(&client).await;
    let parameters = callback
        .split(['?', '&'])
        .skip(1)
        .filter(|pair| !pair.starts_with("iss="))
        .map(|pair| pair.split_once('=').unwrap().1);
    // Lines are written in the background, so the log is complete only at the end.
    assert!(sandbox.terminate().await.success());
    let logs = sandbox.logs();
    for secret in parameters.chain([session.as_str(), CLIENT_SECRET]) {
        assert!(!logs.text().contains(secret), "{secret} is in the log");
    }
    // zot's tests look for this line and for these fields.
    let extracted = logs.with_message("extracted identity");
    let [line] = &extracted[..] else { panic!("{extracted:?}") };
    assert_eq!(
        [&line["provider"], &line["claim"], &line["identity"], &line["fellBackToDefaultClaim"]],
        [&json!("oidc"), &json!("email"), &json!("alice@example.org"), &json!(false)]
    );
}
