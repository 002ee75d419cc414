//! Controls a page in Chromium with the DevTools protocol over two pipes.

use std::{
    fs::{File, OpenOptions},
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::Command,
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::Process;

/// The time limit for an answer.
const PATIENCE: Duration = Duration::from_secs(60);
/// After this time without an answer, the page has been replaced by another one.
const GONE_AFTER: Duration = Duration::from_secs(3);
/// The end of a message.
const END: u8 = 0;
const OPTIONS: [&str; 7] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--remote-debugging-pipe",
];

/// A page. Dropping it ends the browser.
pub(super) struct Page {
    _browser: Process,
    _home: TempDir,
    questions: File,
    answers: Receiver<Value>,
    session: Option<String>,
    asked: u64,
}

impl Page {
    /// Starts a browser with one empty page.
    pub(super) fn open(chromium: &Path) -> Self {
        let home = TempDir::new().unwrap();
        let [questions, answers] = ["questions", "answers"].map(|name| home.path().join(name));
        assert!(Command::new("mkfifo").arg(&questions).arg(&answers).status().unwrap().success());
        // Opening a pipe for reading and writing does not wait for the other end.
        let [ours, theirs] = [&questions, &answers]
            .map(|path| OpenOptions::new().read(true).write(true).open(path).unwrap());
        let mut command = Command::new("sh");
        command.args([
            "-c",
            r#"questions=$1 answers=$2; shift 2; exec "$@" 3<"$questions" 4>"$answers""#,
            "sh",
        ]);
        command.arg(&questions).arg(&answers).arg(chromium).args(OPTIONS);
        command
            .arg(format!("--user-data-dir={}", home.path().join("profile").display()))
            .arg("about:blank");
        command.env("HOME", home.path());
        let browser = Process::spawn(command, &home.path().join("log"));
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            for message in BufReader::new(theirs).split(END).map_while(Result::ok) {
                // The test has ended.
                let Ok(message) = serde_json::from_slice(&message) else { return };
                if sender.send(message).is_err() {
                    return;
                }
            }
        });
        let mut page = Self {
            _browser: browser,
            _home: home,
            questions: ours,
            answers: receiver,
            session: None,
            asked: 0,
        };
        let target = page.send_command("Target.createTarget", &json!({"url": "about:blank"}));
        let attached = page.send_command(
            "Target.attachToTarget",
            &json!({"targetId": target["targetId"], "flatten": true}),
        );
        page.session = attached["sessionId"].as_str().map(str::to_owned);
        // The page's security policy must not block the test's expressions.
        page.send_command("Page.setBypassCSP", &json!({"enabled": true}));
        page
    }

    /// Opens a URL, as if the user typed it.
    pub(super) fn visit(&mut self, url: &str) {
        self.send_command("Page.navigate", &json!({"url": url}));
    }

    /// Returns the value of an expression in the page. Waits for it if it is a promise.
    pub(super) fn evaluate(&mut self, expression: &str) -> Value {
        self.evaluate_within(expression, PATIENCE)
            .unwrap_or_else(|| panic!("no answer to {expression}"))
    }

    /// Like [`Self::evaluate`], but returns `null` if another page replaces this one meanwhile.
    pub(super) fn glance(&mut self, expression: &str) -> Value {
        self.evaluate_within(expression, GONE_AFTER).unwrap_or_default()
    }

    fn evaluate_within(&mut self, expression: &str, patience: Duration) -> Option<Value> {
        let wish = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        Some(
            self.send_command_within("Runtime.evaluate", &wish, patience)?["result"]["value"]
                .clone(),
        )
    }

    fn send_command(&mut self, method: &str, parameters: &Value) -> Value {
        self.send_command_within(method, parameters, PATIENCE)
            .unwrap_or_else(|| panic!("no answer to {method}"))
    }

    /// Sends a command and returns its result. Ignores events.
    fn send_command_within(
        &mut self,
        method: &str,
        parameters: &Value,
        patience: Duration,
    ) -> Option<Value> {
        self.asked += 1;
        let mut question = json!({"id": self.asked, "method": method, "params": parameters});
        if let Some(session) = &self.session {
            question["sessionId"] = json!(session);
        }
        self.questions.write_all(question.to_string().as_bytes()).unwrap();
        self.questions.write_all(&[END]).unwrap();
        loop {
            let message = self.answers.recv_timeout(patience).ok()?;
            if message["id"] == self.asked {
                return Some(message["result"].clone());
            }
        }
    }
}
