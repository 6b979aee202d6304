//! Tests of a class with a real server. Its data is in memory, and tests move its clock.
//!
//! ```ignore
//! #[test]
//! fn order_expires_after_an_hour() {
//!     let server = TestServer::shared();
//!     let order = server.object("Order");
//!     order.call::<()>("place", (3, "red")).unwrap();
//!     server.advance(Duration::from_secs(3600));
//!     assert_eq!(order.call::<String>("status", ()).unwrap(), "expired");
//! }
//! ```
//!
//! The program `oprc` must be in the `PATH`, or the environment variable `OPRC_BINARY` names it.

use std::collections::hash_map::RandomState;
use std::ffi::OsString;
use std::hash::BuildHasher as _;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::object::{parse_result, to_payload, with_typed_error};
use crate::{CallError, Target};

/// Time for which a call is repeated while the server starts again.
const RETRY_TIME: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Time for which a test waits for the end of a workflow, or for an event.
const WAIT_TIME: Duration = Duration::from_secs(30);
/// HTTP status of a call that runs later.
const ACCEPTED: u16 = 202;
/// HTTP status of a call that the server cannot run yet, because it recovers from a crash.
const UNAVAILABLE: u16 = 503;

/// A server with the classes of one or more projects. Dropping it ends the server.
///
/// All methods panic if the server does not do what they request.
#[derive(Debug)]
pub struct TestServer {
    /// The server ends when the standard input of this process closes, so also when the tests are
    /// killed.
    process: Child,
    address: String,
    control_address: String,
    mesh: Option<String>,
}

/// Calls a [`TestServer`] as one user. [`TestServer::as_user`] returns it.
#[derive(Debug, Clone)]
pub struct TestClient<'s> {
    server: &'s TestServer,
    /// The header line with the user's token; empty for the test itself, which may do anything.
    credentials: String,
}

/// An object on a [`TestServer`].
#[derive(Debug, Clone)]
pub struct TestObject<'s> {
    client: TestClient<'s>,
    class: String,
    id: String,
}

/// A workflow that a test has started.
#[derive(Debug, Clone)]
pub struct TestWorkflow<'s> {
    client: TestClient<'s>,
    method: String,
    /// The path of its invocation.
    path: String,
}

