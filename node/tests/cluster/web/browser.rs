//! Drives Chromium through WebDriver.

use std::process::{Command, Stdio};

use holdfast_host::port::unused_port;
use holdfast_host::process::Process;
use serde_json::{Value, json};

use super::HttpClient;
use crate::fixture::TestCluster;

/// WebDriver's name for a reference to an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
pub(super) const ENTER: &str = "\u{e007}";

pub(super) struct Browser<'a> {
    cluster: &'a TestCluster,
    session: HttpClient,
    _driver: Process,
}

impl<'a> Browser<'a> {
    pub(super) fn start(cluster: &'a TestCluster) -> Self {
        let port = unused_port().unwrap();
        let mut command = Command::new("chromedriver");
        let driver = Process::start(
            command.arg(format!("--port={port}")).env("TZ", "Asia/Kolkata").stdout(Stdio::null()),
        );
        let mut session = HttpClient { origin: format!("http://127.0.0.1:{port}"), headers: Vec::new() };
        cluster.until("chromedriver listens", || session.open("GET", "/status", "").is_ok());
        let mut arguments = vec![
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-proxy-server",
            "--disable-background-networking",
            "--disable-component-update",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE 10.73.0.*",
            // With this flag, Chromium exits when chromedriver does.
            "--remote-debugging-pipe",
        ];
        arguments.extend(nix::unistd::geteuid().is_root().then_some("--no-sandbox"));
        let options = json!({ "acceptInsecureCerts": true, "goog:chromeOptions": { "args": arguments }, "goog:loggingPrefs": { "browser": "ALL" } });
        let created = session.send(
            "POST",
            "/session",
            &json!({ "capabilities": { "alwaysMatch": options } }).to_string(),
        );
        session.origin +=
            &format!("/session/{}", created.json()["value"]["sessionId"].as_str().expect(&created.text));
        Self { cluster, session, _driver: driver }
    }

    pub(super) fn go(&self, url: &str) {
        self.command("/url", json!({ "url": url })).unwrap();
    }

    pub(super) fn resize(&self, width: u32, height: u32) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.command(
            "/goog/cdp/execute",
            json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": size }),
        )
        .unwrap();
    }

    /// The value of a JavaScript expression; null while the page changes.
    pub(super) fn evaluate(&self, expression: &str) -> Value {
        self.command("/execute/sync", json!({ "script": format!("return {expression}"), "args": [] }))
            .unwrap_or_default()
    }

    /// The visible text of the first element that a CSS selector matches.
    pub(super) fn text(&self, selector: &str) -> String {
        self.evaluate(&format!("document.querySelector({selector:?})?.innerText"))
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    pub(super) fn until_shows(&self, selector: &str, text: &str) {
        self.cluster.until(&format!("{selector} shows {text:?}"), || self.text(selector).contains(text));
    }

    pub(super) fn click(&self, selector: &str) {
        self.act(selector, "click", &json!({}));
    }

    pub(super) fn type_into(&self, selector: &str, keys: &str) {
        self.act(selector, "clear", &json!({}));
        self.act(selector, "value", &json!({ "text": keys }));
    }

    /// Presses keys wherever the focus is.
    pub(super) fn press(&self, keys: &str) {
        let strokes: Vec<Value> = keys
            .chars()
            .flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key })))
            .collect();
        self.command(
            "/actions",
            json!({ "actions": [{ "type": "key", "id": "keyboard", "actions": strokes }] }),
        )
        .unwrap();
    }

    /// The cookies of the current page, with their attributes.
    pub(super) fn cookies(&self) -> Vec<Value> {
        self.session.get("/cookie").json()["value"].as_array().unwrap().clone()
    }

    /// The errors of scripts and the violations of the content security policy so far.
    pub(super) fn errors(&self) -> Vec<Value> {
        let log = self.command("/se/log", json!({ "type": "browser" })).unwrap();
        log.as_array()
            .unwrap()
            .iter()
            .filter(|entry| entry["level"] == "SEVERE" && entry["source"] != "network")
            .cloned()
            .collect()
    }

    /// Retries an action until it succeeds, because the page may replace the element at any moment.
    fn act(&self, selector: &str, action: &str, parameters: &Value) {
        self.cluster.until(&format!("{action} {selector}"), || {
            let element = self.command("/element", json!({ "using": "css selector", "value": selector }));
            element
                .and_then(|it| {
                    self.command(
                        &format!("/element/{}/{action}", it[ELEMENT].as_str().unwrap()),
                        parameters.clone(),
                    )
                })
                .is_ok()
        });
    }

    fn command(&self, path: &str, parameters: Value) -> Result<Value, String> {
        let answer = self.session.send("POST", path, &parameters.to_string());
        if answer.status == 200 { Ok(answer.json()["value"].take()) } else { Err(answer.text) }
    }
}

impl Drop for Browser<'_> {
    fn drop(&mut self) {
        let _ = self.session.open("DELETE", "", "");
    }
}
