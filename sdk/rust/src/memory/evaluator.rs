//! The child process `oprc test-queries`, which evaluates queries and unique indexes with the code
//! of a server. All tests of a process share it, and it ends when this process does.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{LazyLock, Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use crate::registry;

/// The error says why the process could not be started.
static PROCESS: LazyLock<Result<Mutex<Pipes>, String>> = LazyLock::new(|| start().map(Mutex::new));

#[derive(Serialize)]
pub(super) struct Request<'r> {
    /// The number of a set of objects in the child process.
    pub(super) world: u32,
    /// The objects that have changed since the last request with this number.
    pub(super) changes: Vec<ObjectChange>,
    pub(super) action: Action<'r>,
}

#[derive(Serialize)]
pub(super) struct ObjectChange {
    pub(super) class: String,
    pub(super) id: String,
    /// The JSON of each field. None if the object no longer exists.
    pub(super) fields: Option<BTreeMap<String, String>>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Action<'r> {
    Query { class: &'r str, request: &'r str },
    CheckUnique,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Reply {
    /// With the JSON result of a query.
    Done(String),
    /// The request of a query cannot be parsed.
    Malformed(String),
    /// No request can succeed, for example because the manifest is not valid.
    Unusable(String),
    Problem {
        code: String,
        detail: String,
        hint: String,
    },
}

struct Pipes {
    requests: ChildStdin,
    replies: BufReader<ChildStdout>,
}

/// The program that tests start.
pub(crate) fn program() -> std::ffi::OsString {
    std::env::var_os("OPRC_BINARY")
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| "oprc".into())
}

/// Sends a request and waits for the reply. The error says what the user must do.
pub(super) fn send(request: &Request<'_>) -> Result<Reply, String> {
    let pipes = PROCESS.as_ref().map_err(String::clone)?;
    let mut pipes = pipes.lock().unwrap_or_else(PoisonError::into_inner);
    pipes.exchange(request).map_err(|_| ended())
}

fn start() -> Result<Pipes, String> {
    let mut command = Command::new(program());
    // Cargo runs tests in the directory of their package.
    command.args(["test-queries", "."]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    // Settings for other servers would make the tests depend on the environment.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("OPRC_") && !text.starts_with("OPRC_LOG") {
            command.env_remove(&name);
        }
    }
    let mut child = command.spawn().map_err(|error| {
        format!(
            "queries and unique indexes in unit tests need the program oprc, but {:?} cannot be \
             started: {error}; add oprc to the PATH, or set OPRC_BINARY",
            program()
        )
    })?;

    let mut pipes = Pipes {
        requests: child.stdin.take().expect("the input is a pipe"),
        replies: BufReader::new(child.stdout.take().expect("the output is a pipe")),
    };
    let schemas = registry::classes().map(|it| (it.name, (it.state_schema)().to_string()));
    let written = pipes.write_line(&BTreeMap::from_iter(schemas));
    written.map(|()| pipes).map_err(|_| ended())
}

fn ended() -> String {
    format!(
        "{:?} has ended, and its messages say why; if it does not know the command \
         `test-queries`, it is older than this SDK and needs an update",
        program()
    )
}

impl Pipes {
    fn write_line(&mut self, value: &impl Serialize) -> io::Result<()> {
        let line = serde_json::to_string(value)? + "\n";
        self.requests.write_all(line.as_bytes())
    }

    fn exchange(&mut self, request: &Request<'_>) -> io::Result<Reply> {
        self.write_line(request)?;
        let mut line = String::new();
        self.replies.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }
}
