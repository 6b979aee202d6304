//! `oprc dev`: builds and deploys a project after each change of its files, and calls its methods
//! from a prompt.
//!
//! Three loops run until one of them ends: [`watch_loop`] builds and deploys, [`class_output`]
//! prints what the methods print, and [`prompt`] executes the lines of standard input. Unless a
//! server answers, one runs in this process. So it ends with the command in any case.

mod class_output;
mod env_file;
mod env_syntax;
mod prompt;
mod prompt_line;
mod target;
mod watch_loop;

use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use oprc_host::Retention;
use oprc_types::loopback::is_loopback;
use reqwest::Url;
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use self::target::Target;
use super::deploy::{DEFAULT_MANIFEST, needs_workers};
use super::update_sdk::warn_if_outdated;
use crate::client::{Client, ClientArgs};
use crate::failure::{Failure, Result};
use crate::server::command::ServerSettings;
use crate::server::default_data_dir::{self, DEFAULT_DATA_DIR};
use crate::server::flags::UpArgs;
use crate::server::mesh_config::DEFAULT_ENDPOINT;
use crate::server::signals::Signals;
use crate::server::{secret_keys, up};
use crate::settings::tuning::Tuning;
use crate::terminal::message;

/// `oprc dev`.
#[derive(Debug, Args)]
#[command(
    after_help = "At the prompt:\n  alice.increment {\"by\": 5}    # calls a method of an object\n  \
    total                        # calls a function of the class\n  \
    Stock/tea.count              # calls another class of the project\n  \
    :as ann                      # calls as a made-up user from now on; `:as` alone ends that\n  \
    :logs                        # shows recent output of the class\n  :quit"
)]
pub(crate) struct DevArgs {
    /// Directory of the project, which contains its oprc.toml
    #[arg(value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Deploy also to a running server that `oprc dev` has not started
    ///
    /// Each edit then replaces its classes, even if that breaks their callers. A version that
    /// would lose stored values or pause workflows is refused there.
    #[arg(long)]
    any_server: bool,
}

/// Runs the command. The settings also apply to the server that it starts.
pub(crate) async fn run(
    args: &DevArgs,
    client: ClientArgs,
    settings: &ServerSettings,
) -> Result<()> {
    let dir = args.dir.as_path();
    if !dir.join(DEFAULT_MANIFEST).is_file() {
        return Err(Failure::Usage(format!(
            "{} has no {DEFAULT_MANIFEST}: create a project with `oprc new`, or name its directory with `oprc dev DIR`",
            dir.display()
        )));
    }
    warn_if_outdated(dir);
    match free_address(client.server.first()).await {
        Some(listen) => {
            let data_dir = dir.join(DEFAULT_DATA_DIR);
            default_data_dir::check(&data_dir)?;
            let (mut args, mut tuning) = settings.up(listen, data_dir)?;
            // These settings may be in the environment for a worker or a host. With them, the new
            // server would join that cluster, and each edit would be deployed there.
            args.gateway.mesh.links.join.clear();
            args.gateway.mesh.links.zenoh_config = None;
            args.node.bootstrap_expect = None;
            if args.gateway.mesh_listen.is_empty() && needs_workers(dir) {
                args.gateway.mesh_listen.push(DEFAULT_ENDPOINT.to_owned());
            }
            if args.node.secrets_key_file.is_none() {
                args.node.secrets_key_file = secret_keys::for_development()?;
            }
            tuning.always_replays = true;
            tuning.retention = Retention::DEVELOPMENT;
            tuning.gateway.has_local_sites = true;
            tuning.gateway.made_up_users = Some(tuning.jwt);
            run_with_server(args, tuning, dir, client).await
        }
        None if args.any_server => {
            run_without_server(dir, &Client::new(&client)?, Target::Any).await
        }
        None => run_without_server(dir, &Client::new(&client)?, Target::Development).await,
    }
}

/// The address for a new server. `None` if a server answers at the URL, or if no server of this
/// command can serve the URL.
async fn free_address(server: &Url) -> Option<SocketAddr> {
    let listen = local_address(server)?;
    TcpStream::connect(listen).await.is_err().then_some(listen)
}

/// The address of a plain HTTP URL of this machine.
fn local_address(server: &Url) -> Option<SocketAddr> {
    let host = server
        .host_str()
        .filter(|host| server.scheme() == "http" && is_loopback(host))?;
    let ip = host
        .trim_matches(['[', ']'])
        .parse()
        .unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    Some(SocketAddr::new(ip, server.port_or_known_default()?))
}

