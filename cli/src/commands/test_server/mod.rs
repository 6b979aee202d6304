//! `oprc test-server`: a server for the tests of classes, whose data is in memory and whose clock
//! the tests move.
//!
//! The command runs the server in a process of its own ([`server_process`]), so that a crash is a
//! real one. [`control_api`] accepts requests of tests, and [`instructions`] passes them to that
//! process. [`unit_tests`] is a command of its own, for tests that run their classes themselves.

mod control_api;
mod files;
mod instructions;
mod server_process;
mod unit_tests;

use std::net::Ipv4Addr;
use std::path::PathBuf;

use clap::Args;
use oprc_types::id::ClassName;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use self::control_api::Request;
use self::server_process::ServerProcess;
use super::cluster::grid;
use super::deploy::{self, DEFAULT_MANIFEST, Purpose};
use crate::client::{Client, ClientArgs};
use crate::failure::{Failure, Result, during};
use crate::project::build_if_changed;
use crate::server::signals::Signals;
use crate::terminal::{output, standard_input};

pub(crate) use self::instructions::{TestServerProcessArgs, run as run_process};
pub(crate) use self::unit_tests::{TestQueriesArgs, run as run_queries};

/// Requests of tests that wait for an earlier one.
const REQUESTS_MAX: usize = 64;

/// `oprc test-server`.
#[derive(Debug, Args)]
pub(crate) struct TestServerArgs {
    /// Directories of projects to build and deploy, each with an oprc.toml
    #[arg(value_name = "DIR")]
    pub(crate) dirs: Vec<PathBuf>,
}

/// Runs until standard input ends or a signal arrives.
///
/// # Errors
/// A project cannot be built or deployed, or the server fails.
pub(crate) async fn run(args: TestServerArgs) -> Result<()> {
    let mut signals = Signals::listen()?;
    tokio::select! {
        result = Box::pin(serve(&args.dirs)) => result,
        ended = standard_input::end() => ended,
        _ = signals.next() => Ok(()),
    }
}

/// Dropping the future ends the server and removes its files.
async fn serve(dirs: &[PathBuf]) -> Result<()> {
    let failed = |error: std::io::Error| Failure::operation("serving the control API", error);
    let has_workers = dirs.iter().any(|dir| deploy::needs_workers(dir));
    let mesh = has_workers.then(free_endpoint).transpose();
    let mesh = mesh.map_err(during("choosing a port for workers"))?;
    let mut process = ServerProcess::start(mesh.clone()).await?;
    let url = process.url();
    let address = url.parse().map_err(during("connecting to the server"))?;
    let client = Client::new(&ClientArgs::of_server(address))?;
    let mut classes = Vec::new();
    for dir in dirs {
        let (_, manifests) = deploy::read_manifest(&dir.join(DEFAULT_MANIFEST))?;
        build_if_changed(dir, &manifests).await?;
        grid::create_missing(&client, &manifests).await?;
        classes.extend(deploy::deploy_project(&client, dir, Purpose::Tests, async |_| ()).await?);
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .map_err(failed)?;
    let control = format!("http://{}", listener.local_addr().map_err(failed)?);
    let classes: Vec<_> = classes.iter().map(ClassName::as_str).collect();
    output::json(&json!({ "url": url, "control": control, "mesh": mesh, "classes": classes }))?;
    let (sender, requests) = mpsc::channel(REQUESTS_MAX);
    tokio::select! {
        result = execute_requests(&mut process, requests) => result,
        served = axum::serve(listener, control_api::routes(sender)) => served.map_err(failed),
    }
}

/// Chooses a mesh endpoint for workers, which the server keeps when it starts again.
fn free_endpoint() -> std::io::Result<String> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    Ok(format!("tcp/{}", listener.local_addr()?))
}

/// Executes the requests of tests one after the other. Starts the server again after a crash that a
/// test has requested.
///
/// # Errors
/// The server has ended for another reason, or does not start again.
async fn execute_requests(
    process: &mut ServerProcess,
    mut requests: mpsc::Receiver<Request>,
) -> Result<()> {
    loop {
        tokio::select! {
            Some(Request { action, reply }) = requests.recv() => {
                let result = process.execute(&action).await?;
                let _ = reply.send(result); // fails if the test has closed the connection
            }
            () = process.ended() => process.continue_after_crash().await?,
        }
    }
}
