//! A page in a real browser that a test uses as a person does: it finds elements by their texts,
//! clicks and types. Commands and replies of the Chrome `DevTools` Protocol are JSON texts that end
//! with a zero byte.

use std::future::ready;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdin, ChildStdout};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::{Browser, eventually};

/// Presses of the tab key within which a control must get the focus.
const TABS_MAX: usize = 50;
/// A script whose value is the name of the control that has the focus. It is empty if the focus is
/// not visible.
const FOCUSED: &str = "(() => {
    const control = document.activeElement;
    const isVisible = getComputedStyle(control).outlineStyle !== 'none';
    return isVisible ? (control.ariaLabel ?? (control.labels?.[0] ?? control).textContent) : '';
})()";

/// A key of the keyboard that types no letter.
#[derive(Debug, Clone, Copy)]
pub enum Key {
    /// Moves the focus to the next control.
    Tab,
    /// Follows a link, presses a button, or submits a form.
    Enter,
    /// Closes a dialog or an editor.
    Escape,
}

/// The messages on all `WebSocket`s of a page, oldest first.
#[derive(Debug, Default)]
pub struct Frames {
    /// From the page.
    pub sent: Vec<String>,
    /// To the page.
    pub received: Vec<String>,
}

impl Frames {
    /// Adds the message that an event of the browser reports, if any.
    fn record(&mut self, event: &Value) {
        let list = match event["method"].as_str() {
            Some("Network.webSocketFrameSent") => &mut self.sent,
            Some("Network.webSocketFrameReceived") => &mut self.received,
            _ => return,
        };
        let text = event["params"]["response"]["payloadData"].as_str();
        list.extend(text.map(str::to_owned));
    }
}

/// See the module. Dropping it closes the browser.
pub struct WebPage {
    _browser: Browser,
    commands: ChildStdin,
    replies: BufReader<ChildStdout>,
    last_id: u64,
    /// Commands for the page need it; null until the page is found.
    session: Value,
    frames: Frames,
}

impl WebPage {
    /// Opens a page of a server on 127.0.0.1. Fails the test if Chromium is not installed.
    ///
    /// # Panics
    /// If the browser does not start.
    pub async fn open(url: &str) -> Self {
        let (browser, commands, replies) = Browser::open_controlled(url);
        let replies = BufReader::new(replies);
        let mut page = Self {
            _browser: browser,
            commands,
            replies,
            last_id: 0,
            session: Value::Null,
            frames: Frames::default(),
        };
        let target = eventually("the browser opens the page", || {
            let targets = page.call("Target.getTargets", &json!({}));
            let mut targets = targets["targetInfos"].as_array().into_iter().flatten();
            ready(
                targets
                    .find(|target| target["type"] == "page")
                    .map(|target| target["targetId"].clone()),
            )
        })
        .await;
        let attached = page.call(
            "Target.attachToTarget",
            &json!({ "targetId": target, "flatten": true }),
        );
        page.session = attached["sessionId"].clone();
        page.call(
            "Emulation.setFocusEmulationEnabled",
            &json!({ "enabled": true }),
        );
        page.call("Emulation.setScrollbarsHidden", &json!({ "hidden": true }));
        page
    }

    /// Waits until an element that `selector` matches contains `text`.
    pub async fn see(&mut self, selector: &str, text: &str) {
        self.find(selector, text, "").await;
    }

    /// Waits until no element that `selector` matches contains `text`.
    pub async fn see_no(&mut self, selector: &str, text: &str) {
        let script = format!(
            "![...document.querySelectorAll({})].some((element) => element.textContent.includes({}))",
            json!(selector),
            json!(text)
        );
        self.wait_for(
            &format!("the page has no element {selector} with the text {text:?}"),
            &script,
        )
        .await;
    }

