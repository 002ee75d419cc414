//! The forms of a project's policies and members lead to rules that mean what they say.

use serde_json::{Value, json};
use zot_tests::{Client, PASSWORDS, Sandbox};

use crate::chromium::Chromium;

/// Saves the retention form, and returns the stored policies.
async fn save_retention(browser: &Chromium, client: &Client) -> Value {
    browser.click("#retention .save").await;
    browser.shows(".preview", "retention would remove").await;
    browser.assert_fits().await;
    browser.click("#question .main").await;
    browser.until("!document.querySelector('#retention[data-changed], form[aria-busy]')").await;
    stored_retention(client).await
}

async fn stored_retention(client: &Client) -> Value {
    let reply = client.get("/zot/api/v1/projects/shop").basic("alice", "secret").await;
    reply.expect(200).json()["project"]["retention"].take()
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn forms_keep_rules_in_order_and_explain_refusals() {
    let browser = Chromium::start().await;
    let sandbox = Sandbox::builder()
        .set("/http/auth", json!({ "htpasswd": { "path": PASSWORDS } }))
        .set("/http/accessControl", json!({}))
        .set("/extensions", json!({ "search": {}, "ui": {} }))
        .set("/projects", json!({ "enable": true, "creators": { "everyone": true } }))
        .start()
        .await;
    let (client, url) = (sandbox.client(), sandbox.url());
    // The field for days cannot show this period exactly.
    let retention = json!([{ "keepTags": [{ "pushedWithin": "1h1s" }] }]);
    let project = json!({ "name": "shop", "retention": retention }).to_string();
    let create = client.post("/zot/api/v1/projects").basic("alice", "secret");
    create.header("content-type", "application/json").body(project).await.expect(201);
    let before = stored_retention(&client).await;

    browser.emulate(390, 900).await;
    browser.open(&format!("{url}/login?back=%2Fprojects%2Fshop%2Fpolicies")).await;
    browser.write("[name=user]", "alice").await;
    browser.write("[name=password]", "secret").await;
    browser.click("form[data-login] button").await;
    browser.click("#retention [data-add=keepTags]").await;
    browser.write("#retention [name=patterns]:focus", "^v").await;
    browser.click("#retention .save").await;
    browser.click("#question [data-cancel]").await;
    assert_eq!(stored_retention(&client).await, before);
    let rules = save_retention(&browser, &client).await[0]["keepTags"].take();
    assert_eq!((&rules[0]["patterns"], &rules[1]), (&json!(["^v"]), &before[0]["keepTags"][0]));
    browser.shows("#saved-retention", "In all repositories, keeps tags like ^v;").await;

    browser.click("#retention [data-add=retention]").await;
    browser.write("#retention [name=repositories]:focus", "!qa/**").await;
    browser.click("#retention [data-instead]").await;
    browser.click("#retention .save").await;
    browser.shows("#retention [role=alert]", "Retention policy 1, “Repositories”: !qa/**").await;
    browser.replace("#retention [aria-invalid]", "cache, tmp/**").await;
    let policies = save_retention(&browser, &client).await;
    assert_eq!(policies[0]["repositories"], json!(["cache", "tmp/**"]));
    browser.shows("#saved-retention li:first-child", "removes all tags").await;
    assert_eq!(save_retention(&browser, &client).await, policies);

    browser.open(&format!("{url}/projects/shop/members")).await;
    browser.click(".adding > summary").await;
    browser.write("#new-member [data-renamed]", "Alice").await;
    browser.click("#new-member button").await;
    browser.shows(".warning", "did you mean alice?").await;
    browser.assert_fits().await;
}