async fn run_with_server(
    args: UpArgs,
    tuning: Tuning,
    dir: &Path,
    mut client: ClientArgs,
) -> Result<()> {
    let stop = CancellationToken::new();
    let port = args.gateway.listen.port();
    let mesh = args.gateway.mesh_listen.first().cloned();
    let (ready, started) = oneshot::channel();
    let server = Box::pin(up::run_until(args, tuning, stop.clone(), |started| {
        message::print(&format!(
            "started a server on {}, data in {}",
            started.url,
            started.data_dir.display()
        ));
        if let Some(endpoint) = &mesh {
            message::print(&format!("workers can join on {endpoint}"));
        }
        if started.root_key_file.is_none() {
            message::print("to act as a made-up user, send the token dev.NAME, or type `:as NAME`");
        }
        // fails if the session has ended
        let _ = ready.send(started.root_key_file.clone());
    }));
    let session = Box::pin(async {
        // an error means that the server did not start; its own result says why
        let Ok(root_key_file) = started.await else {
            return Ok(());
        };
        if client.key.is_none() && client.key_file.is_none() {
            client.key_file = root_key_file;
        }
        let client = Client::new(&client)?;
        // A development server is never downgraded, so it finalises each upgrade at once.
        super::cluster::finalize(&client).await?;
        run_session(dir, &client, Target::Own { port }).await
    });
    run_together(server, session, &stop).await
}

async fn run_without_server(dir: &Path, client: &Client, target: Target) -> Result<()> {
    let stop = CancellationToken::new();
    let session = Box::pin(async {
        target.check(client).await?;
        run_session(dir, client, target).await
    });
    run_together(wait_for_signal(&stop), session, &stop).await
}

/// Takes the place of a server in this process, which would handle the signals.
async fn wait_for_signal(stop: &CancellationToken) -> Result<()> {
    let mut signals = Signals::listen()?;
    tokio::select! {
        _ = signals.next() => {}
        () = stop.cancelled() => {}
    }
    Ok(())
}

/// Runs both until one ends or the server begins to drain. The session ends first, so that it sees
/// no closed connections.
async fn run_together(
    server: impl Future<Output = Result<()>>,
    session: impl Future<Output = Result<()>>,
    stop: &CancellationToken,
) -> Result<()> {
    let server = async {
        let result = server.await;
        stop.cancel();
        result
    };
    let session = async {
        let result = stop.run_until_cancelled(session).await;
        stop.cancel();
        result.unwrap_or(Ok(()))
    };
    let (server, session) = tokio::join!(server, session);
    server.and(session)
}

/// Runs the file watcher, the printer of guest output and the prompt. After each attempt to deploy,
/// the watcher notifies the other two through a channel with the names of the deployed classes.
/// That list is empty until a deployment succeeds.
async fn run_session(dir: &Path, client: &Client, target: Target) -> Result<()> {
    let (deployed, classes) = watch::channel(Vec::new());
    // the invocation id of the last call whose failure the prompt has printed
    let reported = watch::Sender::new(None);
    tokio::select! {
        result = Box::pin(watch_loop::run(dir, client, target, &deployed)) => result,
        result = Box::pin(prompt::run(classes.clone(), &reported, client)) => result,
        () = Box::pin(class_output::follow(classes, reported.subscribe(), client)) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_plain_http_urls_of_this_machine_get_a_server() {
        let address =
            |url: &str| local_address(&url.parse().unwrap()).map(|address| address.to_string());
        for (url, expected) in [
            ("http://127.0.0.1:8080", "127.0.0.1:8080"),
            ("http://localhost:8081/", "127.0.0.1:8081"),
            ("http://[::1]:8080", "[::1]:8080"),
            ("http://localhost", "127.0.0.1:80"),
        ] {
            assert_eq!(address(url).as_deref(), Some(expected), "{url}");
        }
        for url in [
            "https://127.0.0.1:8080",
            "http://10.0.0.1:8080",
            "http://oprc.example:8080",
        ] {
            assert_eq!(address(url), None, "{url}");
        }
    }

    #[tokio::test]
    async fn end_of_the_session_stops_the_server() {
        let stop = CancellationToken::new();
        let server = async {
            stop.cancelled().await;
            Ok(())
        };
        let session = async { Err(Failure::usage("ended")) };
        let result = run_together(server, session, &stop).await;
        assert!(matches!(result, Err(Failure::Usage(why)) if why == "ended"));
    }

    #[tokio::test]
    async fn error_of_the_server_ends_the_session() {
        let stop = CancellationToken::new();
        let server = async { Err(Failure::Stopped("the storage failed".into())) };
        let result = run_together(server, std::future::pending(), &stop).await;
        assert!(matches!(result, Err(Failure::Stopped(why)) if why == "the storage failed"));
    }
}
