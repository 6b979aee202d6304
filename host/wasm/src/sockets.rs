//! Decides where a run may connect with TCP. `wasmtime_wasi` implements the sockets themselves.
//!
//! The manifest lists names, but a guest connects to IP addresses. So a lookup returns only the
//! addresses that the egress policy allows for the name, and remembers them. A socket may connect
//! to those, and to addresses that the manifest lists itself, on the listed ports.
//!
//! The bytes of a socket are neither recorded nor marked as repeated, so no turn has sockets. The
//! other runs see only committed state. Their gate only records that they begin to have effects.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::OptionFuture;
use oprc_types::catalog::MethodKind;
use oprc_types::egress::{Destination, Host, Scheme};
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{HTTP_CONNECT_MS_MAX, SOCKETS_PER_RUN_MAX};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use wasmtime_wasi::WasiCtx;
use wasmtime_wasi::sockets::SocketAddrUse;

use crate::call::{CallContext, EffectPermission, ObjectAccess, OutputGateCheck, RequestEffect};
use crate::http::HttpClient;
use crate::journal::EffectList;

/// The access of one run to TCP.
pub(crate) struct Sockets {
    /// Sockets share its slots and its resolver.
    client: HttpClient,
    call: Arc<CallContext>,
    /// A connection counts as a request, so that a failed run is not reported as without effect.
    requests_sent: Arc<AtomicU64>,
    effects: Arc<EffectList>,
    /// A connection passes it like a request that may change something.
    gate: Mutex<OutputGateCheck>,
    socket_permits: Arc<Semaphore>,
    session_permits: Arc<Semaphore>,
    /// The addresses that lookups have returned, with their names.
    resolved: Mutex<HashMap<IpAddr, BTreeSet<Host>>>,
    last_refusal: Mutex<Option<String>>,
}

/// The host has refused an operation. [`Sockets::last_refusal`] says why.
#[derive(Debug)]
pub(crate) struct Refused;

/// Why a lookup has no addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LookupError {
    Refused,
    InvalidName,
    NotFound,
    Timeout,
}

impl From<Refused> for LookupError {
    fn from(_: Refused) -> Self {
        Self::Refused
    }
}

impl Sockets {
    /// Creates the state of a run without sockets.
    ///
    /// # Errors
    /// `invalid` if the run is a turn, or a turn waits for it.
    pub(crate) fn new(
        client: &HttpClient,
        call: &Arc<CallContext>,
        access: &dyn ObjectAccess,
    ) -> Result<Self, Problem> {
        let outgoing = access.outgoing_http(call);
        let is_in_turn =
            access.object().is_some() || call.chain.iter().any(|caller| caller.object.is_some());
        let is_allowed = matches!(
            outgoing.permission,
            EffectPermission::All | EffectPermission::ReadOnlyFunction
        );
        if is_in_turn || !is_allowed {
            let detail = "a method or workflow, or a function that it called, used a socket, \
                          which a replay would repeat: use a task";
            let hint = "tasks, HTTP handlers and functions that no method waits for can connect \
                        to the addresses of `tcp` in [class.allow]";
            return Err(Problem::new(Code::Invalid, detail).hint(hint));
        }

        Ok(Self {
            client: client.clone(),
            call: Arc::clone(call),
            requests_sent: outgoing.requests_sent,
            effects: outgoing.effects,
            gate: Mutex::new(outgoing.gate),
            socket_permits: Arc::new(Semaphore::new(SOCKETS_PER_RUN_MAX)),
            session_permits: Arc::new(Semaphore::new(SOCKETS_PER_RUN_MAX)),
            resolved: Mutex::default(),
            last_refusal: Mutex::default(),
        })
    }

    /// Returns why the host last refused something in this run, with the remedy.
    pub(crate) fn last_refusal(&self) -> Option<String> {
        self.last_refusal.lock().clone()
    }

