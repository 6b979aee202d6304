//! Resolves the name of an origin, checks its addresses against the egress policy, and connects to one of them.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use oprc_types::egress::{Destination, EgressPolicy, Host};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use wasmtime_wasi_http::Error;

use super::origin_socket::connect_to;
use crate::fairness::{FairPool, Share, Shareholder, runtime_threads, thread_nanos};

/// Addresses of one origin that are tried, one after the other.
const ADDRESSES_MAX: usize = 4;

/// Concurrent DNS lookups; half of them can be of one class. Each one occupies a thread until the system's resolver returns,
/// even after its timeout.
const LOOKUPS_MAX: usize = 64;
/// On average, the lookups of one class or team use at most one part in this many of the processors.
const PROCESSOR_DIVISOR: usize = 8;

/// The system's DNS resolver, with a limit on concurrent lookups.
pub(super) struct DnsResolver(FairPool);

impl DnsResolver {
    pub(super) fn new() -> Self {
        Self(FairPool::new(LOOKUPS_MAX))
    }

    /// Returns all addresses of a name. The task holds the place, so a caller that times out does not free the thread early.
    async fn resolve(
        &self,
        name: &str,
        port: u16,
        holder: &Shareholder,
        deadline: Instant,
    ) -> Result<Vec<SocketAddr>, Error> {
        let place = timeout_at(deadline, self.0.wait(holder))
            .await
            .map_err(|_| Error::ConnectionLimitReached)?;
        let name = name.to_owned();
        let lookup = spawn_blocking(move || {
            run_paced(place, || {
                (name, port).to_socket_addrs().map(Iterator::collect)
            })
        });
        let dns_error = |error: io::Error| Error::DnsError {
            rcode: Some(error.to_string()),
            info_code: None,
        };
        match timeout_at(deadline, lookup).await {
            Ok(Ok(addresses)) => addresses.map_err(dns_error),
            Ok(Err(_)) => Err(Error::InternalError(Some(
                "the DNS lookup was aborted".to_owned(),
            ))),
            Err(_) => Err(Error::DnsTimeout),
        }
    }
}

/// Runs `lookup` on this thread, and keeps its `place` in proportion to its processor time.
///
/// The system's resolver needs tens of milliseconds for a name with thousands of addresses. No limit of a turn counts that time.
fn run_paced<T>(place: Share, lookup: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let nanos_before = thread_nanos();
    let result = lookup();
    let cost = Duration::from_nanos(thread_nanos() - nanos_before);
    let factor = (LOOKUPS_MAX / 2 * PROCESSOR_DIVISOR).div_ceil(runtime_threads());
    tokio::spawn(async move {
        sleep_until(start + cost * factor as u32).await;
        drop(place);
    });
    result
}

