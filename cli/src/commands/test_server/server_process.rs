//! The process with the server, as `oprc test-server` sees it. After a restart or a crash, another
//! process continues with the same address, data and clock.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use super::files::TestFiles;
use super::instructions::{Instruction, Reply};
use crate::failure::{Failure, Result};

/// Time that tests can add to the clock: 100 years. Dates stay within the four digits of a year.
const ADVANCED_MS_MAX: u64 = 36_525 * 24 * 3_600 * 1_000;

/// Where a test can make the server crash.
const CRASH_POINTS: [&str; 7] = [
    "before-turn",
    "before-commit",
    "after-turn",
    "after-call",
    "after-request",
    "after-prepare",
    "after-decision",
];

/// Settings of this process that the server also gets. Others would make tests depend on the
/// environment.
const INHERITED_SETTINGS: [&str; 2] = ["OPRC_LOG", "OPRC_LOG_FORMAT"];

/// A request of a test.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Kill the server and start it again.
    Restart,
    Execute(Instruction),
}

/// The process with the server.
pub(super) struct ServerProcess {
    /// Dropped before the files, which kills the process.
    connection: Connection,
    files: TestFiles,
    address: SocketAddr,
    /// The endpoint on which workers join.
    mesh: Option<String>,
    /// Time that tests have added to the clock.
    advanced_ms: u64,
    /// A test has requested a crash since the last start.
    may_crash: bool,
}

/// A running process and its instructions.
struct Connection {
    child: Child,
    instructions: ChildStdin,
    replies: Lines<BufReader<ChildStdout>>,
}

impl ServerProcess {
    /// Starts a server with new data on a free port.
    pub(super) async fn start(mesh: Option<String>) -> Result<Self> {
        let files = TestFiles::create()?;
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let (connection, address) = Connection::open(&files, listen, mesh.as_deref(), 0).await?;
        Ok(Self {
            connection,
            files,
            address,
            mesh,
            advanced_ms: 0,
            may_crash: false,
        })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Executes a request. If the server crashes meanwhile because a test has requested that,
    /// starts it again, and waits until no message is due.
    ///
    /// # Errors
    /// The server has ended for another reason, or does not start again.
    pub(super) async fn execute(&mut self, action: &Action) -> Result<Reply> {
        let instruction = match action {
            Action::Restart => {
                self.restart().await?;
                &Instruction::WaitUntilIdle
            }
            Action::Execute(instruction) => instruction,
        };
        match instruction {
            Instruction::Advance { ms } => match advanced(self.advanced_ms, *ms) {
                Ok(advanced_ms) => self.advanced_ms = advanced_ms,
                Err(reason) => return Ok(Reply::Failed { reason }),
            },
            Instruction::CrashAt { point, pass } => {
                if let Err(reason) = check_crash_point(point, *pass) {
                    return Ok(Reply::Failed { reason });
                }
                self.may_crash = true;
            }
            Instruction::WaitUntilIdle => {}
        }
        if let Some(reply) = self.connection.send(instruction).await? {
            return Ok(reply);
        }
        self.continue_after_crash().await?;
        // the new process has the clock of the old one, but not its crash point
        let remaining = match instruction {
            Instruction::CrashAt { .. } => {
                self.may_crash = true;
                instruction
            }
            _ => &Instruction::WaitUntilIdle,
        };
        self.connection
            .send(remaining)
            .await?
            .ok_or_else(ended_unexpectedly)
    }

    /// Waits until the process has ended.
    pub(super) async fn ended(&mut self) {
        // an error also means that it does not run
        let _ = self.connection.child.wait().await;
    }

    /// Starts the server again.
    ///
    /// # Errors
    /// No test has requested a crash, or the server does not start.
    pub(super) async fn continue_after_crash(&mut self) -> Result<()> {
        if self.may_crash {
            self.restart().await
        } else {
            Err(ended_unexpectedly())
        }
    }

    async fn restart(&mut self) -> Result<()> {
        // an error means that the process has ended
        let _ = self.connection.child.kill().await;
        let mesh = self.mesh.as_deref();
        let (connection, address) =
            Connection::open(&self.files, self.address, mesh, self.advanced_ms).await?;
        self.connection = connection;
        self.address = address;
        self.may_crash = false;
        Ok(())
    }
}

impl Connection {
    /// Starts a process and waits until its server accepts requests. Returns its address, too.
    async fn open(
        files: &TestFiles,
        listen: SocketAddr,
        mesh: Option<&str>,
        advanced_ms: u64,
    ) -> Result<(Self, SocketAddr)> {
        let failed = |error: io::Error| Failure::operation("starting the server", error);
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command
            .arg("test-server-process")
            .arg("--dir")
            .arg(files.dir());
        command.args([
            "--listen",
            &listen.to_string(),
            "--advanced-ms",
            &advanced_ms.to_string(),
        ]);
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("OPRC_") && !INHERITED_SETTINGS.contains(&&*text) {
                command.env_remove(&name);
            }
        }
        command.env("OPRC_SECRETS_KEY_FILE", files.secrets_key());
        command.envs(mesh.map(|endpoint| ("OPRC_MESH_LISTEN", endpoint)));
        // the default is for a machine that only runs the server
        command.env("OPRC_DISK_RESERVE_MIB", "64");
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        // Ctrl-C in a terminal is for this process alone, which then ends the other one
        command.process_group(0);
        let mut child = command.spawn().map_err(failed)?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (instructions, output) = pipes.ok_or_else(ended_unexpectedly)?;
        let mut replies = BufReader::new(output).lines();
        let url = replies
            .next_line()
            .await
            .map_err(failed)?
            .ok_or_else(ended_unexpectedly)?;
        let address = url
            .strip_prefix("http://")
            .and_then(|address| address.parse().ok());
        let address = address
            .ok_or_else(|| Failure::Stopped(format!("{url:?} is no address of a server")))?;
        Ok((
            Self {
                child,
                instructions,
                replies,
            },
            address,
        ))
    }

