//! The links between the processes of a cluster, and how a test cuts them.
//!
//! Cuttable links use network namespaces if the machine allows them (root, iproute2). Otherwise
//! each pair of processes talks through its own TCP proxy, and gossip is disabled so that no
//! process bypasses it. A cut proxy delays data instead of dropping it, which the product must
//! tolerate too. `OPRC_TEST_LINKS` selects `namespaces` or `proxies`. The proxies cannot carry
//! QUIC, so a test that cuts such links has `#[ignore = "needs root"]`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::namespaces::{Namespace, Namespaces};
use crate::proxy::Flow;
use crate::{Proxy, free_port};

/// A process of a cluster, by its number from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The router.
    Router,
    /// A host.
    Host(usize),
    /// A gateway.
    Gateway(usize),
}

impl Party {
    /// Its name in the names of files, such as `host0`.
    pub fn name(self) -> String {
        match self {
            Self::Router => "router".to_owned(),
            Self::Host(number) => format!("host{number}"),
            Self::Gateway(number) => format!("gateway{number}"),
        }
    }
}

/// The protocol of the mesh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Tcp,
    Quic,
}

impl Protocol {
    /// The protocol that `OPRC_TEST_MESH` names; TCP by default.
    pub(crate) fn from_environment() -> Self {
        match std::env::var("OPRC_TEST_MESH").as_deref() {
            Ok("tcp") | Err(_) => Self::Tcp,
            Ok("quic") => Self::Quic,
            Ok(other) => panic!("OPRC_TEST_MESH is `tcp` or `quic`, not `{other}`"),
        }
    }
}

/// The network of one cluster.
pub(crate) struct Links {
    protocol: Protocol,
    kind: Kind,
    members: Mutex<BTreeMap<Party, Member>>,
}

enum Kind {
    /// Loopback; nothing can be cut.
    Open,
    Namespaces(Namespaces),
    Proxies {
        /// By the party that connects and its target.
        proxies: Mutex<BTreeMap<(Party, Party), Proxy>>,
        /// The Zenoh configuration that disables gossip.
        config: PathBuf,
        /// What each proxy adds to a round trip.
        round_trip: Duration,
    },
}

struct Member {
    mesh: SocketAddr,
    http: SocketAddr,
    namespace: Option<Namespace>,
}

impl Links {
    /// Links that no test will cut.
    pub(crate) fn open(protocol: Protocol) -> Self {
        Self {
            protocol,
            kind: Kind::Open,
            members: Mutex::default(),
        }
    }

    /// Links that can be cut; `dir` is for files.
    pub(crate) fn cuttable(protocol: Protocol, dir: &Path) -> Self {
        let wanted = std::env::var("OPRC_TEST_LINKS").unwrap_or_default();
        let kind = match Namespaces::open() {
            Ok(network) if wanted != "proxies" => Kind::Namespaces(network),
            Err(why) if wanted == "namespaces" => panic!("no network namespaces here: {why}"),
            _ if protocol == Protocol::Quic => panic!("only network namespaces can cut QUIC links"),
            refused => {
                if let Err(why) = refused {
                    println!("no network namespaces here ({why}): links are cut by TCP proxies");
                }
                return Self::delayed(Duration::ZERO, dir);
            }
        };
        Self {
            protocol,
            kind,
            members: Mutex::default(),
        }
    }

    /// Links through TCP proxies, which add `round_trip` and can be cut; `dir` is for files.
    pub(crate) fn delayed(round_trip: Duration, dir: &Path) -> Self {
        let config = dir.join("no-gossip.json5");
        std::fs::write(&config, "{ scouting: { gossip: { enabled: false } } }").expect("a file");
        Self {
            protocol: Protocol::Tcp,
            kind: Kind::Proxies {
                proxies: Mutex::default(),
                config,
                round_trip,
            },
            members: Mutex::default(),
        }
    }

    /// Assigns addresses to a party that has none yet.
    pub(crate) fn add(&self, party: Party) {
        let mut members = lock(&self.members);
        members.entry(party).or_insert_with(|| match &self.kind {
            Kind::Open | Kind::Proxies { .. } => {
                let [mesh, http] =
                    [free_port(), free_port()].map(|port| ([127, 0, 0, 1], port).into());
                Member {
                    mesh,
                    http,
                    namespace: None,
                }
            }
            Kind::Namespaces(network) => {
                let namespace = Some(network.join(number(party)));
                let address = network.address(number(party));
                Member {
                    mesh: (address, 7447).into(),
                    http: (address, 8080).into(),
                    namespace,
                }
            }
        });
    }

    /// The process in whose network namespace the party must run.
    pub(crate) fn namespace(&self, party: Party) -> Option<u32> {
        lock(&self.members)[&party]
            .namespace
            .as_ref()
            .map(Namespace::pid)
    }

    /// The party's address for HTTP.
    pub(crate) fn http(&self, party: Party) -> SocketAddr {
        lock(&self.members)[&party].http
    }

    /// The party's endpoint for mesh connections.
    pub(crate) fn mesh(&self, party: Party) -> String {
        let address = lock(&self.members)[&party].mesh;
        match self.protocol {
            Protocol::Tcp => format!("tcp/{address}"),
            Protocol::Quic => format!("quic/{address}"),
        }
    }

    /// The endpoint by which `from` reaches `to`; `None` if `to` opens the connection.
    pub(crate) async fn join(&self, from: Party, to: Party) -> Option<String> {
        let Kind::Proxies {
            proxies,
            round_trip,
            ..
        } = &self.kind
        else {
            return Some(self.mesh(to));
        };
        // one connection for each pair, so that cutting its proxy separates the pair
        if from < to {
            return None;
        }
        let known = lock(proxies).get(&(from, to)).map(|proxy| proxy.port);
        let target = lock(&self.members)[&to].mesh.port();
        let port = if let Some(port) = known {
            port
        } else {
            let proxy = Proxy::to(target).await;
            proxy.delay(*round_trip);
            lock(proxies).entry((from, to)).or_insert(proxy).port
        };
        Some(format!("tcp/127.0.0.1:{port}"))
    }

    /// The Zenoh configuration that every party must have.
    pub(crate) fn config(&self) -> Option<&Path> {
        match &self.kind {
            Kind::Proxies { config, .. } => Some(config),
            Kind::Open | Kind::Namespaces(_) => None,
        }
    }

    /// Passes or drops the traffic from `from` to `to`.
    ///
    /// # Panics
    /// If the links cannot be cut.
    pub(crate) fn set(&self, from: Party, to: Party, open: bool) {
        match &self.kind {
            Kind::Open => panic!("plan the cluster as `cuttable`"),
            Kind::Namespaces(network) => {
                let members = lock(&self.members);
                let namespace = members[&from]
                    .namespace
                    .as_ref()
                    .expect("every party has one");
                network.set(namespace, number(to), open);
            }
            Kind::Proxies { proxies, .. } => {
                let proxies = lock(proxies);
                if let Some(proxy) = proxies.get(&(from, to)) {
                    proxy.hold(Flow::There, !open);
                } else if let Some(proxy) = proxies.get(&(to, from)) {
                    proxy.hold(Flow::Back, !open);
                }
            }
        }
    }
}

/// The last part of the party's address.
fn number(party: Party) -> u8 {
    let number = match party {
        Party::Router => 1,
        Party::Host(number) => 10 + number,
        Party::Gateway(number) => 100 + number,
    };
    u8::try_from(number).expect("a cluster has few parties")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
