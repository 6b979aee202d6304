//! `oprc test-queries`: answers the queries of the Rust SDK's unit tests, whose objects are in the
//! memory of the test process.
//!
//! The process runs a server without components, and copies the objects of each test into classes
//! of that server ([`world`]). So a unit test uses the planner and the evaluator of production.
//!
//! Each line of standard input is JSON. The first line maps the name of each class to the text of
//! its state schema. Each further line is a [`Request`], and gets one [`Reply`] on standard output.
//! When the input ends, the process removes its files and ends, so it never outlives the tests.

mod classes;
mod world;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::future::pending;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use oprc_odgm::Odgm;
use oprc_types::id::ClassName;
use oprc_types::indexes::QueryRequest;
use oprc_types::limits::MIB_U64;
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use self::classes::Schemas;
use self::world::{ObjectChange, World};
use super::files::{self, TestFiles};
use crate::client::{Client, ClientArgs, parse_json};
use crate::failure::{Failure, Result, during, innermost};
use crate::server::command::ServerSettings;
use crate::server::up;
use crate::terminal::{output, standard_input};

/// The default reserve is for a machine that only runs the server.
const DISK_RESERVE_BYTES: u64 = 64 * MIB_U64;

/// `oprc test-queries`.
#[derive(Debug, Args)]
pub(crate) struct TestQueriesArgs {
    /// Directory of the project, whose oprc.toml declares the indexes
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
}

#[derive(Deserialize)]
struct Request {
    /// The number of a set of objects. Tests that run at the same time use different numbers.
    world: u32,
    /// The objects that have changed since the last request with this number.
    changes: Vec<ObjectChange>,
    action: Action,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Action {
    /// Runs the JSON request of `objects.run-query`.
    Query { class: String, request: String },
    /// Checks that no unique index has two objects with the same key.
    CheckUnique,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
enum Reply {
    /// The JSON result of a query; empty for another action.
    Done(String),
    /// `objects.run-query` would return the problem `invalid` with this detail.
    Malformed(String),
    /// The classes cannot be deployed, for example because the manifest is not valid.
    Unusable(String),
    /// The action has failed.
    Problem {
        code: String,
        detail: String,
        hint: String,
    },
}

/// Runs until standard input ends or a signal arrives.
///
/// # Errors
/// The server fails, or the input is not what the SDK sends.
pub(crate) async fn run(args: TestQueriesArgs, settings: &ServerSettings) -> Result<()> {
    let test_files = TestFiles::create()?;
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (flags, mut tuning) = settings.up(listen, files::data_dir(test_files.dir()))?;
    tuning.store.disk_reserve_bytes = Some(DISK_RESERVE_BYTES);

    let (ready, started) = oneshot::channel();
    let server = up::run_until(flags, tuning, CancellationToken::new(), |started| {
        // the receiver exists as long as this future
        let _ = ready.send((started.url.clone(), started.odgm.clone()));
    });
    tokio::select! {
        result = Box::pin(server) => result,
        result = Box::pin(answer_requests(&args.dir, started)) => {
            result?;
            files::remove(test_files.dir());
            // nothing is left to close in order
            Ok(kill_process(getpid(), Signal::KILL).map_err(std::io::Error::from)?)
        }
    }
}

/// Answers requests until standard input ends.
async fn answer_requests(
    dir: &Path,
    started: oneshot::Receiver<(String, Arc<Odgm>)>,
) -> Result<()> {
    // an error means that the server did not start; its own result says why
    let Ok((url, odgm)) = started.await else {
        return pending().await;
    };
    let address = url.parse().map_err(during("connecting to the server"))?;
    let client = Client::new(&ClientArgs::of_server(address))?;
    let mut lines = standard_input::lines()?;
    let Some(first) = lines.recv().await else {
        return Ok(());
    };
    let schemas: Schemas = parse_json(first.as_bytes())?;

    let mut worlds = BTreeMap::new();
    while let Some(line) = lines.recv().await {
        let request: Request = parse_json(line.as_bytes())?;
        let number = request.world;
        let world = match worlds.entry(number) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                let created = World::create(&odgm, number, dir, &schemas).await;
                created.map(|world| entry.insert(world))
            }
        };
        let reply = match world {
            Ok(world) => {
                let executed = execute(world, &client, request).await;
                executed.unwrap_or_else(|failure| problem(&failure, number))
            }
            Err(failure) => {
                let (detail, hint) = describe(&failure, number);
                let reason = format!("the classes do not fit oprc.toml: {detail}\n{hint}");
                Reply::Unusable(reason.trim_end().to_owned())
            }
        };
        output::exact_line(&serde_json::to_string(&reply).map_err(std::io::Error::from)?)?;
    }
    Ok(())
}

async fn execute(world: &mut World, client: &Client, request: Request) -> Result<Reply> {
    world.change(request.changes)?;
    match request.action {
        Action::CheckUnique => world.check_unique().map(|()| Reply::Done(String::new())),
        Action::Query { class, request } => {
            if let Err(problem) = QueryRequest::from_json(request.as_bytes()) {
                return Ok(Reply::Malformed(problem.detail));
            }
            let class = ClassName::parse(&class).map_err(during("reading the query"))?;
            world.query(client, &class, &request).await.map(Reply::Done)
        }
    }
}

fn problem(failure: &Failure, world: u32) -> Reply {
    let (detail, hint) = describe(failure, world);
    let code = failure.code().to_owned();
    Reply::Problem { code, detail, hint }
}

/// The detail and the hint of a failure, with the names that the classes have in the test.
fn describe(failure: &Failure, world: u32) -> (String, String) {
    let (detail, hint) = match failure {
        Failure::Problem(problem) => (problem.member("detail").to_owned(), problem.member("hint")),
        Failure::Operation { .. } | Failure::Read { .. } => {
            (format!("{failure}: {}", innermost(failure)), "")
        }
        _ => (failure.to_string(), ""),
    };
    let suffix = classes::suffix(world);
    (detail.replace(&suffix, ""), hint.replace(&suffix, ""))
}