/// What a method has emitted, or a task has published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// Its topic.
    pub topic: String,
    /// Its value.
    pub payload: Value,
    /// The key and the attempt of the task; none for the event of a method.
    pub task: Option<(String, u64)>,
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
        Self::start_program(
            &std::env::var_os("OPRC_BINARY").unwrap_or_else(|| "oprc".into()),
            projects,
        )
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
            address: address("url"),
            control_address: address("control"),
            mesh: ready["mesh"].as_str().map(str::to_owned),
            process,
        }
    }

    /// The URL of the server, for other clients.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The endpoint on which workers join. `None` unless a manifest has `[class.external]`.
    pub fn mesh(&self) -> Option<&str> {
        self.mesh.as_deref()
    }

    /// Returns a client of a signed-in user, to whom the rules of production apply: it reaches only
    /// public methods, and only if `authorize` agrees.
    ///
    /// `user` is an id such as `"ann"`, or claims such as
    /// `Json::from_iter([("sub", "ann"), ("plan", "pro")])`.
    pub fn as_user(&self, user: impl Into<Value>) -> TestClient<'_> {
        let claims = match user.into() {
            Value::String(id) => json!({ "sub": id }),
            claims => claims,
        };
        assert!(
            claims["sub"].is_string(),
            "the claims of a user need its id as `sub`: {claims}"
        );

        // an unsecured JWT (RFC 7519, section 6)
        let [header, claims] = [json!({ "alg": "none" }), claims]
            .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
        TestClient {
            server: self,
            credentials: format!("Authorization: Bearer {header}.{claims}.\r\n"),
        }
    }

    fn client(&self) -> TestClient<'_> {
        TestClient {
            server: self,
            credentials: String::new(),
        }
    }

    /// A new object of a class, with an id of its own.
    pub fn object(&self, class: &str) -> TestObject<'_> {
        self.client().object(class)
    }

    /// The object of a class with this id. Other tests can use the same one.
    pub fn object_with_id(&self, class: &str, id: &str) -> TestObject<'_> {
        self.client().object_with_id(class, id)
    }

    /// Calls a function of a class, which runs without an object. `arguments` is a tuple such as
    /// `(3, "red")`, or `()`.
    ///
    /// # Errors
    /// If the function returns an error or cannot run, or if its result is not an `R`.
    pub fn call<R: DeserializeOwned>(
        &self,
        class: &str,
        function: &str,
        arguments: impl Serialize,
    ) -> Result<R, CallError> {
        self.client().call(class, function, arguments)
    }

    /// Advances the clock, and waits until the messages, timers, schedules and workflows that are
    /// due have run.
    pub fn advance(&self, time: Duration) {
        self.control(
            "advance",
            &json!({ "ms": u64::try_from(time.as_millis()).unwrap_or(u64::MAX) }),
        );
    }

    /// Waits until no message, timer or schedule is due, no task runs, and all workflows wait.
    pub fn wait_until_idle(&self) {
        self.control("wait-until-idle", &json!({}));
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

impl<'s> TestClient<'s> {
    /// A new object of a class, with an id of its own.
    pub fn object(&self, class: &str) -> TestObject<'s> {
        self.object_with_id(class, &random_text())
    }

    /// The object of a class with this id.
    pub fn object_with_id(&self, class: &str, id: &str) -> TestObject<'s> {
        TestObject {
            client: self.clone(),
            class: class.to_owned(),
            id: id.to_owned(),
        }
    }

    /// Calls a function of a class.
    ///
    /// # Errors
    /// Those of [`TestServer::call`].
    pub fn call<R: DeserializeOwned>(
        &self,
        class: &str,
        function: &str,
        arguments: impl Serialize,
    ) -> Result<R, CallError> {
        let path = format!("/api/v1/classes/{class}/functions/{function}");
        self.invoke(&path, function, &to_payload(function, &arguments))
    }

    /// Makes a call and waits for its result, also if the server only accepts it because it is a
    /// workflow.
    fn invoke<R: DeserializeOwned>(
        &self,
        path: &str,
        method: &str,
        payload: &[u8],
    ) -> Result<R, CallError> {
        match self.send("POST", path, "", payload)? {
            (ACCEPTED, body) => TestWorkflow::accepted(self, method, &body).result(),
            (_, body) => parse_result(method, &body),
        }
    }

    /// Sends a request until the server can run it. The idempotency key makes it take effect once.
    fn send(
        &self,
        verb: &str,
        path: &str,
        headers: &str,
        payload: &[u8],
    ) -> Result<(u16, Vec<u8>), CallError> {
        let headers = format!(
            "{}{headers}Accept: application/json\r\nIdempotency-Key: {}\r\n",
            self.credentials,
            random_text()
        );
        let end = Instant::now() + RETRY_TIME;
        let (status, body) = loop {
            match open(&self.server.address, verb, path, &headers, payload).and_then(read_response)
            {
                Ok((UNAVAILABLE, _)) if Instant::now() < end => {}
                Ok(response) => break response,
                Err(error) => assert!(
                    Instant::now() < end,
                    "the test server does not respond: {error}"
                ),
            }
            sleep(RETRY_PAUSE);
        };
        if status < 300 {
            return Ok((status, body));
        }
        Err(error_of(&serde_json::from_slice(&body).unwrap_or_default()))
    }
}

fn error_of(problem: &Value) -> CallError {
    let text = |name: &str| problem[name].as_str().unwrap_or_default().to_owned();
    if let Some(stack) = problem["backtrace"].as_str() {
        // the test harness shows this if the test fails
        eprintln!("{}: {}\n{stack}", text("subject"), text("detail"));
    }
    match text("code").as_str() {
        "function-error" => CallError::Method(problem["error"].to_string()),
        code => CallError::Problem {
            code: code.to_owned(),
            detail: text("detail"),
        },
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait(); // an error means that it has ended
    }
}

impl<'s> TestObject<'s> {
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Calls a method and waits for the result. `arguments` is a tuple such as `(3, "red")`, or
    /// `()`.
    ///
    /// # Errors
    /// If the method returns an error or cannot run, or if its result is not an `R`.
    pub fn call<R: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Result<R, CallError> {
        let path = format!("{}/invoke/{method}", self.path());
        self.client
            .invoke(&path, method, &to_payload(method, &arguments))
    }

