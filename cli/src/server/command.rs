//! The four server commands, and their settings for the commands that start or check a server.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{FromArgMatches as _, Subcommand};

use super::flags::{GatewayArgs, HostArgs, RouterArgs, UpArgs, server_flag};
use super::{roles, up};
use crate::failure::{Failure, Result};
use crate::settings::file::with_settings_file;
use crate::settings::tuning::Tuning;
use crate::telemetry::traces;

#[derive(Debug, Subcommand)]
#[allow(clippy::large_enum_variant, reason = "a process has one command")]
pub(crate) enum ServerCommand {
    /// Run a complete server in one process: host, catalog and gateway
    ///
    /// With --mesh-listen and --join, the process is a host of a cluster and also a gateway.
    #[command(mut_args = server_flag)]
    Up(UpArgs),
    /// Run a host, which stores objects and executes their methods
    #[command(mut_args = server_flag)]
    Host(HostArgs),
    /// Run a gateway, which serves HTTP and gRPC and forwards calls to the hosts
    #[command(mut_args = server_flag)]
    Gateway(GatewayArgs),
    /// Run a mesh router, which connects hosts and gateways with each other
    #[command(mut_args = server_flag)]
    Router(RouterArgs),
}

impl ServerCommand {
    pub(crate) async fn run(self, tuning: Tuning) -> Result<()> {
        tuning.memory.configure_allocator();
        match self {
            Self::Up(args) => {
                let flags = args.gateway.traces.clone();
                traces::export_during(flags, "up", Box::pin(up::run(args, tuning))).await
            }
            Self::Host(args) => {
                let flags = args.traces.clone();
                traces::export_during(flags, "host", Box::pin(roles::host(args, tuning))).await
            }
            Self::Gateway(args) => {
                let flags = args.traces.clone();
                traces::export_during(flags, "gateway", Box::pin(roles::gateway(args, tuning)))
                    .await
            }
            Self::Router(args) => roles::router(args).await,
        }
    }
}

/// Reads the settings of a server as its own process would: from flags, environment and settings
/// file.
pub(crate) struct ServerSettings {
    /// All commands of this program, since the settings file can have keys for each of them.
    pub(crate) declaration: fn() -> clap::Command,
    pub(crate) file: Option<PathBuf>,
}

impl ServerSettings {
    /// Parses a server command with its flags, such as `host --zone a`.
    pub(crate) fn parse(&self, words: &[OsString]) -> Result<(ServerCommand, Tuning)> {
        let mut line = vec![OsString::from("oprc")];
        if let Some(file) = &self.file {
            line.extend(["--config".into(), file.into()]);
        }
        line.extend_from_slice(words);
        let (command, tuning) = with_settings_file((self.declaration)(), &line)?;
        let matches = command.try_get_matches_from(line).map_err(|error| {
            // The parser adds its usage after an empty line.
            let text = error.to_string();
            let detail = text.split("\n\n").next().unwrap_or_default();
            Failure::usage(detail.trim().trim_start_matches("error: "))
        })?;
        let command = ServerCommand::from_arg_matches(&matches)
            .map_err(|_| Failure::usage("only up, host, gateway and router run a server"))?;
        Ok((command, Tuning::read(tuning)?))
    }

    /// The settings of an `oprc up` that another command runs in its process.
    pub(crate) fn up(&self, listen: SocketAddr, data_dir: PathBuf) -> Result<(UpArgs, Tuning)> {
        let (ServerCommand::Up(mut args), tuning) = self.parse(&["up".into()])? else {
            unreachable!("the line has the command `up`")
        };
        args.gateway.listen = listen;
        args.node.data_dir = data_dir;
        Ok((args, tuning))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::server_settings;

    #[test]
    fn server_of_another_command_has_the_settings_of_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("oprc.toml");
        let text = "zone = 'a'\nlisten = '127.0.0.1:1'\n[tuning]\nblock-cache-mib = 7";
        std::fs::write(&file, text).unwrap();
        let listen = "127.0.0.1:2".parse().unwrap();
        let (args, tuning) = server_settings(Some(file))
            .up(listen, "project/.oprc".into())
            .unwrap();
        assert_eq!(
            (args.gateway.listen, tuning.store.block_cache_mib),
            (listen, 7)
        );
        assert_eq!(args.node.zone, "a");
        assert_eq!(args.node.data_dir, PathBuf::from("project/.oprc"));
    }
}
