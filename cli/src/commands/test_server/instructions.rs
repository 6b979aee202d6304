//! What tests can do with a server, and the process that does it. The process reads an
//! [`Instruction`] from each line of its standard input, and prints a [`Reply`]. When the input
//! ends, the process removes its files and ends, so that it never outlives `oprc test-server`.

use std::future::pending;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use oprc_odgm::{Odgm, advance_clock};
use oprc_telemetry::failpoint::activate_failpoint;
use oprc_types::clock::now_ms;
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::files;
use crate::failure::Result;
use crate::server::command::ServerSettings;
use crate::server::up;
use crate::terminal::{output, standard_input};

/// Time for the messages that are due.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// `oprc test-server-process`.
#[derive(Debug, Args)]
pub(crate) struct TestServerProcessArgs {
    /// Directory of the test server's files
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: PathBuf,
    /// Address of the server
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: SocketAddr,
    /// Time that tests have added to the clock, in milliseconds
    #[arg(long, value_name = "MS")]
    pub(crate) advanced_ms: u64,
}

/// What a test requests of the running server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Instruction {
    /// Advance the clock, then wait until no message is due.
    Advance { ms: u64 },
    /// Wait until no message, timer or schedule is due.
    WaitUntilIdle,
    /// End the process when it reaches a failpoint for the n-th time, with `pass` for n.
    CrashAt { point: String, pass: u64 },
}

/// The result of an instruction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Reply {
    Done {
        /// The server's time, in milliseconds since the Unix epoch.
        now_ms: u64,
    },
    Failed {
        reason: String,
    },
}

/// The process that `oprc test-server` starts. Its first line of output is the address of the
/// server.
pub(crate) async fn run(args: TestServerProcessArgs, settings: &ServerSettings) -> Result<()> {
    advance_clock(Duration::from_millis(args.advanced_ms));
    let (flags, mut tuning) = settings.up(args.listen, files::data_dir(&args.dir))?;
    tuning.always_replays = true;
    tuning.gateway.made_up_users = Some(tuning.jwt);
    let (ready, started) = oneshot::channel();
    let server = up::run_until(flags, tuning, CancellationToken::new(), |started| {
        let _ = ready.send((started.url.clone(), started.odgm.clone())); // the receiver exists as long as this future
    });
    tokio::select! {
        result = Box::pin(server) => result,
        result = execute_instructions(started) => {
            files::remove(&args.dir);
            // nothing is left to close in order
            kill_process(getpid(), Signal::KILL).map_err(std::io::Error::from)?;
            result
        }
    }
}

/// Executes instructions until standard input ends.
async fn execute_instructions(started: oneshot::Receiver<(String, Arc<Odgm>)>) -> Result<()> {
    // an error means that the server did not start; its own result says why
    let Ok((url, odgm)) = started.await else {
        return pending().await;
    };
    output::exact_line(&url)?;
    let mut lines = standard_input::lines()?;
    while let Some(line) = lines.recv().await {
        let instruction = serde_json::from_str(&line).map_err(std::io::Error::from)?;
        let reply = match execute(&odgm, &instruction).await {
            Ok(()) => Reply::Done { now_ms: now_ms() },
            Err(reason) => Reply::Failed { reason },
        };
        output::exact_line(&serde_json::to_string(&reply).map_err(std::io::Error::from)?)?;
    }
    Ok(())
}

async fn execute(odgm: &Odgm, instruction: &Instruction) -> Result<(), String> {
    match instruction {
        Instruction::Advance { ms } => {
            advance_clock(Duration::from_millis(*ms));
            wait_until_idle(odgm).await
        }
        Instruction::WaitUntilIdle => wait_until_idle(odgm).await,
        Instruction::CrashAt { point, pass } => {
            activate_failpoint(point, *pass);
            Ok(())
        }
    }
}

async fn wait_until_idle(odgm: &Odgm) -> Result<(), String> {
    let end = Instant::now() + IDLE_TIMEOUT;
    while odgm.has_due_work().map_err(|error| error.to_string())? {
        if Instant::now() >= end {
            return Err(format!(
                "messages are still due after {} s",
                IDLE_TIMEOUT.as_secs()
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
