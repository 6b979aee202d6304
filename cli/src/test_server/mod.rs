//! `oprc test-server`: a server for the tests of classes, whose data is in memory and whose clock the tests move.
//!
//! The command runs the server in a process of its own ([`server_process`]), so that a crash is a real one. [`control_api`]
//! accepts requests of tests, and [`instructions`] passes them to that process.

mod control_api;
mod files;
mod instructions;
mod server_process;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use oprc_types::id::ClassName;
use reqwest::Url;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use self::control_api::Request;
use self::server_process::ServerProcess;
use crate::args::{ClientArgs, DeployArgs, Format, TestServerArgs};
use crate::commands::deploy::{self, DEFAULT_MANIFEST};
use crate::failure::Failure;
use crate::output;
use crate::project::build_if_changed;
use crate::server::Signals;
use crate::standard_input;

pub(crate) use self::instructions::run as run_process;

/// Requests of tests that wait for an earlier one.
const REQUESTS_MAX: usize = 64;

/// Runs until standard input ends or a signal arrives.
///
/// # Errors
/// A project cannot be built or deployed, or the server fails.
pub(crate) async fn run(args: TestServerArgs) -> Result<(), Failure> {
    let mut signals = Signals::listen()?;
    tokio::select! {
        result = Box::pin(serve(&args.dirs)) => result,
        ended = standard_input::end() => ended,
        _ = signals.next() => Ok(()),
    }
}

/// Dropping the future ends the server and removes its files.
async fn serve(dirs: &[PathBuf]) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::operation("serving the control API", error);
    let mut process = ServerProcess::start().await?;
    let url = process.url();
    let mut classes = Vec::new();
    for dir in dirs {
        classes.extend(deploy_project(dir, &url).await?);
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .map_err(failed)?;
    let control = format!("http://{}", listener.local_addr().map_err(failed)?);
    let classes: Vec<_> = classes.iter().map(ClassName::as_str).collect();
    output::json(&json!({ "url": url, "control": control, "classes": classes }))?;
    let (sender, requests) = mpsc::channel(REQUESTS_MAX);
    tokio::select! {
        result = execute_requests(&mut process, requests) => result,
        served = axum::serve(listener, control_api::routes(sender)) => served.map_err(failed),
    }
}

/// Builds and deploys all classes of the project in `dir`.
async fn deploy_project(dir: &Path, server: &str) -> Result<Vec<ClassName>, Failure> {
    let manifest_file = dir.join(DEFAULT_MANIFEST);
    let (_, classes) = deploy::read_manifest(&manifest_file)?;
    build_if_changed(dir, &classes).await?;
    let server = Url::parse(server)
        .map_err(|error| Failure::operation("connecting to the server", error))?;
    let client = ClientArgs {
        server: server.into(),
        key: None,
        key_file: None,
        ca: None,
        client_cert: None,
        output: Format::Table,
    };
    deploy::publish_silently(DeployArgs::of_manifest(manifest_file, client)).await
}

/// Executes the requests of tests one after the other. Starts the server again after a crash that a test has requested.
///
/// # Errors
/// The server has ended for another reason, or does not start again.
async fn execute_requests(
    process: &mut ServerProcess,
    mut requests: mpsc::Receiver<Request>,
) -> Result<(), Failure> {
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
