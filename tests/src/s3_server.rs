//! A real S3 server on loopback: moto, from the folder where `scripts/setup --all` installs it.

use std::path::Path;

use crate::files::tool_dir;
use crate::http::Http;
use crate::process::Process;
use crate::requirements::require;
use crate::test_dirs::free_port;
use crate::waiting::{PATIENCE, within};

/// While moto does not check signatures, it reads only the service and the region from this header.
const UNSIGNED: &str = "AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/s3/aws4_request";

/// A server with one bucket, and one key that may list, read, write and delete. It is killed when
/// this is dropped.
pub struct S3Server {
    _process: Process,
    port: u16,
    bucket: String,
    endpoint: String,
    key_id: String,
    secret: String,
}

impl S3Server {
    /// Starts a server whose log is in `dir`.
    ///
    /// # Panics
    /// If moto is not installed, or does not start.
    pub async fn start(bucket: &str, dir: &Path) -> Self {
        let venv = tool_dir("moto").filter(|venv| venv.join(".tools").exists());
        let venv = require("moto", venv);
        let port = free_port();
        let script = include_str!("s3_server.py");
        let args = ["-I", "-c", script, &port.to_string(), bucket].map(str::to_owned);
        let python = venv.join("bin/python");
        let log = dir.join("s3.log");
        let mut process = Process::spawn_as(None, &[], "moto", &python, &args, &log);
        // Python needs some seconds of processor time for its imports.
        let (key_id, secret) = within(4 * PATIENCE, "the S3 server is ready", || {
            assert!(process.status().is_none(), "{}", process.log());
            std::future::ready(key_in(&process.log()))
        })
        .await;
        Self {
            _process: process,
            port,
            bucket: bucket.to_owned(),
            endpoint: format!("http://127.0.0.1:{port}"),
            key_id,
            secret,
        }
    }

    /// The environment of a client. Later entries of the caller can replace these.
    pub fn env(&self) -> Vec<(&str, &str)> {
        vec![
            ("AWS_ENDPOINT_URL", &self.endpoint),
            ("AWS_ACCESS_KEY_ID", &self.key_id),
            ("AWS_SECRET_ACCESS_KEY", &self.secret),
        ]
    }

    /// Replaces the content of an object, or deletes the object. No client may use the server
    /// meanwhile.
    pub async fn tamper(&self, key: &str, content: Option<&'static str>) {
        self.accept_unsigned_requests("inf").await;
        let path = format!("/{}/{key}", self.bucket);
        let (call, status) = match content {
            Some(content) => (self.http().put(path).octets(content), 200),
            None => (self.http().delete(path), 204),
        };
        let call = call.header("authorization", UNSIGNED);
        call.send().await.expect(status);
        self.accept_unsigned_requests("0").await;
    }

    /// A client for one request: moto closes each connection after its response.
    fn http(&self) -> Http {
        Http::to(self.port)
    }

    async fn accept_unsigned_requests(&self, count: &'static str) {
        let call = self.http().post("/moto-api/reset-auth").octets(count);
        call.send().await.expect(200);
    }
}

/// The id and the secret of the key, once the server has printed both.
fn key_in(log: &str) -> Option<(String, String)> {
    let (_, rest) = log.split_once("ready ")?;
    let (key, _) = rest.split_once(" .")?;
    let (id, secret) = key.split_once(' ')?;
    Some((id.to_owned(), secret.to_owned()))
}
