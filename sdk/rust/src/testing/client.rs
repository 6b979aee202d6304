//! Calls the classes of a test server.

use std::io::{BufRead as _, BufReader};
use std::marker::PhantomData;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::wire::{
    open, open_exact, path_character, read_response, read_whole_response, unique_id,
};
use crate::bindings::odgm::objects::{Error as Refusal, Problem};
use crate::bindings::odgm::types::ObjectRef;
use crate::calls::{Address, Answer, CallError, Callee, Checked, StartsWorkflows, Target, decode};
use crate::http::{Request, Response, TestRequest};

/// Time for which a call is repeated while the server starts again.
const RETRY_TIME: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Time for which a test waits for the end of a workflow, or for an event.
const WAIT_TIME: Duration = Duration::from_secs(30);
/// HTTP status of a call that the server cannot run yet, because it recovers from a crash.
const UNAVAILABLE: u16 = 503;

/// Calls a [`TestServer`](super::TestServer) as one user, or with all rights.
#[derive(Debug, Clone)]
pub struct TestClient {
    pub(super) address: String,
    /// The header line with the user's token; empty for the test itself.
    credentials: String,
}

/// The target of calls that a test waits for.
#[derive(Debug, Clone)]
pub struct TestCalls {
    client: TestClient,
    /// The path of the calls, without the name of the method.
    path: String,
}

/// The target of calls that a test does not wait for.
#[derive(Debug, Clone)]
pub struct TestStarts(TestCalls);

/// A workflow that a test has started.
pub struct TestWorkflow<A> {
    client: TestClient,
    method: &'static str,
    /// The path of its invocation.
    path: String,
    answer: PhantomData<A>,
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

impl TestClient {
    pub(super) fn new(address: String, credentials: String) -> Self {
        Self {
            address,
            credentials,
        }
    }

    /// Returns an object, like [`Class::at`](crate::Class::at). Its methods panic at a failure that
    /// they do not declare. Tests share a server, so each needs [ids of its own](unique_id).
    pub fn at<C: Callee>(&self, id: impl Address) -> C::Methods<TestCalls> {
        C::methods_on(self.methods::<C>(id))
    }

    /// Like [`Self::at`], but the methods return those failures, such as `denied`.
    pub fn try_at<C: Callee>(&self, id: impl Address) -> C::Methods<Checked<TestCalls>> {
        C::methods_on(Checked(self.methods::<C>(id)))
    }

    /// Like [`Self::at`], for the functions of a class.
    pub fn functions<C: Callee>(&self) -> C::Functions<TestCalls> {
        C::functions_on(self.calls(format!("/api/v1/classes/{}/functions", C::NAME)))
    }

    /// Like [`Self::try_at`], for the functions of a class.
    pub fn try_functions<C: Callee>(&self) -> C::Functions<Checked<TestCalls>> {
        let calls = self.calls(format!("/api/v1/classes/{}/functions", C::NAME));
        C::functions_on(Checked(calls))
    }

    /// Returns an object whose workflows start, and return a [`TestWorkflow`] at once.
    pub fn workflow<C: Callee>(&self, id: impl Address) -> C::Methods<TestStarts> {
        C::methods_on(TestStarts(self.methods::<C>(id)))
    }

    /// Sends a request to the HTTP handler of a class. The URL of the request is the path below
    /// that of the handler, such as `/polls/lunch?open=1`. An `Authorization` header replaces the
    /// token of this client. Redirects are not followed.
    ///
    /// # Panics
    /// If the URL is not a path, or there is no response.
    #[track_caller]
    pub fn fetch<C: Callee>(&self, request: Request) -> Response {
        let request = TestRequest::new(request);
        let has = |name: &str| request.headers.iter().any(|(own, _)| own == name);
        let mut lines = String::new();
        if !has("host") {
            lines += &format!("Host: {}\r\n", self.address);
        }
        if !has("authorization") {
            lines += &self.credentials;
        }
        for (name, value) in &request.headers {
            if name != "content-length" {
                lines += &format!("{name}: {}\r\n", String::from_utf8_lossy(value));
            }
        }
        let path = format!("/api/v1/classes/{}/http{}", C::NAME, request.target);
        open_exact(&self.address, &request.method, &path, &lines, &request.body)
            .and_then(read_whole_response)
            .expect("the test server runs")
    }

    /// Like [`Self::fetch`], for a request with JSON and no other headers. Returns the status and
    /// the body.
    pub fn request<C: Callee>(&self, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let path = format!("/api/v1/classes/{}/http{path}", C::NAME);
        let response = open(&self.address, method, &path, &self.credentials, body);
        response
            .and_then(read_response)
            .expect("the test server runs")
    }

    /// Returns the events of an object and the output of its tasks, from the first one. They have
    /// no end, so `take` those that you expect.
    ///
    /// # Panics
    /// If the next one does not come in time, or the server restarts. Users cannot read events.
    pub fn events<C: Callee>(&self, id: impl Address) -> Box<dyn Iterator<Item = Event>> {
        let path = format!("{}/events?since=oldest", object_path::<C>(id));
        let stream = open(&self.address, "GET", &path, &self.credentials, &[]);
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
        Box::new(std::iter::repeat_with(next_commit).flatten())
    }

    fn methods<C: Callee>(&self, id: impl Address) -> TestCalls {
        self.calls(format!("{}/invoke", object_path::<C>(id)))
    }

