//! Chromium without a screen, driven by the WebDriver protocol.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tokio::process::Child;
use zot_services::port;
use zot_tests::{Client, wait};

use crate::program::{Program, build_directory};

/// The name under which WebDriver tells an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// A name of this machine that only the browser knows. Unlike for 127.0.0.1, cookies for HTTPS need
/// HTTPS there.
pub(crate) const HOST: &str = "registry.test";

/// Options that keep the browser from connecting to anything else.
const QUIET: [&str; 9] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
    "--host-resolver-rules=MAP registry.test 127.0.0.1",
];

/// The HTTP status with which the page came.
const STATUS: &str = "performance.getEntriesByType('navigation')[0].responseStatus";

/// A browser with one window. It ends when it is dropped.
pub(crate) struct Chromium {
    driver: Client,
    port: u16,
    session: String,
    _process: Child,
    _program: Program,
}

impl Chromium {
    /// Starts a browser.
    pub(crate) async fn start() -> Self {
        let (browser, driver) = (Program::find("chromium"), Program::find("chromedriver"));
        let port = port::free();
        let process =
            driver.command().arg(format!("--port={port}")).spawn().expect("the driver starts");
        wait::until("the driver listens", async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok()
        })
        .await;
        let client = Client::new(&format!("http://127.0.0.1:{port}"));
        // Chromium refuses to protect itself from pages if it runs as root.
        let is_root = rustix::process::geteuid().is_root();
        let arguments: Vec<&str> =
            QUIET.into_iter().chain(is_root.then_some("--no-sandbox")).collect();
        let options = json!({ "binary": browser.path(), "args": arguments });
        let wanted =
            json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": options } } });
        let session = client.post("/session").body(wanted.to_string()).await.expect(200).json()["value"]["sessionId"].clone();
        let session = format!("/session/{}", session.as_str().expect("a session"));
        Self { driver: client, port, session, _process: process, _program: driver }
    }

    async fn send_command(&self, command: &str, content: &Value) -> Result<Value, String> {
        let reply =
            self.driver.post(&format!("{}{command}", self.session)).body(content.to_string()).await;
        let value = reply.json()["value"].clone();
        if reply.status == 200 { Ok(value) } else { Err(format!("{command} {content}: {value}")) }
    }

    /// Opens a page, and waits until it is available.
    pub(crate) async fn open(&self, url: &str) {
        self.send_command("/url", &json!({ "url": url })).await.unwrap();
        self.until("true").await;
    }

    /// Returns the value of a JavaScript expression on the page.
    pub(crate) async fn value(&self, expression: &str) -> Value {
        self.evaluate(expression).await.unwrap()
    }

    async fn evaluate(&self, expression: &str) -> Result<Value, String> {
        let script = json!({ "script": format!("return {expression}"), "args": [] });
        self.send_command("/execute/sync", &script).await
    }

    /// Waits until an element is on the page and can be used. Returns its path.
    async fn find(&self, selector: &str) -> String {
        let mut found = None;
        wait::until(&format!("{selector} is on the page"), async || {
            let element = self
                .send_command("/element", &json!({ "using": "css selector", "value": selector }))
                .await;
            found = element
                .ok()
                .and_then(|element| element[ELEMENT].as_str().map(|id| format!("/element/{id}")));
            found.is_some()
        })
        .await;
        found.expect("it was found")
    }

    /// Clicks on an element, as soon as that is possible.
    pub(crate) async fn click(&self, selector: &str) {
        wait::until(&format!("{selector} is clicked"), async || {
            let element = self.find(selector).await;
            self.send_command(&format!("{element}/click"), &json!({})).await.is_ok()
        })
        .await;
    }

    /// Types a text into a field.
    pub(crate) async fn write(&self, selector: &str, text: &str) {
        let element = self.find(selector).await;
        self.send_command(&format!("{element}/value"), &json!({ "text": text })).await.unwrap();
    }

    /// Replaces the text of a field.
    pub(crate) async fn replace(&self, selector: &str, text: &str) {
        let element = self.find(selector).await;
        self.send_command(&format!("{element}/clear"), &json!({})).await.unwrap();
        self.write(selector, text).await;
    }

    /// Clicks on a button that copies a text, and returns that text.
    pub(crate) async fn copy(&self, selector: &str) -> String {
        self.value("(window.copied = null, navigator.clipboard.writeText = async (text) => { window.copied = text; }, 0)").await;
        self.click(selector).await;
        self.until("window.copied != null").await;
        self.value("window.copied").await.as_str().expect("a text").to_owned()
    }

    /// Waits until an element has a text.
    pub(crate) async fn shows(&self, selector: &str, text: &str) {
        let (selector, text) = (json!(selector), json!(text));
        self.until(&format!("[...document.querySelectorAll({selector})].some((it) => it.textContent.includes({text}))")).await;
    }

    /// Asserts that neither the page nor one of its tables is wider than its place.
    pub(crate) async fn assert_fits(&self) {
        let cut = "[document.documentElement, ...document.querySelectorAll('.wide')].filter((it) => it.scrollWidth > it.clientWidth + 1).length";
        let found = self.value(&format!("[{cut}, innerWidth, location.href]")).await;
        assert_eq!(found[0], 0, "something is cut off: {found}");
    }

    /// Agrees to the question that the page asks.
    pub(crate) async fn agree(&self) {
        wait::until("the page asks", async || {
            self.send_command("/alert/accept", &json!({})).await.is_ok()
        })
        .await;
    }

    /// Clicks on an element in a part that the page refreshes by itself, and agrees to its question.
    /// A refresh that replaces or moves the element swallows the click.
    pub(crate) async fn confirm_in_live_part(&self, selector: &str) {
        wait::until(&format!("{selector} asks"), async || {
            self.click(selector).await;
            self.send_command("/alert/accept", &json!({})).await.is_ok()
        })
        .await;
    }

    /// Lets pages see a window of this size, which may be narrower than a real one.
    pub(crate) async fn emulate(&self, width: u32, height: u32) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        let command = json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": size });
        self.send_command("/goog/cdp/execute", &command).await.unwrap();
    }

    /// Saves a picture of the window in `target/pictures/`, for the documentation.
    pub(crate) async fn keep_picture(&self, name: &str) {
        let (path, mut reply) = (format!("{}/screenshot", self.session), Value::Null);
        // The driver gives up if the browser takes more than 10 s to draw.
        let is_taken = wait::within(wait::PATIENCE, async || {
            reply = self.driver.get(&path).await.json();
            reply["value"].is_string()
        });
        assert!(is_taken.await, "there is no picture: {reply}");
        let picture = STANDARD.decode(reply["value"].as_str().expect("a picture")).expect("base64");
        let pictures = build_directory().join("pictures");
        std::fs::create_dir_all(&pictures).unwrap();
        std::fs::write(pictures.join(format!("{name}.png")), picture).unwrap();
    }

    /// Waits until an expression is true on a page that is fully loaded. The script may fail while
    /// one page replaces another. A page that is unavailable is loaded again, as it asks users to:
    /// the index was not ready in time, or a node stood still.
    pub(crate) async fn until(&self, expression: &str) {
        let condition = format!(
            "document.readyState == 'complete' && ({STATUS} == 503 ? 503 : ({expression}))"
        );
        let mut last = Ok(Value::Null);
        let holds = wait::within(wait::PATIENCE, async || {
            last = self.evaluate(&condition).await;
            let has_alert = last.as_ref().is_err_and(|error| error.contains("unexpected alert"));
            assert!(!has_alert, "{last:?}");
            if last.as_ref().is_ok_and(|value| value.as_u64() == Some(503)) {
                self.send_command("/refresh", &json!({})).await.unwrap();
            }
            matches!(last, Ok(Value::Bool(true)))
        });
        assert!(holds.await, "waited in vain until {expression}: {last:?}");
    }
}

impl Drop for Chromium {
    /// Ends the browser, which would outlive its driver.
    fn drop(&mut self) {
        let ended = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).and_then(|mut driver| {
            driver.set_read_timeout(Some(wait::PATIENCE))?;
            write!(driver, "DELETE {} HTTP/1.1\r\nhost: localhost\r\n\r\n", self.session)?;
            driver.read(&mut [0])
        });
        if let Err(error) = ended {
            eprintln!("the browser may still run: {error}");
        }
    }
}