    /// Starts a workflow, and does not wait for it.
    ///
    /// # Panics
    /// If the server does not accept the call.
    pub fn start(&self, method: &str, arguments: impl Serialize) -> TestWorkflow<'s> {
        let path = format!("{}/invoke/{method}", self.path());
        let payload = to_payload(method, &arguments);
        let response = self
            .client
            .send("POST", &path, "Prefer: respond-async\r\n", &payload);
        let (_, body) = response.unwrap_or_else(|error| panic!("cannot start {method}: {error}"));
        TestWorkflow::accepted(&self.client, method, &body)
    }

    /// Returns the events of this object and the output of its tasks, from the first one. They have
    /// no end, so `take` those that you expect.
    ///
    /// # Panics
    /// If the next one does not come in time, or the server restarts. Users cannot read events.
    pub fn events(&self) -> impl Iterator<Item = Event> + use<> {
        let path = format!("{}/events?since=oldest", self.path());
        let client = &self.client;
        let stream = open(
            &client.server.address,
            "GET",
            &path,
            &client.credentials,
            &[],
        );
        let mut lines = BufReader::new(stream.expect("the test server runs")).lines();
        let next_commit = move || {
            let end = Instant::now() + WAIT_TIME;
            let mut line = String::new();
            // An idle stream has comments, so a read does not block for ever.
            while Instant::now() < end {
                let next = lines.next().and_then(Result::ok);
                line = next.unwrap_or_else(|| panic!("{path} has ended: {line}"));
                if let Some(document) = line.strip_prefix("data:") {
                    return events_of(&serde_json::from_str(document).unwrap_or_default());
                }
            }
            panic!("{path} has had no further event for {WAIT_TIME:?}")
        };
        std::iter::repeat_with(next_commit).flatten()
    }

    fn path(&self) -> String {
        let id: String = self.id.bytes().map(path_character).collect();
        format!("/api/v1/classes/{}/objects/{id}", self.class)
    }
}

fn events_of(commit: &Value) -> Vec<Event> {
    let Some(emitted) = commit["emitted"].as_array() else {
        panic!("the events are not complete: {commit}");
    };
    let key = commit["task"]["key"].as_str();
    let event = |emitted: &Value| Event {
        topic: emitted["topic"].as_str().unwrap_or_default().to_owned(),
        payload: emitted["payload"].clone(),
        task: key
            .map(str::to_owned)
            .zip(commit["task"]["attempt"].as_u64()),
    };
    emitted.iter().map(event).collect()
}

impl<'s> TestWorkflow<'s> {
    fn accepted(client: &TestClient<'s>, method: &str, body: &[u8]) -> Self {
        let invocation: Value = serde_json::from_slice(body).unwrap_or_default();
        let id = invocation["id"].as_str().expect("an invocation has an id");
        Self {
            client: client.clone(),
            method: method.to_owned(),
            path: format!("/api/v1/invocations/{id}"),
        }
    }

    /// Returns `pending`, `running`, `paused`, `done` or `failed`. A workflow that waits is
    /// `running`.
    pub fn state(&self) -> String {
        let invocation = self.send("GET", "");
        invocation["state"].as_str().unwrap_or_default().to_owned()
    }

    /// Cancels the workflow. It can then compensate, and decides its result itself.
    pub fn cancel(&self) {
        self.send("POST", "/cancel");
    }

    /// Waits until the workflow has ended.
    ///
    /// # Errors
    /// If it has failed, or its result is not an `R`.
    ///
    /// # Panics
    /// If it is paused, or does not end within 30 seconds.
    pub fn result<R: DeserializeOwned>(&self) -> Result<R, CallError> {
        let invocation = self.send("GET", &format!("?wait={}s", WAIT_TIME.as_secs()));
        assert!(
            invocation["state"] != "paused",
            "the workflow {} is paused: {}",
            self.method,
            invocation["problem"]
        );
        assert!(
            matches!(invocation["state"].as_str(), Some("done" | "failed")),
            "the workflow {} has not ended; send its signal, or advance the clock: {invocation}",
            self.method
        );
        match &invocation["problem"] {
            Value::Null => parse_result(&self.method, invocation["result"].to_string().as_bytes()),
            problem => Err(error_of(problem)),
        }
    }

    /// Sends a request to the path of the invocation and `rest`, and returns the invocation.
    fn send(&self, verb: &str, rest: &str) -> Value {
        let response = self
            .client
            .send(verb, &format!("{}{rest}", self.path), "", &[]);
        let (_, body) =
            response.unwrap_or_else(|error| panic!("the workflow {}: {error}", self.method));
        serde_json::from_slice(&body).expect("an invocation is JSON")
    }
}

