//! The pages in a real browser.

use serde_json::{Value, json};
use zot_services::Redis;
use zot_tests::{Client, Image, Manifest, PASSWORDS, Registry, Sandbox, in_both_shapes, wait};

use crate::{
    chromium::{Chromium, HOST},
    layout::archive,
};

in_both_shapes!(
    #[ignore = "needs Chromium, S3, DynamoDB, PostgreSQL and Redis"]
    a_user_logs_in_searches_stars_deletes_and_makes_a_key,
    |settings| {
        let auth = json!({ "htpasswd": { "path": PASSWORDS }, "apikey": true });
        settings
            .set("/http/auth", auth)
            .set("/extensions/search", json!({}))
            .set("/extensions/ui", json!({}))
            .shared()
    },
    |registry| async move {
        let browser = Chromium::start().await;
        let url = registry.url();
        let client = registry.client();
        let push = async |tag: &str, image: &Image| {
            for blob in image.blobs() {
                let path =
                    format!("/v2/team/app/blobs/uploads/?digest={}", zot_tests::digest_of(blob));
                client.post(&path).basic("alice", "secret").body(blob.to_vec()).await.expect(201);
            }
            client
                .put_manifest("team/app", tag, &image.manifest)
                .basic("alice", "secret")
                .await
                .expect(201);
        };
        push("v1", &Image::small(1)).await;
        push("v2", &Image::small(2)).await;

        browser.open(&format!("{url}/image/team%2Fapp")).await;
        browser.until("location.pathname == '/login'").await;
        browser.write("[name=user]", "alice").await;
        browser.write("[name=password]", "wrong").await;
        browser.click("form[data-login] button").await;
        browser.until("document.querySelector('[role=alert]').textContent.includes('wrong')").await;
        browser.write("[name=password]", "\u{e009}a\u{e009}secret").await;
        browser.click("form[data-login] button").await;
        browser.until("location.pathname == '/image/team%2Fapp'").await;

        until_tags_are_listed(&registry, 2).await;
        browser.open(&format!("{url}/image/team%2Fapp")).await;
        browser.until("document.querySelectorAll('[name=tag]').length == 2").await;
        browser.click("[data-preference=toggleStar]").await;
        browser
            .until("document.querySelector('[data-preference=toggleStar]')?.ariaPressed == 'true'")
            .await;

        browser.open(&format!("{url}/image/team%2Fapp/tag/v1")).await;
        browser.click("[data-delete-tags=v1]").await;
        browser.agree().await;
        // The repository says what was deleted, and brings it back.
        browser.until("location.search == '?deleted=v1'").await;
        browser.until("document.querySelectorAll('[name=tag]').length == 1").await;
        until_tags_are_listed(&registry, 1).await;
        browser.click(".notice [data-restore][data-tag=v1]").await;
        browser.until("!location.search").await;
        until_tags_are_listed(&registry, 2).await;
        browser.open(&format!("{url}/image/team%2Fapp")).await;
        browser.until("document.querySelectorAll('[name=tag]').length == 2").await;

        browser.click("[data-copy]").await;
        browser.until("document.querySelector('[data-copy]').textContent == 'Copied'").await;
        browser.open(&format!("{url}/image/team%2Fapp")).await;
        // As on a page without TLS.
        browser.value("delete Navigator.prototype.clipboard").await;
        browser.click("[data-copy]").await;
        browser.until("document.querySelector('[data-copy]').textContent == 'Copied'").await;

        browser.write("header input", "app:v").await;
        browser.click("header form button").await;
        browser.click("main .cards a[href$='/v2']").await;
        browser.until("document.querySelector('h1').textContent == 'team/app:v2'").await;

        browser.open(&format!("{url}/user/apikey")).await;
        browser.write("form[data-key] [name=label]", "<b>ci</b>").await;
        browser.click("form[data-key] button").await;
        browser
            .until("document.querySelector('.secret code').textContent.startsWith('zak_')")
            .await;
        let key = browser.value("document.querySelector('.secret code').textContent").await;
        let key = key.as_str().unwrap();
        // By default, a key only pulls, and expires.
        client.get_manifest("team/app", "v2").basic("alice", key).await.expect(200);
        client.post("/v2/team/app/blobs/uploads/").basic("alice", key).await.expect(403);
        let keys = client.get("/zot/auth/apikey").basic("alice", "secret").await.json();
        assert!(keys["apiKeys"][0]["expirationDate"].as_str().unwrap().starts_with("20"), "{keys}");
        browser.shows(".secret", &format!("docker login {} -u alice", registry.address())).await;
        browser.open(&format!("{url}/user/apikey")).await;
        browser.until("document.querySelector('form[data-key]').parentElement.textContent.includes('<b>ci</b>')").await;
        browser.write("form[data-key] [name=label]", "push").await;
        browser.click("form[data-key] [name=access] option:nth-child(2)").await;
        browser.click("form[data-key] button").await;
        browser.shows(".secret code", "zak_").await;
        let key = browser.value("document.querySelector('.secret code').textContent").await;
        for seed in [1, 2] {
            let push = client.put_manifest("team/app", "latest", &Image::small(seed).manifest);
            push.basic("alice", key.as_str().unwrap()).await.expect(201);
        }

        // A session elsewhere can be ended from here, and nobody else's.
        let elsewhere = client
            .get("/v2/")
            .basic("alice", "secret")
            .header("X-ZOT-API-CLIENT", "zot-ui")
            .header("User-Agent", "Other/1");
        let answer = elsewhere.await.expect(200);
        let cookies: Vec<&str> = answer
            .all("set-cookie")
            .into_iter()
            .filter_map(|cookie| cookie.split(';').next())
            .collect();
        let mine = || {
            client
                .get("/zot/auth/sessions")
                .header("Cookie", &cookies.join("; "))
                .header("X-ZOT-API-CLIENT", "zot-ui")
        };
        assert_eq!(mine().await.expect(200).json()["sessions"].as_array().unwrap().len(), 2);
        browser.open(&format!("{url}/user/apikey")).await;
        browser.until("document.querySelector('td[title^=Other]') != null").await;
        browser.value("window.isOld = true").await;
        browser.click("[data-delete^='/zot/auth/sessions']").await;
        browser.agree().await;
        wait::until("the other session has ended", async || mine().await.status == 401).await;
        // The page reloads itself a second later, which would interrupt any other navigation.
        browser.until("!window.isOld").await;
        browser.until("document.querySelector('.badge').textContent == 'current'").await;
        browser.click("[data-logout='']").await;
        browser.until("location.pathname == '/login'").await;
    }
);

