//! Checks the settings of a server as its start does, without starting it.

use oprc_gateway::GatewayConfig;

use super::authentication::{self, TlsArgs};
use super::command::ServerCommand;
use super::file_descriptor_limit::OpenFiles;
use super::flags::{GatewayArgs, NodeArgs};
use super::{mesh_config, roles, secret_keys};
use crate::failure::{Failure, Result, during};

/// Returns the errors that would keep a server with these settings from starting. Unlike a start,
/// it does not end at the first one.
pub(crate) fn settings_errors(command: ServerCommand) -> Vec<Failure> {
    let keys =
        |node: &NodeArgs| secret_keys::read(node.secrets_key_file.as_deref(), &node.data_dir);
    let mut checks = Vec::new();
    match command {
        ServerCommand::Up(args) => {
            checks.push(keys(&args.node).map(drop));
            checks.extend(check_gateway(args.gateway));
        }
        ServerCommand::Host(args) => {
            checks.push(keys(&args.node).map(drop));
            let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.mesh.links);
            checks.push(mesh_config::of_node(args.mesh, listen, false).map(drop));
        }
        ServerCommand::Gateway(args) => {
            checks.push(roles::check_join(&args.mesh.links));
            checks.extend(check_gateway(args));
        }
        ServerCommand::Router(args) => {
            let listen = mesh_config::listen_endpoints(args.listen.mesh_listen, &args.links);
            checks.push(mesh_config::of_links(args.links, listen, false).map(drop));
        }
    }
    checks.into_iter().filter_map(Result::err).collect()
}

fn check_gateway(args: GatewayArgs) -> [Result<()>; 4] {
    let mesh = mesh_config::of_gateway(args.mesh, args.mesh_listen, args.access.auth, &args.tls);
    [
        authentication::check(&args.access, args.listen),
        args.requests.config(GatewayConfig::default()).map(drop),
        check_tls(args.tls),
        mesh.map(drop),
    ]
}

/// Checks that certificate and key can be used together.
fn check_tls(args: TlsArgs) -> Result<()> {
    let Some(files) = args.files()? else {
        return Ok(());
    };
    files.check().map_err(during("starting the gateway"))
}

/// The number of connections that a gateway could accept, if it was started like this process.
///
/// # Errors
/// No server could start, because it could open too few files.
pub(crate) fn connections_max() -> Result<usize> {
    Ok(OpenFiles::raise_limit()?.connections_max())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::testing::server_settings;

    fn errors(line: &str) -> Vec<String> {
        let words: Vec<_> = line.split(' ').skip(1).map(Into::into).collect();
        let (command, _) = server_settings(None).parse(&words).unwrap();
        settings_errors(command)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn all_contradictions_are_found() {
        let found =
            errors("oprc up --allow-anonymous --auth --tls-cert c.pem --cors-origin a.example");
        for part in ["--allow-anonymous", "--tls-key", "--cors-origin"] {
            assert!(
                found.iter().any(|error| error.contains(part)),
                "{part}: {found:?}"
            );
        }
    }

    #[test]
    fn each_server_has_its_own_conditions() {
        assert_eq!(errors("oprc up"), Vec::<String>::new());
        assert_eq!(
            errors("oprc host --join tcp/10.0.0.2:7447"),
            Vec::<String>::new()
        );
        for (line, part) in [
            ("oprc gateway", "--join"),
            (
                "oprc host --mesh-listen tcp/0.0.0.0:7447",
                "--mesh-secret-file",
            ),
            (
                "oprc router --mesh-listen tcp/0.0.0.0:7447",
                "--mesh-secret-file",
            ),
            (
                "oprc up --mesh-listen quic/127.0.0.1:7447",
                "--zenoh-config",
            ),
            (
                "oprc up --tls-cert /absent/cert --tls-key /absent/key",
                "starting the gateway",
            ),
        ] {
            let found = errors(line);
            assert!(
                found.len() == 1 && found[0].contains(part),
                "{line}: {found:?}"
            );
        }
    }
}
