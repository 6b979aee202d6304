//! Replaces the functions of `wasi:sockets` that create a TCP socket or look up a name, so that
//! [`crate::sockets`] decides on them. Also implements `oprc:net/refusals`.

use std::net::IpAddr;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use wasmtime::component::{HasSelf, Linker, Resource, ResourceType};
use wasmtime_wasi::p2::bindings::sockets::{network as p2, tcp_create_socket};
use wasmtime_wasi::p2::{Network, Pollable, subscribe};
use wasmtime_wasi::p3::bindings::sockets::{ip_name_lookup, types as p3};
use wasmtime_wasi::sockets::WasiSocketsCtxView;
use wasmtime_wasi::{TrappableError, async_trait};

use super::bindings::net::oprc::net::refusals;
use crate::instance::StoreData;
use crate::sockets::LookupError;

/// Adds the functions of WASI 0.2. The linker must allow shadowing.
pub(super) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    refusals::add_to_linker::<StoreData, HasSelf<StoreData>>(linker, |data| data)?;

    let mut tcp = linker.instance("wasi:sockets/tcp-create-socket@0.2.12")?;
    tcp.func_wrap(
        "create-tcp-socket",
        |mut store, (family,): (p2::IpAddressFamily,)| {
            let socket = create_socket(store.data_mut(), p2::ErrorCode::AccessDenied, |view| {
                tcp_create_socket::Host::create_tcp_socket(view, family)
            })?;
            Ok((socket,))
        },
    )?;

    let mut names = linker.instance("wasi:sockets/ip-name-lookup@0.2.12")?;
    names.resource(
        "resolve-address-stream",
        ResourceType::host::<Lookup>(),
        |mut store, rep| {
            store
                .data_mut()
                .table
                .delete(Resource::<Lookup>::new_own(rep))?;
            Ok(())
        },
    )?;
    names.func_wrap(
        "resolve-addresses",
        |mut store, (_, name): (Resource<Network>, String)| {
            let data = store.data_mut();
            let sockets = data.tcp()?;
            let result = async move { sockets.lookup(&name).await }.boxed().shared();
            // The first poll starts the lookup.
            if let Some(Err(error)) = result.clone().now_or_never() {
                return Ok((Err(p2_code(error)),));
            }
            Ok((Ok(data.table.push(Lookup { result, taken: 0 })?),))
        },
    )?;
    names.func_wrap(
        "[method]resolve-address-stream.resolve-next-address",
        |mut store, (lookup,): (Resource<Lookup>,)| {
            Ok((store.data_mut().table.get_mut(&lookup)?.next_address(),))
        },
    )?;
    names.func_wrap(
        "[method]resolve-address-stream.subscribe",
        |mut store, (lookup,): (Resource<Lookup>,)| {
            Ok((subscribe(&mut store.data_mut().table, lookup)?,))
        },
    )
}

/// Adds the functions of WASI 0.3. The linker must allow shadowing.
pub(super) fn add_p3_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut types = linker.instance("wasi:sockets/types@0.3.0")?;
    types.func_wrap(
        "[static]tcp-socket.create",
        |mut store, (family,): (p3::IpAddressFamily,)| {
            let socket = create_socket(store.data_mut(), p3::ErrorCode::AccessDenied, |view| {
                p3::HostTcpSocket::create(view, family)
            })?;
            Ok((socket,))
        },
    )?;

    let mut names = linker.instance("wasi:sockets/ip-name-lookup@0.3.0")?;
    names.func_wrap_concurrent("resolve-addresses", |accessor, (name,): (String,)| {
        Box::pin(async move {
            let sockets = accessor.with(|mut store| store.get().tcp())?;
            let addresses: Result<Vec<_>, _> = match sockets.lookup(&name).await {
                Ok(found) => Ok(found.into_iter().map(p3::IpAddress::from).collect()),
                Err(error) => Err(p3_code(error)),
            };
            Ok((addresses,))
        })
    })
}

/// Calls `create` in the context of a new socket, or returns `denied` if the run gets none.
fn create_socket<S, E: std::error::Error + Send + Sync + 'static>(
    data: &mut StoreData,
    denied: E,
    create: impl FnOnce(&mut WasiSocketsCtxView<'_>) -> Result<S, TrappableError<E>>,
) -> wasmtime::Result<Result<S, E>> {
    let Ok(mut context) = data.tcp()?.socket_context() else {
        return Ok(Err(denied));
    };
    let mut view = WasiSocketsCtxView {
        ctx: context.sockets(),
        table: &mut data.table,
    };
    match create(&mut view) {
        Ok(socket) => Ok(Ok(socket)),
        Err(error) => error.downcast().map(Err),
    }
}

/// A `resolve-address-stream` of WASI 0.2.
struct Lookup {
    result: Shared<BoxFuture<'static, Result<Vec<IpAddr>, LookupError>>>,
    /// The number of addresses that the guest has asked for.
    taken: usize,
}

impl Lookup {
    fn next_address(&mut self) -> Result<Option<p2::IpAddress>, p2::ErrorCode> {
        let result = self.result.clone().now_or_never();
        let addresses = result.ok_or(p2::ErrorCode::WouldBlock)?.map_err(p2_code)?;
        let address = addresses.get(self.taken).copied();
        self.taken += 1;
        Ok(address.map(p2::IpAddress::from))
    }
}

#[async_trait]
impl Pollable for Lookup {
    async fn ready(&mut self) {
        drop(self.result.clone().await);
    }
}

fn p2_code(error: LookupError) -> p2::ErrorCode {
    match error {
        LookupError::Refused => p2::ErrorCode::AccessDenied,
        LookupError::InvalidName => p2::ErrorCode::InvalidArgument,
        LookupError::NotFound => p2::ErrorCode::NameUnresolvable,
        LookupError::Timeout => p2::ErrorCode::TemporaryResolverFailure,
    }
}

fn p3_code(error: LookupError) -> ip_name_lookup::ErrorCode {
    match error {
        LookupError::Refused => ip_name_lookup::ErrorCode::AccessDenied,
        LookupError::InvalidName => ip_name_lookup::ErrorCode::InvalidArgument,
        LookupError::NotFound => ip_name_lookup::ErrorCode::NameUnresolvable,
        LookupError::Timeout => ip_name_lookup::ErrorCode::TemporaryResolverFailure,
    }
}

impl refusals::Host for StoreData {
    fn last_refusal(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.socket_refusal())
    }
}