/// Waits until every gateway lists so many tags of `team/app`. Each has its own search index, which
/// follows changes in the background.
async fn until_tags_are_listed(registry: &Registry, count: usize) {
    // A request for a page would begin a session.
    let query = json!({"query": r#"{ImageList(repo: "team/app") {Results {Tag}}}"#}).to_string();
    for gateway in registry.gateways() {
        wait::until(&format!("{} lists {count} tags", gateway.base()), async || {
            let search = gateway.post("/v2/_zot/ext/search").basic("alice", "secret");
            search.body(query.clone()).await.text().matches(r#""Tag""#).count() == count
        })
        .await;
    }
}

/// Logs in as alice on the login page at `url`, and waits until the page says why there is no
/// session.
async fn no_session(browser: &Chromium, url: &str, password: &str, reason: &str) {
    browser.open(&format!("{url}/login")).await;
    browser.write("[name=user]", "alice").await;
    browser.write("[name=password]", password).await;
    browser.click("form[data-login] button").await;
    browser
        .until(&format!("document.querySelector('[role=alert]').textContent.includes('{reason}')"))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium and Redis"]
async fn the_login_page_says_why_there_is_no_session() {
    let browser = Chromium::start().await;
    let mut redis = Redis::start().await;
    let registry = |auth: Value| {
        Sandbox::builder()
            .set("/http/auth", auth)
            .set("/extensions/search", json!({}))
            .set("/extensions/ui", json!({}))
    };
    let store = json!({ "name": "redis", "url": redis.url() });
    let sandbox = registry(
        json!({ "htpasswd": { "path": PASSWORDS }, "apikey": true, "sessionDriver": store }),
    )
    .start()
    .await;
    let made = sandbox
        .client()
        .post("/zot/auth/apikey")
        .basic("alice", "secret")
        .body("{}")
        .await
        .expect(201)
        .json();
    no_session(&browser, &sandbox.url(), made["apiKey"].as_str().unwrap(), "This is an API key")
        .await;
    redis.kill();
    no_session(&browser, &sandbox.url(), "secret", "session store does not respond").await;

    let sandbox =
        registry(json!({ "htpasswd": { "path": PASSWORDS }, "secureSession": true })).start().await;
    no_session(
        &browser,
        &sandbox.url().replace("127.0.0.1", HOST),
        "secret",
        "came over plain HTTP",
    )
    .await;
}

/// A layer with one file of this size in bytes, which has its name from the command that made it.
fn layer(size: usize, command: &str) -> Vec<u8> {
    let path = command.rsplit([' ', '/']).find(|word| !word.is_empty()).unwrap_or(command);
    archive(&[(path, &zot_tests::content::bytes(command.len() as u64, size))])
}

/// An image with layers of these sizes in bytes, and the commands that made them.
fn image(version: &str, layers: &[(usize, &str)]) -> Image {
    let contents: Vec<Vec<u8>> =
        layers.iter().map(|(size, command)| layer(*size, command)).collect();
    let mut image = Image::with_layers(1, contents);
    let mut config: Value = serde_json::from_slice(&image.config).unwrap();
    config["created"] = json!("2026-11-03T09:30:00Z");
    config["history"] =
        layers.iter().map(|(_, command)| json!({ "created_by": command })).collect();
    config["config"] = json!({
        "Env": [format!("VERSION={version}")],
        "Labels": { "org.opencontainers.image.description": "Takes orders, and tells the warehouse what to send" },
    });
    image.config = config.to_string().into_bytes();
    let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["config"] =
        zot_tests::content::descriptor(zot_tests::content::media_type::CONFIG, &image.config);
    image.manifest = Manifest::new(&manifest);
    image
}

/// Pushes releases and builds of a shop. Returns the newest release.
async fn push_shop(client: &Client) -> Option<Value> {
    let (base, libraries) =
        ((3_900_000, "ADD rootfs.tar.gz /"), (1_200_000, "RUN apk add --no-cache curl openssl"));
    let mut newest = None;
    for (version, size) in [("1.0", 410_000), ("1.1", 430_000), ("1.2", 460_000)] {
        let image = image(
            version,
            &[
                base,
                libraries,
                (size, &format!("COPY target/release/orders-{version} /usr/bin/orders")),
            ],
        );
        client.push_image("shop/orders", version, &image).await;
        newest = Some(image.manifest.descriptor());
        for tag in ["latest", "1"] {
            client.push_image("shop/orders", tag, &image).await;
        }
    }
    for (build, size) in [("main", 470_000), ("pr-41", 465_000), ("pr-40", 462_000)] {
        let command = format!("COPY target/release/orders-{build} /usr/bin/orders");
        let image = image(build, &[base, libraries, (size, &command)]);
        client.push_image("shop/orders", build, &image).await;
    }
    client
        .push_image(
            "shop/warehouse",
            "2.0",
            &image("2.0", &[base, (900_000, "COPY warehouse /usr/bin/")]),
        )
        .await;
    newest
}

/// Also makes the picture in the documentation: `tests/run every_page_fits`, then copy it from
/// `target/pictures/`.
#[tokio::test]
#[ignore = "needs Chromium"]
async fn every_page_fits_into_wide_and_narrow_windows() {
    let browser = Chromium::start().await;
    let sandbox = Sandbox::builder()
        .set("/extensions/search", json!({}))
        .set("/extensions/ui", json!({}))
        .start()
        .await;
    let (client, url) = (sandbox.client(), sandbox.url());
    browser.open(&format!("{url}/")).await;
    browser
        .until("document.querySelector('main').textContent.includes('There are no images yet')")
        .await;

    let newest = push_shop(&client).await;
    let (long_name, long_tag) = (["very-long-component-of-a-name"; 8].join("/"), "v".repeat(128));
    client.push_image(&long_name, &long_tag, &Image::small(3)).await;
    let signature =
        Image::artifact("application/vnd.dev.cosign.artifact.sig.v1+json", 1, newest.as_ref());
    client.push_image("shop/orders", &signature.digest(), &signature).await;
    // A repository may be in the search index before its last tag is.
    wait::until("all images are found", async || {
        client.get("/home").await.text().contains("3 repositories")
            && client.get("/image/shop%2Forders/tag/pr-40").await.status == 200
    })
    .await;

    let compared = client.get("/image/shop%2Forders/tag/1.2?with=1.0&files=on").await.text();
    assert!(
        compared.contains("0 new, 0 gone, 1 with other content") && compared.contains("+50.0 kB"),
        "{compared}"
    );

    let long = format!("/image/{}", long_name.replace('/', "%2F"));
    let pages = [
        "/home",
        "/explore?search=shop",
        "/explore?search=:1",
        "/explore?in=shop",
        "/image/shop%2Forders",
        "/image/shop%2Forders/tag/1.2",
        "/image/shop%2Forders/tag/1.2?with=1.0",
        "/image/shop%2Forders/tag/1.2?with=1.0&files=on",
        &long,
        &format!("{long}/tag/{long_tag}"),
        "/image/nothing",
        "/login",
        "/operations",
    ];
    for width in [1440, 820, 390] {
        browser.emulate(width, 800).await;
        for page in pages {
            browser.open(&format!("{url}{page}")).await;
            let found = browser.value("[document.documentElement.scrollWidth - innerWidth, document.querySelectorAll('h1').length]").await;
            assert!(
                found[0].as_i64().unwrap() <= 0 && found[1] == 1,
                "{page} in a window of {width}: {found}"
            );
            browser.assert_fits().await;
        }
        let boxes = "['.logo img', '.logo span', 'header form'].map((it) => document.querySelector(it).getBoundingClientRect())";
        let apart =
            "[logo, name].every((it) => it.right <= search.left || it.bottom <= search.top)";
        browser.until(&format!("(([logo, name, search]) => {apart})({boxes})")).await;
    }
    browser.open(&format!("{url}/operations")).await;
    browser.value("document.querySelector('[data-live]').replaceChildren()").await;
    browser.until("document.querySelector('[data-live]').textContent.includes('Jobs')").await;
    browser.emulate(1280, 760).await;
    browser.open(&format!("{url}/image/shop%2Forders")).await;
    browser.keep_picture("repository").await;
}