/// Connects to an address of `destination` that `egress` allows. The DNS lookup counts for `holder`.
///
/// # Errors
/// `DestinationIpProhibited` if `egress` allows none of the addresses; otherwise the error of the last attempt.
pub(super) async fn connect(
    destination: &Destination,
    egress: &EgressPolicy,
    resolver: &DnsResolver,
    holder: &Shareholder,
    deadline: Instant,
) -> Result<TcpStream, Error> {
    let addresses = addresses_of(destination, resolver, holder, deadline).await?;
    let addresses = allowed(destination, egress, addresses)?;
    let mut failure = Error::DestinationNotFound;
    for (index, address) in addresses.iter().enumerate() {
        // the remaining time is split evenly, so that an address that does not answer leaves time for the next one
        let time_left = deadline.saturating_duration_since(Instant::now());
        let share = time_left / u32::try_from(addresses.len() - index).unwrap_or(1);
        match timeout(share, connect_to(*address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = connect_error(&error),
            Err(_) => failure = Error::ConnectionTimeout,
        }
    }
    Err(failure)
}

/// Returns all addresses of the destination.
async fn addresses_of(
    destination: &Destination,
    resolver: &DnsResolver,
    holder: &Shareholder,
    deadline: Instant,
) -> Result<Vec<SocketAddr>, Error> {
    match &destination.host {
        Host::Address(address) => Ok(vec![SocketAddr::new(*address, destination.port)]),
        Host::Name(name) => {
            resolver
                .resolve(name.as_str(), destination.port, holder, deadline)
                .await
        }
    }
}

/// Returns the first addresses that the policy allows, up to [`ADDRESSES_MAX`].
fn allowed(
    destination: &Destination,
    egress: &EgressPolicy,
    mut addresses: Vec<SocketAddr>,
) -> Result<Vec<SocketAddr>, Error> {
    if addresses.is_empty() {
        return Err(Error::DestinationNotFound);
    }
    addresses.retain(|address| egress.allows_address(&destination.host, address.ip()));
    addresses.truncate(ADDRESSES_MAX);
    if addresses.is_empty() {
        return Err(Error::DestinationIpProhibited);
    }
    Ok(addresses)
}

fn connect_error(error: &std::io::Error) -> Error {
    match error.kind() {
        ErrorKind::ConnectionRefused => Error::ConnectionRefused,
        ErrorKind::TimedOut => Error::ConnectionTimeout,
        ErrorKind::HostUnreachable
        | ErrorKind::NetworkUnreachable
        | ErrorKind::AddrNotAvailable => Error::DestinationIpUnroutable,
        _ => Error::DestinationUnavailable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oprc_types::egress::Scheme;

    fn class(name: &str) -> Shareholder {
        Shareholder::class(name)
    }

    fn destination(authority: &str) -> Destination {
        Destination::parse(Scheme::Http, authority).unwrap()
    }

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts
            .iter()
            .map(|text| SocketAddr::new(text.parse().unwrap(), 80))
            .collect()
    }

    #[test]
    fn private_addresses_of_a_public_name_are_skipped() {
        let egress = EgressPolicy::parse(&["http://example.com".to_owned()], &[]).unwrap();
        let allowed =
            |found: &[&str]| allowed(&destination("example.com"), &egress, addresses(found));
        let mixed = [
            "10.0.0.1",
            "93.184.215.14",
            "::ffff:127.0.0.1",
            "169.254.169.254",
            "2606:4700::1111",
        ];
        assert_eq!(
            allowed(&mixed).unwrap(),
            addresses(&["93.184.215.14", "2606:4700::1111"])
        );
        assert!(matches!(
            allowed(&["10.0.0.1", "::1"]),
            Err(Error::DestinationIpProhibited)
        ));
        assert!(matches!(allowed(&[]), Err(Error::DestinationNotFound)));
        assert_eq!(allowed(&["1.1.1.1"; 9]).unwrap().len(), ADDRESSES_MAX);
    }

    async fn until_idle(resolver: &DnsResolver) {
        while resolver.0.usage().in_use > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test]
    async fn costly_lookup_keeps_its_place() {
        let resolver = DnsResolver::new();
        let start = Instant::now();
        run_paced(resolver.0.take(&class("A")).unwrap(), || {
            let end = thread_nanos() + 5_000_000;
            while thread_nanos() < end {}
        });
        until_idle(&resolver).await;
        // 32 such lookups use at most an eighth of the processors. A slow machine only adds to the pause.
        let processors = start.elapsed() * runtime_threads() as u32;
        assert!(32 * Duration::from_millis(5) <= processors / 8);
    }

    #[tokio::test]
    async fn dropped_lookup_holds_its_place_until_the_resolver_returns() {
        let resolver = DnsResolver::new();
        let class = class("A");
        let lookups = || resolver.0.usage().in_use;
        let deadline = || Instant::now() + Duration::from_secs(30);
        assert!(
            !resolver
                .resolve("localhost", 80, &class, deadline())
                .await
                .unwrap()
                .is_empty()
        );
        until_idle(&resolver).await;
        let mut dropped = Box::pin(resolver.resolve("localhost", 80, &class, deadline()));
        // It can be complete already. The task that frees its place still has to run on this thread.
        let _ = futures::poll!(&mut dropped);
        drop(dropped);
        assert_eq!(lookups(), 1);
        until_idle(&resolver).await;
        // a lookup past the share of its class waits until its deadline
        let all: Vec<_> = (0..LOOKUPS_MAX / 2)
            .map(|_| resolver.0.take(&class).unwrap())
            .collect();
        let soon = Instant::now() + Duration::from_millis(50);
        assert!(matches!(
            resolver.resolve("localhost", 80, &class, soon).await,
            Err(Error::ConnectionLimitReached)
        ));
        drop(all);
        assert!(
            resolver
                .resolve("localhost", 80, &class, deadline())
                .await
                .is_ok()
        );
    }

    #[tokio::test]
    async fn closed_port_is_connection_refused() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let authority = listener.local_addr().unwrap().to_string();
        let egress = EgressPolicy::parse(&[format!("http://{authority}")], &[]).unwrap();
        let resolver = DnsResolver::new();
        let deadline = Instant::now() + Duration::from_secs(30);
        assert!(
            connect(
                &destination(&authority),
                &egress,
                &resolver,
                &class("A"),
                deadline
            )
            .await
            .is_ok()
        );
        drop(listener);
        assert!(matches!(
            connect(
                &destination(&authority),
                &egress,
                &resolver,
                &class("A"),
                deadline
            )
            .await,
            Err(Error::ConnectionRefused)
        ));
    }
}