    fn calls(&self, path: String) -> TestCalls {
        let client = self.clone();
        TestCalls { client, path }
    }

    /// Sends a request until the server can run it. The idempotency key makes it take effect once.
    fn send(
        &self,
        verb: &str,
        path: &str,
        headers: &str,
        payload: &[u8],
    ) -> Result<(u16, Vec<u8>), Refusal> {
        let headers = format!(
            "{}{headers}Accept: application/json\r\nIdempotency-Key: {}\r\n",
            self.credentials,
            unique_id()
        );
        let end = Instant::now() + RETRY_TIME;
        let (status, body) = loop {
            match open(&self.address, verb, path, &headers, payload).and_then(read_response) {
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

fn object_path<C: Callee>(id: impl Address) -> String {
    let ObjectRef { class, id } = id.of::<C>();
    let id: String = id.bytes().map(path_character).collect();
    format!("/api/v1/classes/{class}/objects/{id}")
}

fn error_of(problem: &Value) -> Refusal {
    let text = |name: &str| problem[name].as_str().unwrap_or_default().to_owned();
    if let Some(stack) = problem["backtrace"].as_str() {
        // the test harness shows this if the test fails
        eprintln!("{}: {}\n{stack}", text("subject"), text("detail"));
    }
    match text("code").as_str() {
        "function-error" => Refusal::Failed(problem["error"].to_string()),
        code => Refusal::Problem(Problem {
            code: code.to_owned(),
            detail: text("detail"),
        }),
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

impl TestCalls {
    fn call<A: Answer>(&self, method: &str, payload: &[u8]) -> Result<A::Declared, CallError> {
        let path = format!("{}/{method}", self.path);
        let response = self.client.send("POST", &path, "", payload);
        decode::<A>(method, response.map(|(_, body)| body))
    }
}

impl<A: Answer> Target<A> for TestCalls {
    type Output = A::Declared;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> A::Declared {
        let result = self.call::<A>(method, &payload);
        result.unwrap_or_else(|error| panic!("the call of {method} has no result: {error}"))
    }
}

impl<A: Answer> Target<A> for Checked<TestCalls> {
    type Output = Result<A::Declared, CallError>;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> Self::Output {
        self.0.call::<A>(method, &payload)
    }
}

impl<A: Answer> Target<A> for TestStarts {
    type Output = TestWorkflow<A>;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> TestWorkflow<A> {
        let TestCalls { client, path } = &self.0;
        let path = format!("{path}/{method}");
        let response = client.send("POST", &path, "Prefer: respond-async\r\n", &payload);
        let (_, body) = response.unwrap_or_else(|error| panic!("cannot start {method}: {error}"));

        let invocation: Value = serde_json::from_slice(&body).unwrap_or_default();
        let id = invocation["id"].as_str().expect("an invocation has an id");
        TestWorkflow {
            client: client.clone(),
            method,
            path: format!("/api/v1/invocations/{id}"),
            answer: PhantomData,
        }
    }
}

impl StartsWorkflows for TestStarts {}

impl<A: Answer> TestWorkflow<A> {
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
    /// If it has ended with the failure of a step, or its result has another type.
    ///
    /// # Panics
    /// If it is paused, or does not end within 30 seconds.
    pub fn result(&self) -> Result<A::Declared, CallError> {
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
        let ended = match &invocation["problem"] {
            Value::Null => Ok(invocation["result"].to_string().into_bytes()),
            problem => Err(error_of(problem)),
        };
        decode::<A>(self.method, ended)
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

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread::{JoinHandle, spawn};

    use super::*;

    #[oprc::interface(name = "C")]
    trait Stock {
        fn take(&mut self, count: u32, note: &str) -> Result<u64, [u32; 1]>;
        fn quote();
    }

    /// A server that gives each connection the next response. Returns what it has received.
    fn serve(responses: &'static [&'static str]) -> (TestClient, JoinHandle<Vec<String>>) {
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
        (TestClient::new(address, String::new()), received)
    }

    #[test]
    fn call_is_repeated_under_its_key_until_the_server_responds() {
        let (server, received) =
            serve(&["", "HTTP/1.0 503 x\r\n\r\n{}", "HTTP/1.0 200 OK\r\n\r\n5"]);
        assert_eq!(server.at::<Stock>("a/b").take(2, "x"), Ok(5));

        let received = received.join().unwrap();
        assert_eq!((&received[0], &received[1]), (&received[1], &received[2]));
        let request = &received[0];
        assert!(request.starts_with("POST /api/v1/classes/C/objects/a%2Fb/invoke/take "));
        assert!(request.contains("\r\nIdempotency-Key: "));
        assert!(request.ends_with("\r\n\r\n{\"count\":2,\"note\":\"x\"}"));
    }

    #[test]
    fn errors_of_methods_and_problems_differ() {
        let (server, _) = serve(&[
            "HTTP/1.0 422 x\r\n\r\n{\"code\":\"function-error\",\"error\":[3]}",
            "HTTP/1.0 404 x\r\n\r\n{\"code\":\"not-found\",\"detail\":\"no such class\"}",
        ]);
        assert_eq!(server.at::<Stock>("tea").take(5, ""), Err([3]));
        let problem = CallError::Problem {
            code: "not-found".to_owned(),
            detail: "no such class".to_owned(),
        };
        assert_eq!(server.try_functions::<Stock>().quote(), Err(problem));
    }
}
