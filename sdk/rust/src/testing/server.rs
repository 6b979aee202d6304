//! A real server for tests.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader};
use std::ops::Deref;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::client::TestClient;
use super::wire::{open, read_response};
use crate::calls::Callee;
use crate::duration::milliseconds;
use crate::memory;
use crate::user::User;

/// A server with the classes of one or more projects. Its data is in memory, and tests move its
/// clock. Dropping it ends the server.
///
/// It dereferences to a [`TestClient`] that may do anything. All methods panic if the server does
/// not do what they request.
///
/// The program `oprc` must be in the `PATH`, or the environment variable `OPRC_BINARY` names it.
#[derive(Debug)]
pub struct TestServer {
    /// The server ends when the standard input of this process closes, so also when the tests are
    /// killed.
    process: Child,
    client: TestClient,
    control_address: String,
    mesh: Option<String>,
}

impl TestServer {
    /// The server that all tests of this process share. It has the classes of this project, which
    /// is built first if it has changed. Tests also share the clock: one that advances it can make
    /// the timers of others run.
    pub fn shared() -> &'static Self {
        static SHARED: LazyLock<TestServer> =
            LazyLock::new(|| TestServer::start(&[Path::new(".")]));
        &SHARED
    }

    /// Starts a server with the classes of these projects: directories with an `oprc.toml`.
    pub fn start(projects: &[&Path]) -> Self {
        Self::start_program(&memory::program(), projects)
    }

    fn start_program(program: &OsString, projects: &[&Path]) -> Self {
        let mut command = Command::new(program);
        command
            .arg("test-server")
            .args(projects)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = command.spawn().unwrap_or_else(|error| {
            panic!("cannot start {program:?}: {error}; add oprc to the PATH, or set OPRC_BINARY")
        });
        let mut line = String::new();
        let output = process.stdout.as_mut().expect("the output is a pipe");
        BufReader::new(output)
            .read_line(&mut line)
            .expect("the output of oprc can be read");
        let ready: Value = serde_json::from_str(&line).unwrap_or_default();
        let address = |api: &str| {
            let address = ready[api]
                .as_str()
                .and_then(|url| url.strip_prefix("http://"));
            address
                .unwrap_or_else(|| panic!("oprc test-server did not start; its messages say why"))
                .to_owned()
        };
        Self {
            client: TestClient::new(address("url"), String::new()),
            control_address: address("control"),
            mesh: ready["mesh"].as_str().map(str::to_owned),
            process,
        }
    }

    /// The URL of the server, for other clients.
    pub fn url(&self) -> String {
        format!("http://{}", self.client.address)
    }

    /// The endpoint on which workers join. `None` unless a manifest has `[class.external]`.
    pub fn mesh(&self) -> Option<&str> {
        self.mesh.as_deref()
    }

    /// Returns a client of a signed-in user, to whom the rules of production apply: it reaches only
    /// public methods, and only if `authorize` agrees. `user` is an id such as `"ann"`, or a
    /// [`User`] with claims.
    pub fn as_user(&self, user: impl Into<User>) -> TestClient {
        let User { id, mut claims } = user.into();
        claims["sub"] = id.into();

        // an unsecured JWT (RFC 7519, section 6)
        let [header, claims] = [json!({ "alg": "none" }), claims]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        let credentials = format!("Authorization: Bearer {header}.{claims}.\r\n");
        TestClient::new(self.client.address.clone(), credentials)
    }

    /// Returns a client without a token, to which the rules of production apply.
    pub fn as_visitor(&self) -> TestClient {
        let credentials = "Authorization: Bearer dev.\r\n".to_owned();
        TestClient::new(self.client.address.clone(), credentials)
    }

    /// Advances the clock, and waits until the messages, timers, schedules and workflows that are
    /// due have run.
    pub fn advance(&self, time: Duration) {
        self.control("advance", &json!({ "ms": milliseconds(time) }));
    }

    /// Waits until no message, timer or schedule is due, no task runs, and all workflows wait.
    pub fn wait_until_idle(&self) {
        self.control("wait-until-idle", &json!({}));
    }

    /// Sets a secret of a class, which [`config`](crate::config()) returns in each later call.
    /// Tests that share the server also share it.
    pub fn set_secret<C: Callee>(&self, name: &str, value: &str) {
        self.configure(C::NAME, "secrets", &json!({ name: value }));
    }

    /// Like [`Self::set_secret`], for a setting. It replaces the default of the manifest.
    pub fn set_config<C: Callee>(&self, name: &str, value: &str) {
        self.configure(C::NAME, "config", &json!({ name: value }));
    }

    /// Kills the server and starts it again. The objects keep their state.
    pub fn restart(&self) {
        self.control("restart", &json!({}));
    }

    /// Lets the server crash when it reaches `point` for the next time, such as `after-turn`. It
    /// starts again by itself.
    pub fn crash_at(&self, point: &str) {
        self.control("crash", &json!({ "at": point }));
    }

    fn configure(&self, class: &str, kind: &str, values: &Value) {
        let path = format!("/api/v1/classes/{class}/{kind}");
        let body = values.to_string();
        let (status, answer) = open(&self.client.address, "PATCH", &path, "", body.as_bytes())
            .and_then(read_response)
            .unwrap_or_else(|error| panic!("the test server has ended: {error}"));
        assert!(
            status < 300,
            "cannot change the {kind} of {class}: {}",
            String::from_utf8_lossy(&answer)
        );
    }

    fn control(&self, path: &str, body: &Value) {
        let response = open(
            &self.control_address,
            "POST",
            &format!("/{path}"),
            "",
            body.to_string().as_bytes(),
        );
        let (status, body) = response
            .and_then(read_response)
            .unwrap_or_else(|error| panic!("the test server has ended: {error}"));
        assert!(status == 200, "{path}: {}", String::from_utf8_lossy(&body));
    }
}

impl Deref for TestServer {
    type Target = TestClient;

    fn deref(&self) -> &TestClient {
        &self.client
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait(); // an error means that it has ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "add oprc to the PATH")]
    fn missing_program_is_reported() {
        TestServer::start_program(&"/no/such/oprc".into(), &[]);
    }
}
