//! Divides the files that this process can open: without files for the databases a host cannot
//! store anything, so connections of clients get the rest.

use oprc_gateway::GatewayConfig;
use oprc_odgm::OdgmConfig;
use oprc_system::macos::open_files_max;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::failure::{Failure, Result};

/// A server does not start with fewer.
const FILES_MIN: u64 = 256;
/// For the databases, their logs, HTTP requests of turns and tasks, connections of the mesh and
/// compilers. With a small limit, half of the files.
const RESERVED_FILES_MAX: u64 = 3_584;
/// The part of all files that one of the two databases can open.
const DATABASE_DIVISOR: u64 = 8;
/// The part of all files that unfinished handshakes of the mesh can open. Strangers can begin them.
const HANDSHAKES_DIVISOR: u64 = 16;
/// The part of all files that established links of the mesh can open.
const LINKS_DIVISOR: u64 = 2;
/// A process with few files still accepts this many links, because a QUIC listener needs only one
/// file for all of them.
const LINKS_MIN: u64 = 1_000;

/// How many files the parts of this process can open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct OpenFiles {
    limit: u64,
}

impl OpenFiles {
    /// Raises the soft limit of this process to the hard limit, or to the limit of the kernel if
    /// that is lower.
    ///
    /// # Errors
    /// The limit is below [`FILES_MIN`].
    pub(super) fn raise_limit() -> Result<Self> {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let raised = Rlimit {
            current: maximum.into_iter().chain(open_files_max()).min(),
            maximum,
        };
        let is_raised = setrlimit(Resource::Nofile, raised).is_ok();
        Self::new(if is_raised { raised.current } else { current })
    }

    /// `None` means no limit.
    fn new(limit: Option<u64>) -> Result<Self> {
        let limit = limit.unwrap_or(u64::MAX);
        if limit < FILES_MIN {
            let reason = format!(
                "this process can open {limit} files, and a server needs at least {FILES_MIN}: raise the limit with `ulimit -n`, \
                 or with LimitNOFILE= in a systemd unit"
            );
            return Err(Failure::operation("starting the server", reason));
        }
        Ok(Self { limit })
    }

    /// Limits the files of the databases.
    pub(super) fn limit_databases(self, config: OdgmConfig) -> OdgmConfig {
        let files = usize::try_from(self.limit / DATABASE_DIVISOR).unwrap_or(usize::MAX);
        OdgmConfig {
            database_files_max: config.database_files_max.min(files),
            ..config
        }
    }

    /// The number of files for unfinished handshakes of the mesh.
    pub(super) fn handshakes_max(self) -> usize {
        usize::try_from(self.limit / HANDSHAKES_DIVISOR).unwrap_or(usize::MAX)
    }

    /// The number of established links of the mesh, to members and to Zenoh clients.
    pub(super) fn links_max(self) -> usize {
        usize::try_from(LINKS_MIN.max(self.limit / LINKS_DIVISOR)).unwrap_or(usize::MAX)
    }

    /// The number of files that are left for connections of clients.
    pub(super) fn connections_max(self) -> usize {
        let reserved = RESERVED_FILES_MAX.min(self.limit / 2);
        usize::try_from(self.limit - reserved).unwrap_or(usize::MAX)
    }

    /// Limits the connections of clients, and logs it if that changes the configured maximum.
    pub(super) fn limit_connections(self, config: GatewayConfig) -> GatewayConfig {
        let connections_max = self.connections_max();
        if config.connections_max <= connections_max {
            return config;
        }
        // The default of a machine with much memory is often more than its limit on files.
        if connections_max >= GatewayConfig::default().connections_max {
            return GatewayConfig {
                connections_max,
                ..config
            };
        }
        tracing::warn!(
            open_files = self.limit,
            connections = connections_max,
            configured = config.connections_max,
            "the gateway accepts fewer connections than configured, because this process can open too few files: raise the \
             limit with `ulimit -n`, or with LimitNOFILE= in a systemd unit"
        );
        GatewayConfig {
            connections_max,
            ..config
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn server_needs_a_minimum_of_files() {
        let error = OpenFiles::new(Some(FILES_MIN - 1)).unwrap_err();
        let error = std::error::Error::source(&error).unwrap().to_string();
        assert!(
            error.contains("255 files") && error.contains("ulimit -n"),
            "{error}"
        );
        assert!(OpenFiles::new(Some(FILES_MIN)).is_ok());
    }

    #[test]
    fn connections_leave_files_for_the_databases() {
        let limits = |limit| {
            let files = OpenFiles::new(limit).unwrap();
            let database = files
                .limit_databases(OdgmConfig::new("unused"))
                .database_files_max;
            (
                database,
                files
                    .limit_connections(GatewayConfig::default())
                    .connections_max,
            )
        };
        let configured = GatewayConfig::default().connections_max;
        assert_eq!(limits(Some(FILES_MIN)), (32, 128));
        assert_eq!(limits(Some(1_024)), (128, 512));
        assert_eq!(limits(Some(8_192)), (512, 4_608));
        assert_eq!(
            limits(Some(configured as u64 + RESERVED_FILES_MAX)),
            (512, configured)
        );
        assert_eq!(limits(None), (512, configured));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn soft_limit_becomes_the_hard_limit() {
        let files = OpenFiles::raise_limit().unwrap();
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        assert_eq!(
            (current, files.limit),
            (maximum, maximum.unwrap_or(u64::MAX))
        );
    }
}