    /// Takes the permit of a TLS session. `None` if the run has all of them.
    pub(crate) fn session_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.session_permits).try_acquire_owned().ok()
    }

    /// Returns the context in which to create one socket. The socket keeps the context's check of
    /// addresses, and with it a permit of the run and a slot of the class, until it is dropped.
    pub(crate) fn socket_context(self: Arc<Self>) -> Result<WasiCtx, Refused> {
        let Ok(permit) = Arc::clone(&self.socket_permits).try_acquire_owned() else {
            return Err(self.refuse(format!(
                "the run has {SOCKETS_PER_RUN_MAX} open sockets: close some, or use a smaller pool"
            )));
        };
        let is_task = self.call.kind == MethodKind::Task;
        let Some(slot) = self.client.take_slot(&self.call.class, is_task) else {
            return Err(
                self.refuse("the class has its quota of this host's connections: try later")
            );
        };

        let mut context = WasiCtx::builder();
        context
            .allow_tcp(true)
            .socket_addr_check(move |address, purpose| {
                let _kept = (&permit, &slot);
                let connects = matches!(purpose, SocketAddrUse::TcpConnect);
                let is_allowed = self.check(address, purpose).is_ok();
                let gate = (connects && is_allowed)
                    .then(|| (self.gate.lock())(RequestEffect::Changes, self.call.deadline));
                // The future of a check must be `Sync`.
                let gate = OptionFuture::from(gate.map(|gate| gate.map(|it| it.is_ok()).shared()));
                Box::pin(async move { is_allowed && gate.await.unwrap_or(true) })
            });
        Ok(context.build())
    }

    /// Returns the addresses of `name` that the run may connect to. An IP address is its own
    /// result.
    pub(crate) async fn lookup(&self, name: &str) -> Result<Vec<IpAddr>, LookupError> {
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok(vec![address.to_canonical()]);
        }
        let host = Host::parse(name).map_err(|_| LookupError::InvalidName)?;
        if let Host::Address(address) = host {
            return Ok(vec![address]);
        }
        if !self.call.egress.allows_lookup(&host) {
            let reason = format!(
                "the manifest does not allow the host {host}: add it with its port to `tcp` in \
                 [class.allow]"
            );
            return Err(self.refuse(reason).into());
        }

        let deadline = Instant::now() + Duration::from_millis(HTTP_CONNECT_MS_MAX);
        let resolver = self.client.resolver();
        match resolver.resolve(name, 0, &self.call.class, deadline).await {
            Ok(found) => Ok(self.admit(&host, &found)?),
            Err(wasmtime_wasi_http::Error::DnsError { .. }) => Err(LookupError::NotFound),
            Err(_) => Err(LookupError::Timeout),
        }
    }

    /// Remembers and returns those addresses of `host` that the policy allows.
    fn admit(&self, host: &Host, found: &[SocketAddr]) -> Result<Vec<IpAddr>, Refused> {
        let allowed: Vec<_> = found
            .iter()
            .map(|address| address.ip().to_canonical())
            .filter(|address| self.call.egress.allows_address(host, *address))
            .collect();
        if allowed.is_empty() {
            return Err(self.refuse(format!(
                "the manifest does not allow the private address of {host}: add its network to \
                 `networks` in [class.allow]"
            )));
        }

        let mut resolved = self.resolved.lock();
        for address in &allowed {
            resolved.entry(*address).or_default().insert(host.clone());
        }
        Ok(allowed)
    }

    fn check(&self, address: SocketAddr, purpose: SocketAddrUse) -> Result<(), Refused> {
        match purpose {
            SocketAddrUse::TcpConnect => self.check_connection(address),
            // Each connection begins with this implicit bind.
            SocketAddrUse::TcpBind if address.ip().is_unspecified() && address.port() == 0 => {
                Ok(())
            }
            _ => {
                Err(self
                    .refuse("a class cannot bind or listen: serve clients with an HTTP handler"))
            }
        }
    }

    fn check_connection(&self, address: SocketAddr) -> Result<(), Refused> {
        let port = address.port();
        let literal = Host::Address(address.ip());
        let names = self
            .resolved
            .lock()
            .get(&address.ip())
            .cloned()
            .unwrap_or_default();
        let is_allowed = |host: &Host| {
            self.call.egress.allows(&Destination {
                scheme: Scheme::Tcp,
                host: host.clone(),
                port,
            })
        };
        if !is_allowed(&literal) && !names.iter().any(is_allowed) {
            let host = names.first().unwrap_or(&literal);
            return Err(self.refuse(format!(
                "the manifest does not allow {host}:{port}: add it to `tcp` in [class.allow]"
            )));
        }

        self.requests_sent.fetch_add(1, Ordering::Relaxed);
        self.effects.begin(&format!("TCP {address}"), "");
        Ok(())
    }

    /// Notes and logs the reason of a refusal.
    fn refuse(&self, reason: impl Into<String>) -> Refused {
        let reason: String = reason.into();
        let CallContext {
            class,
            invocation,
            log,
            ..
        } = &*self.call;
        if log.admit_to_process_log(class.as_str(), reason.len() + invocation.len()) {
            tracing::warn!(%class, %reason, invocation = &**invocation, "refused a socket");
        }
        *self.last_refusal.lock() = Some(reason);
        Refused
    }
}