impl Target for TestObject<'_> {
    type Output<R, E> = Result<R, CallError<E>>;

    fn invoke<R: DeserializeOwned, E: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Self::Output<R, E> {
        with_typed_error(method, self.call(method, arguments))
    }
}

/// Sends a request with JSON. Returns the connection, for the response.
fn open(
    address: &str,
    verb: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    // with HTTP/1.0, the response ends with the connection
    let head = format!(
        "{verb} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat())?;
    Ok(stream)
}

/// Returns the status and the body.
fn read_response(mut stream: TcpStream) -> io::Result<(u16, Vec<u8>)> {
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    let parsed = parse_response(&response).map(|(status, body)| (status, body.to_owned()));
    parsed.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the response is not complete"))
}

fn parse_response(response: &[u8]) -> Option<(u16, &[u8])> {
    let head_end = response
        .windows(4)
        .position(|window| window == b"\r\n\r\n")?;
    let status = std::str::from_utf8(response.get(9..12)?)
        .ok()?
        .parse()
        .ok()?;
    Some((status, &response[head_end + 4..]))
}

fn path_character(byte: u8) -> String {
    match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    }
}

fn random_text() -> String {
    format!(
        "{:016x}{:016x}",
        RandomState::new().hash_one(0),
        RandomState::new().hash_one(1)
    )
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread::spawn;

    use super::*;

    /// A server that gives each connection the next response. Returns what it has received.
    fn serve(
        responses: &'static [&'static str],
    ) -> (TestServer, std::thread::JoinHandle<Vec<String>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let received = spawn(move || {
            let answer = |response: &&str| {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = [0; 4096];
                let length = stream.read(&mut request).unwrap();
                stream.write_all(response.as_bytes()).unwrap();
                String::from_utf8_lossy(&request[..length]).into_owned()
            };
            responses.iter().map(answer).collect()
        });
        let process = Command::new("true").stdin(Stdio::piped()).spawn().unwrap();
        (
            TestServer {
                process,
                control_address: address.clone(),
                mesh: None,
                address,
            },
            received,
        )
    }

    #[test]
    fn call_is_repeated_under_its_key_until_the_server_responds() {
        let (server, received) =
            serve(&["", "HTTP/1.0 503 x\r\n\r\n{}", "HTTP/1.0 200 OK\r\n\r\n5"]);
        assert_eq!(
            server.object_with_id("C", "a/b").call("add", (2, "x")),
            Ok(5)
        );
        let received = received.join().unwrap();
        assert_eq!((&received[0], &received[1]), (&received[1], &received[2]));
        assert!(
            received[0].starts_with("POST /api/v1/classes/C/objects/a%2Fb/invoke/add HTTP/1.0\r\n")
        );
        assert!(
            received[0].contains("\r\nIdempotency-Key: ")
                && received[0].ends_with("\r\n\r\n[2,\"x\"]")
        );
    }

    #[test]
    fn errors_of_methods_and_problems_differ() {
        let (server, _) = serve(&[
            "HTTP/1.0 422 x\r\n\r\n{\"code\":\"function-error\",\"error\":{\"left\":3}}",
            "HTTP/1.0 404 x\r\n\r\n{\"code\":\"not-found\",\"detail\":\"no such class\"}",
        ]);
        let error = server.object("C").call::<()>("m", ()).unwrap_err();
        assert_eq!(error, CallError::Method("{\"left\":3}".to_owned()));
        let error = server.call::<()>("C", "f", ()).unwrap_err();
        assert_eq!(
            error,
            CallError::Problem {
                code: "not-found".to_owned(),
                detail: "no such class".to_owned()
            }
        );
    }

    #[test]
    fn declared_method_returns_its_own_error() {
        crate::class! {
            struct Stock {
                fn take_all(count: u32) -> Result<u64, [u32; 1]>;
            }
        }
        let (server, received) =
            serve(&["HTTP/1.0 422 x\r\n\r\n{\"code\":\"function-error\",\"error\":[3]}"]);
        let stock = Stock(server.object_with_id("Stock", "tea"));
        assert_eq!(stock.take_all(5), Err(CallError::Method([3])));
        assert!(received.join().unwrap()[0].contains("/tea/invoke/take-all "));
    }

    #[test]
    #[should_panic(expected = "add oprc to the PATH")]
    fn missing_program_is_reported() {
        TestServer::start_program(&"/no/such/oprc".into(), &[]);
    }
}
