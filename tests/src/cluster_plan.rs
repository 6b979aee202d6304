//! The processes of a test cluster and their settings. [`Plan::start`] starts them.

use std::path::PathBuf;
use std::time::Duration;

use crate::links::Protocol;

/// The lease of leaders in the product.
pub(crate) const DEFAULT_LEASE: Duration = Duration::from_secs(1);

/// The processes and settings of a cluster.
#[derive(Debug, Clone)]
#[must_use]
pub struct Plan {
    pub(crate) hosts: usize,
    pub(crate) gateways: usize,
    pub(crate) router: bool,
    pub(crate) cuttable: bool,
    pub(crate) round_trip: Option<Duration>,
    pub(crate) shares_compiled_code: bool,
    pub(crate) protocol: Protocol,
    /// The value of `OPRC_GROUPS`; `None` is the product's default.
    pub(crate) groups: Option<&'static str>,
    /// The lease of leaders; `None` is the product's default.
    pub(crate) lease: Option<Duration>,
    pub(crate) zones: Vec<String>,
    pub(crate) host_args: Vec<String>,
    pub(crate) gateway_args: Vec<String>,
    /// Variables in the environments of single hosts.
    pub(crate) host_env: Vec<(usize, &'static str, &'static str)>,
    /// Variables in the environments of all processes.
    pub(crate) env: Vec<(&'static str, &'static str)>,
    pub(crate) token: Option<String>,
    /// `None` is the program under test.
    pub(crate) program: Option<PathBuf>,
}

impl Plan {
    /// A number of hosts and one gateway, with default settings. All partitions share one group, so
    /// one host leads them.
    pub fn of(hosts: usize) -> Self {
        Self {
            hosts,
            gateways: 1,
            router: false,
            cuttable: false,
            round_trip: None,
            shares_compiled_code: true,
            protocol: Protocol::from_environment(),
            groups: None,
            lease: None,
            zones: Vec::new(),
            host_args: Vec::new(),
            gateway_args: Vec::new(),
            host_env: Vec::new(),
            env: Vec::new(),
            token: None,
            program: None,
        }
    }

    /// Starts with another `oprc` than the one under test: see [`crate::Cluster::install`].
    pub fn program(self, program: PathBuf) -> Self {
        Self {
            program: Some(program),
            ..self
        }
    }

    /// Sets the number of gateways.
    pub fn gateways(self, gateways: usize) -> Self {
        Self { gateways, ..self }
    }

    /// Adds a router. The other processes then join only the router.
    pub fn router(self) -> Self {
        Self {
            router: true,
            ..self
        }
    }

    /// Makes the links cuttable.
    pub fn cuttable(self) -> Self {
        Self {
            cuttable: true,
            ..self
        }
    }

    /// With this round-trip time between any two processes. The links use TCP, and are cuttable.
    pub fn round_trip(self, round_trip: Duration) -> Self {
        Self {
            round_trip: Some(round_trip),
            ..self
        }
    }

    /// With hosts that fetch and compile each component themselves, for tests of how components
    /// reach the hosts. By default, a host that starts without a data directory shares its
    /// compiled code with other tests.
    pub fn own_compiled_code(self) -> Self {
        Self {
            shares_compiled_code: false,
            ..self
        }
    }

    /// With links over QUIC. `OPRC_TEST_MESH=quic` selects them for every plan.
    pub fn quic(self) -> Self {
        Self {
            protocol: Protocol::Quic,
            ..self
        }
    }

    /// With half of the default lease, so that elections take half the time. It is for tests that
    /// replace many leaders, and that tolerate an unplanned election on a busy machine.
    pub fn short_lease(self) -> Self {
        Self {
            lease: Some(DEFAULT_LEASE / 2),
            ..self
        }
    }

    /// With four times the default lease. It is for tests that an unplanned election on a busy
    /// machine would fail.
    pub fn long_lease(self) -> Self {
        Self {
            lease: Some(DEFAULT_LEASE * 4),
            ..self
        }
    }

    /// With a number of groups that the partitions share, as in a cluster that has grown. It is for
    /// tests that need several leaders.
    pub fn groups(self, count: &'static str) -> Self {
        Self {
            groups: Some(count),
            ..self
        }
    }

    /// With hosts in these zones, assigned round robin.
    pub fn zones(self, zones: &[&str]) -> Self {
        Self {
            zones: zones.iter().map(|&zone| zone.to_owned()).collect(),
            ..self
        }
    }

    /// Adds arguments for every host.
    pub fn host_args(self, args: &[&str]) -> Self {
        Self {
            host_args: args.iter().map(|&arg| arg.to_owned()).collect(),
            ..self
        }
    }

    /// Adds arguments for every gateway.
    pub fn gateway_args(self, args: &[&str]) -> Self {
        Self {
            gateway_args: args.iter().map(|&arg| arg.to_owned()).collect(),
            ..self
        }
    }

    /// With variables in the environments of all processes, such as their tuning.
    pub fn env(mut self, variables: &[(&'static str, &'static str)]) -> Self {
        self.env.extend(variables);
        self
    }

    /// With a variable in the environment of one host.
    pub fn host_env(mut self, host: usize, name: &'static str, value: &'static str) -> Self {
        self.host_env.push((host, name, value));
        self
    }

    /// With clients that send this token.
    pub fn token(self, token: &str) -> Self {
        Self {
            token: Some(token.to_owned()),
            ..self
        }
    }
}
