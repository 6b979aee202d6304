//! `oprc test-server`: tests advance its clock, restart it and make it crash, and it leaves nothing
//! behind.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use oprc_tests::{Http, Reply, eventually, guests, oprc, run};
use serde_json::{Value, json};
use tempfile::TempDir;

const HOUR_MS: u64 = 3_600_000;
const MANIFEST: &str = r#"
[[class]]
name = "Mail"
grid = "acme" # which the test server creates
component = "target/mailer.wasm"
build = "mkdir -p target && cp mailer.bin target/mailer.wasm"

[[class.schedule]]
name = "yearly"
cron = "0 0 1 1 *"
method = "bump"

[[class]]
name = "Archive"
"#;

/// A running test server.
pub(crate) struct TestServer {
    process: Child,
    /// What it has printed.
    ready: Value,
    _project: TempDir,
}

impl TestServer {
    /// Starts one with the classes `Mail` and `Archive`.
    fn start() -> Self {
        let project = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(project.path().join("oprc.toml"), MANIFEST).unwrap();
        fs::write(project.path().join("mailer.bin"), guests::mailer()).unwrap();
        Self::of(project)
    }

    pub(crate) fn of(project: TempDir) -> Self {
        let mut command = Command::new(oprc());
        command
            .arg("test-server")
            .arg(project.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        // such settings of the environment have no effect on the server
        command
            .env("OPRC_AUTH", "true")
            .env("OPRC_LISTEN", "127.0.0.1:1");
        let mut process = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap())
            .read_line(&mut line)
            .unwrap();
        let ready = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line:?}"));
        Self {
            process,
            ready,
            _project: project,
        }
    }

    pub(crate) fn address(&self, api: &str) -> std::net::SocketAddr {
        self.ready[api]
            .as_str()
            .unwrap()
            .strip_prefix("http://")
            .unwrap()
            .parse()
            .unwrap()
    }

    pub(crate) async fn control(&self, path: &str, body: Value) -> Reply {
        Http::at(self.address("control"))
            .post(path)
            .json(&body)
            .send()
            .await
    }

    async fn invoke(&self, id: &str, method: &str, arguments: Value) -> Reply {
        let path = format!("/api/v1/classes/Mail/objects/{id}/invoke/{method}");
        Http::at(self.address("url"))
            .post(path)
            .json(&arguments)
            .send()
            .await
    }

    /// Lets an object send `note` to another one after a delay.
    async fn post(&self, to: &str, delay_ms: u64) {
        let arguments = json!(["Mail", to, "note", "[7]", delay_ms, null]);
        self.invoke("sender", "post", arguments).await.expect(204);
    }

    /// The number of notes that an object has got.
    async fn notes(&self, id: &str) -> Value {
        self.invoke(id, "count", json!([])).await.ok().json()
    }

    /// The directory with the files of the server, from the arguments of its process.
    fn dir(&self) -> PathBuf {
        let parent = format!("PPid:\t{}\n", self.process.id());
        for entry in fs::read_dir("/proc").unwrap().flatten() {
            let read = |name: &str| fs::read_to_string(entry.path().join(name)).unwrap_or_default();
            if read("status").contains(&parent) {
                let arguments = read("cmdline");
                let mut arguments = arguments
                    .split('\0')
                    .skip_while(|argument| *argument != "--dir");
                return arguments.nth(1).unwrap().into();
            }
        }
        panic!("{} has no child process", self.process.id());
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait();
    }
}

#[test]
fn timers_and_schedules_run_when_the_clock_is_advanced() {
    let server = TestServer::start();
    assert_eq!(server.ready["classes"], json!(["Mail", "Archive"]));
    run(async {
        server.post("receiver", HOUR_MS).await;
        server
            .control("/advance", json!({ "ms": HOUR_MS / 2 }))
            .await
            .ok();
        assert_eq!(server.notes("receiver").await, 0);
        let now = server
            .control("/advance", json!({ "ms": HOUR_MS / 2 }))
            .await
            .ok();
        assert_eq!(
            server.notes("receiver").await,
            1,
            "the message has run when the response arrives"
        );
        let later = server
            .control("/advance", json!({ "ms": 366 * 24 * HOUR_MS }))
            .await
            .ok();
        let passed_ms =
            later.json()["now_ms"].as_u64().unwrap() - now.json()["now_ms"].as_u64().unwrap();
        assert!(
            (366 * 24 * HOUR_MS..367 * 24 * HOUR_MS).contains(&passed_ms),
            "{passed_ms}"
        );
        let yearly = Http::at(server.address("url"))
            .get("/api/v1/classes/Mail/objects/yearly")
            .send()
            .await;
        assert_eq!(yearly.ok().json()["fields"]["n"], 1);
    });
}

#[test]
fn crash_and_restart_lose_and_repeat_nothing() {
    let server = TestServer::start();
    run(async {
        let advanced = server
            .control("/advance", json!({ "ms": 24 * HOUR_MS }))
            .await
            .ok();
        for (count, point) in (1..).zip(["before-turn", "before-commit", "after-turn"]) {
            server.control("/crash", json!({ "at": point })).await.ok();
            server.post("receiver", HOUR_MS).await;
            server
                .control("/advance", json!({ "ms": HOUR_MS }))
                .await
                .ok();
            assert_eq!(server.notes("receiver").await, count, "{point}");
        }
        let restarted = server.control("/restart", json!({})).await.ok();
        assert_eq!(server.notes("receiver").await, 3);
        let time = |reply: &Reply| reply.json()["now_ms"].as_u64().unwrap();
        assert!(
            time(&restarted) >= time(&advanced) + 3 * HOUR_MS,
            "the clock does not go back"
        );
    });
}

#[test]
fn wrong_requests_are_rejected() {
    let server = TestServer::start();
    run(async {
        let unknown = server
            .control("/crash", json!({ "at": "somewhere" }))
            .await
            .expect(400)
            .json();
        assert!(
            unknown["detail"]
                .as_str()
                .unwrap()
                .contains("before-commit"),
            "{unknown}"
        );
        server
            .control("/advance", json!({ "ms": u64::MAX }))
            .await
            .expect(400);
        server
            .control("/advance", json!({ "ms": -1 }))
            .await
            .expect(422);
        // what a web page can send to another origin
        let control = Http::at(server.address("control"));
        control
            .post("/restart")
            .body("text/plain", "{}")
            .send()
            .await
            .expect(415);
        control
            .post("/restart")
            .host("evil.example")
            .json(&json!({}))
            .send()
            .await
            .expect(421);
    });
}

#[test]
fn server_and_its_files_end_with_the_command() {
    for is_killed in [false, true] {
        let mut server = TestServer::start();
        let dir = server.dir();
        let address = server.address("url");
        assert!(dir.join("data").is_dir());
        if is_killed {
            server.process.kill().unwrap();
        }
        drop(server);
        run(eventually("nothing is left", || async {
            let is_gone = !dir.exists() && TcpStream::connect(address).is_err();
            is_gone.then_some(())
        }));
    }
}
