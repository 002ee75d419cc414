//! A login in a real browser, from the registry's page to the provider's and back.

use std::time::Duration;

use serde_json::{Value, json};
use zot_services::Redis;
use zot_tests::{Cluster, Sandbox, needs, wait};

use super::{OpenIdProvider, auth, devtools::Page, rules};

const TAGS: &str = "/v2/team/app/tags/list";
/// Fills in and submits the form of a complete page of the provider, once. Enters a name if the
/// form asks for one.
const GO_ON: &str = "(() => {
    const form = document.forms[0];
    if (location.pathname !== '/home' && document.readyState === 'complete' && form && !window.sent) {
        const login = form.elements.namedItem('login');
        if (login) {
            login.value = 'alice:devs';
            form.elements.namedItem('password').value = 'x';
        }
        window.sent = true;
        form.submit();
    }
    return location.href;
})()";

/// Returns the status of a request that the page makes with the header of the registry's own pages.
/// Without this header, the registry would ask for a password, and Chromium would wait for input.
fn status(page: &mut Page, method: &str, path: &str) -> Value {
    page.evaluate(&format!(
        "fetch('{path}', {{method: '{method}', headers: {{'X-ZOT-API-CLIENT': 'zot-ui'}}}}).then(reply => reply.status)"
    ))
}

/// Logs in at one URL of a registry, and checks the session there and at the others.
fn log_in(chromium: &std::path::Path, urls: &[String]) {
    let mut page = Page::open(chromium);
    page.visit(&format!("{}/zot/auth/login?provider=oidc&callback_ui=%2Fhome", urls[0]));
    let (home, begun) = (format!("{}/home", urls[0]), std::time::Instant::now());
    let mut place = page.glance(GO_ON);
    while place != home.as_str() {
        assert!(begun.elapsed() < wait::PATIENCE, "the login does not end: {place}");
        std::thread::sleep(Duration::from_millis(50));
        place = page.glance(GO_ON);
    }
    // Pages cannot read the session cookie, but they can read the username.
    assert_eq!(page.evaluate("document.cookie"), "user=alice@example.org");
    // A host's cookies are the same for all ports, so each gateway gets them.
    for url in urls {
        page.visit(&format!("{url}/home"));
        let there = format!("{url}/home");
        while page.glance("document.readyState + ' ' + location.href")
            != format!("complete {there}")
        {
            assert!(begun.elapsed() < 2 * wait::PATIENCE, "{there} is not shown");
            std::thread::sleep(Duration::from_millis(50));
        }
        // She may read the team's repositories, which do not exist yet.
        assert_eq!(status(&mut page, "GET", TAGS), 404, "{url}");
    }
    assert_eq!(status(&mut page, "POST", "/zot/auth/logout"), 200);
    assert_eq!(page.evaluate("document.cookie"), "");
    assert_eq!(status(&mut page, "GET", TAGS), 401);
}

/// Starts a provider that sends browsers back to the registry at `url`.
async fn provider(url: &str) -> OpenIdProvider {
    OpenIdProvider::start(&format!("{url}/zot/auth/callback/oidc")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium and oidc-provider"]
async fn a_real_browser_logs_in_at_the_one_process() {
    let chromium = needs::program("chromium");
    let mut sandbox = Sandbox::builder().set("/http/accessControl", rules()).prepare();
    let url = sandbox.url();
    let provider = provider(&url).await;
    sandbox.set("/http/externalUrl", url.as_str());
    sandbox.set("/http/auth", auth(&provider.issuer()));
    sandbox.spawn();
    sandbox.ready().await;
    tokio::task::spawn_blocking(move || log_in(&chromium, &[url])).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium, oidc-provider and Redis"]
async fn a_real_browser_logs_in_at_every_gateway_at_once() {
    let chromium = needs::program("chromium");
    let redis = Redis::start().await;
    let mut cluster = Cluster::builder()
        .set("/cluster/redis", json!({"url": redis.url()}))
        .set("/http/accessControl", rules())
        .prepare();
    let urls: Vec<String> =
        cluster.gateways().iter().map(zot_tests::cluster::Member::url).collect();
    let provider = provider(&urls[0]).await;
    cluster.set("/http/externalUrl", urls[0].as_str());
    cluster.set("/http/auth", auth(&provider.issuer()));
    cluster.start().await;
    tokio::task::spawn_blocking(move || log_in(&chromium, &urls)).await.unwrap();
}