    /// Sends an instruction and waits for the reply; `None` if the process has ended.
    async fn send(&mut self, instruction: &Instruction) -> Result<Option<Reply>> {
        let line = serde_json::to_string(instruction).map_err(io::Error::from)? + "\n";
        if self.instructions.write_all(line.as_bytes()).await.is_err() {
            return Ok(None);
        }
        let Ok(Some(reply)) = self.replies.next_line().await else {
            return Ok(None);
        };
        Ok(Some(serde_json::from_str(&reply).map_err(io::Error::from)?))
    }
}

fn ended_unexpectedly() -> Failure {
    Failure::Stopped("the server has ended; the messages above say why".into())
}

/// The time that tests have added to the clock after another advance.
fn advanced(before_ms: u64, ms: u64) -> Result<u64, String> {
    let sum = before_ms
        .checked_add(ms)
        .filter(|sum| *sum <= ADVANCED_MS_MAX);
    sum.ok_or_else(|| {
        format!("cannot advance the clock by {ms} ms: tests can add {ADVANCED_MS_MAX} ms in all")
    })
}

fn check_crash_point(point: &str, pass: u64) -> Result<(), String> {
    if !CRASH_POINTS.contains(&point) {
        return Err(format!(
            "there is no crash point {point:?}, only {}",
            CRASH_POINTS.join(", ")
        ));
    }
    if pass == 0 {
        Err("`pass` counts from 1".to_owned())
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_can_be_advanced_by_100_years_in_all() {
        assert_eq!(advanced(1, ADVANCED_MS_MAX - 1), Ok(ADVANCED_MS_MAX));
        assert!(advanced(1, ADVANCED_MS_MAX).is_err() && advanced(1, u64::MAX).is_err());
    }

    #[test]
    fn unknown_crash_point_is_rejected_with_the_known_ones() {
        assert_eq!(check_crash_point("after-turn", 1), Ok(()));
        assert!(check_crash_point("after-turn", 0).is_err());
        assert!(check_crash_point("turn", 1).is_err_and(|reason| reason.contains("after-turn")));
    }
}