    /// Goes to another fragment of the address, such as `#/classes`, and waits until no part of the
    /// page is loading.
    pub async fn visit(&mut self, fragment: &str) {
        // the listener of the page is older, so it has run when this one runs
        self.evaluate(&format!(
            "location.hash === {0} || new Promise((resolve) => {{
                addEventListener('hashchange', () => resolve(), {{ once: true }});
                location.hash = {0};
            }})",
            json!(fragment)
        ));
        self.see_no("[aria-busy]", "").await;
    }

    /// Clicks the first element that `selector` matches and that contains `text`. Waits while it
    /// is busy with an earlier click.
    pub async fn click(&mut self, selector: &str, text: &str) {
        let action = "if (found.ariaDisabled) return false; found.click()";
        self.find(selector, text, action).await;
    }

    /// Types into the input whose label contains `label`; in the dialog, if one is open.
    pub async fn fill(&mut self, label: &str, text: &str) {
        let action = format!(
            "found.control.value = {}; found.control.dispatchEvent(new Event('input'))",
            json!(text)
        );
        let usable = "dialog[open] label, body:not(:has(dialog[open])) label";
        self.find(usable, label, &action).await;
    }

    /// Presses a key and releases it.
    pub fn press(&mut self, key: Key) {
        let (name, code, text) = match key {
            Key::Tab => ("Tab", 9, ""),
            Key::Enter => ("Enter", 13, "\r"),
            Key::Escape => ("Escape", 27, ""),
        };
        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({ "type": kind, "key": name, "windowsVirtualKeyCode": code, "text": text });
            self.call("Input.dispatchKeyEvent", &event);
        }
    }

    /// Replaces the text of the control that has the focus.
    pub fn type_text(&mut self, text: &str) {
        self.call(
            "Input.dispatchKeyEvent",
            &json!({ "type": "keyDown", "commands": ["selectAll"] }),
        );
        self.call("Input.insertText", &json!({ "text": text }));
    }

    /// Presses the tab key until a control whose name begins with `name` has the focus, and shows
    /// it.
    ///
    /// # Panics
    /// If the keyboard does not reach such a control.
    pub fn tab_to(&mut self, name: &str) {
        let is_reached = (0..TABS_MAX).any(|_| {
            self.press(Key::Tab);
            self.evaluate(FOCUSED)
                .as_str()
                .is_some_and(|focused| focused.starts_with(name))
        });
        assert!(is_reached, "the tab key does not reach {name:?}");
    }

    /// Waits until a control whose name begins with `name` has the focus, and shows it.
    pub async fn see_focus(&mut self, name: &str) {
        self.wait_for(
            &format!("{name:?} has the focus"),
            &format!("{FOCUSED}.startsWith({})", json!(name)),
        )
        .await;
    }

    /// Runs a script in the page, and returns its value. If this is a promise, it waits for its
    /// result.
    ///
    /// # Panics
    /// If the script throws an error.
    pub fn evaluate(&mut self, script: &str) -> Value {
        let params = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut evaluated = self.call("Runtime.evaluate", &params);
        let has_run = evaluated.is_object() && evaluated["exceptionDetails"].is_null();
        assert!(has_run, "a script failed in the page: {evaluated}");
        evaluated["result"]["value"].take()
    }

    /// Drops a file on the first element that `selector` matches.
    pub async fn drop_file(&mut self, selector: &str, name: &str, content: &[u8]) {
        let action = format!(
            "const bytes = Uint8Array.from(atob({}), (char) => char.charCodeAt(0));
            const dataTransfer = new DataTransfer();
            dataTransfer.items.add(new File([bytes], {}));
            found.dispatchEvent(new DragEvent('drop', {{ dataTransfer, bubbles: true, cancelable: true }}));",
            json!(BASE64_STANDARD.encode(content)),
            json!(name)
        );
        self.find(selector, "", &action).await;
    }

    /// Begins to record [`Self::frames`].
    pub fn record_frames(&mut self) {
        self.call("Network.enable", &json!({}));
    }

    /// Returns the messages since [`Self::record_frames`], also those that the page has ignored.
    pub fn frames(&mut self) -> &Frames {
        // the browser's events are read on the way to a reply
        self.evaluate("0");
        &self.frames
    }

    /// Takes a picture of the visible part of the page, as a PNG. The size is in CSS pixels; the
    /// picture has twice as many in each direction.
    pub fn screenshot(&mut self, width: u32, height: u32) -> Vec<u8> {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 2, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", &size);
        self.capture()
    }

    /// Takes a picture of the visible part of the page, as a PNG.
    pub(crate) fn capture(&mut self) -> Vec<u8> {
        let picture = self.call("Page.captureScreenshot", &json!({ "format": "png" }));
        let picture = picture["data"]
            .as_str()
            .expect("the browser takes a picture");
        BASE64_STANDARD
            .decode(picture)
            .expect("the picture is in base64")
    }

    /// Waits for an element that is not hidden, and runs `action` once: a script that has it as
    /// `found`.
    pub async fn find(&mut self, selector: &str, text: &str, action: &str) {
        let script = format!(
            "(() => {{
                const all = [...document.querySelectorAll({})];
                const shown = all.filter((element) => !element.closest('[hidden]'));
                const found = shown.find((element) => element.textContent.includes({}));
                if (found) {{ {action} }}
                return Boolean(found);
            }})()",
            json!(selector),
            json!(text)
        );
        self.wait_for(
            &format!("the page has an element {selector} with the text {text:?}"),
            &script,
        )
        .await;
    }

    /// Runs `script` until its value is true.
    async fn wait_for(&mut self, what: &str, script: &str) {
        eventually(what, || {
            // the page can be replaced meanwhile, so a failure means that the condition does not
            // hold yet
            let evaluated = self.call(
                "Runtime.evaluate",
                &json!({ "expression": script, "returnByValue": true }),
            );
            ready((evaluated["result"]["value"] == true).then_some(()))
        })
        .await;
    }

    /// Sends a command of the `DevTools` protocol, and returns its result; null if it failed.
    ///
    /// # Panics
    /// If the browser has exited.
    pub fn call(&mut self, method: &str, params: &Value) -> Value {
        self.last_id += 1;
        let mut command = json!({ "id": self.last_id, "method": method, "params": params });
        if !self.session.is_null() {
            command["sessionId"] = self.session.clone();
        }
        write!(self.commands, "{command}\0").expect("the browser runs");
        loop {
            let mut message = Vec::new();
            self.replies
                .read_until(0, &mut message)
                .expect("the browser answers");
            assert_eq!(message.pop(), Some(0), "the browser has ended");
            let mut message: Value =
                serde_json::from_slice(&message).expect("the browser sends JSON");
            if message["id"] == self.last_id {
                return message["result"].take();
            }
            self.frames.record(&message);
        }
    }
}
