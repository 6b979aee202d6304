//! Rejects long methods and authorities when a guest sets them in a request.
//!
//! The implementation of `wasmtime_wasi_http` accepts megabytes. Its getters copy the text, and no share counts that copy while the
//! guest's `realloc` runs. The library limits paths and schemes itself.

use wasmtime::component::{Linker, Resource};
use wasmtime_wasi_http::WasiHttpView as _;
use wasmtime_wasi_http::p2::bindings::http::types as p2;
use wasmtime_wasi_http::p3::bindings::http::types as p3;

use super::outgoing_handler::METHOD_BYTES_MAX;
use crate::wasm::store_data::StoreData;

/// The interface in the version of WASI 0.2 that `wasmtime_wasi_http` implements.
const TYPES: &str = "wasi:http/types@0.2.12";
/// The same for WASI 0.3.
const ASYNC_TYPES: &str = "wasi:http/types@0.3.0";
/// Length of an authority. Each valid name with a port is shorter.
const AUTHORITY_BYTES_MAX: usize = 1_024;

/// The result of a setter for the guest.
type SetResult = Result<(), ()>;

/// Replaces the setters of WASI 0.2. The linker must allow it.
///
/// # Errors
/// The linker has other definitions of these names.
pub(in crate::wasm) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut types = linker.instance(TYPES)?;
    types.func_wrap(
        "[method]outgoing-request.set-method",
        |mut store, (request, method): (Resource<p2::OutgoingRequest>, p2::Method)| {
            Ok((set_method(store.data_mut(), request, method)?,))
        },
    )?;
    types.func_wrap(
        "[method]outgoing-request.set-authority",
        |mut store, (request, authority): (Resource<p2::OutgoingRequest>, Option<String>)| {
            Ok((set_authority(store.data_mut(), request, authority)?,))
        },
    )
}

/// Like [`add_to_linker`], for WASI 0.3.
pub(in crate::wasm) fn add_to_async_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    let mut types = linker.instance(ASYNC_TYPES)?;
    types.func_wrap(
        "[method]request.set-method",
        |mut store, (request, method): (Resource<p3::Request>, p3::Method)| {
            Ok((set_async_method(store.data_mut(), request, method)?,))
        },
    )?;
    types.func_wrap(
        "[method]request.set-authority",
        |mut store, (request, authority): (Resource<p3::Request>, Option<String>)| {
            Ok((set_async_authority(store.data_mut(), request, authority)?,))
        },
    )
}

fn is_method_too_long(name: &str) -> bool {
    name.len() > METHOD_BYTES_MAX
}

fn is_authority_too_long(authority: &str) -> bool {
    authority.len() > AUTHORITY_BYTES_MAX
}

fn set_method(
    data: &mut StoreData,
    request: Resource<p2::OutgoingRequest>,
    method: p2::Method,
) -> wasmtime::Result<SetResult> {
    if matches!(&method, p2::Method::Other(name) if is_method_too_long(name)) {
        return Ok(Err(()));
    }
    p2::HostOutgoingRequest::set_method(&mut data.http(), request, method)
}

fn set_authority(
    data: &mut StoreData,
    request: Resource<p2::OutgoingRequest>,
    authority: Option<String>,
) -> wasmtime::Result<SetResult> {
    if authority.as_deref().is_some_and(is_authority_too_long) {
        return Ok(Err(()));
    }
    p2::HostOutgoingRequest::set_authority(&mut data.http(), request, authority)
}

fn set_async_method(
    data: &mut StoreData,
    request: Resource<p3::Request>,
    method: p3::Method,
) -> wasmtime::Result<SetResult> {
    if matches!(&method, p3::Method::Other(name) if is_method_too_long(name)) {
        return Ok(Err(()));
    }
    p3::HostRequest::set_method(&mut data.http(), request, method)
}

fn set_async_authority(
    data: &mut StoreData,
    request: Resource<p3::Request>,
    authority: Option<String>,
) -> wasmtime::Result<SetResult> {
    if authority.as_deref().is_some_and(is_authority_too_long) {
        return Ok(Err(()));
    }
    p3::HostRequest::set_authority(&mut data.http(), request, authority)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Empty};
    use wasmtime_wasi_http::{Error, FieldMap};

    use super::*;
    use crate::fairness::FairPool;
    use crate::outgoing_http::HttpClient;
    use crate::wasm::bench::{MapObject, call};
    use crate::wasm::cpu_time_and_deadline::ExecutionTime;

    fn store_data() -> StoreData {
        let call = Arc::new(call("Bench", "run").unwrap());
        StoreData::new(
            &HttpClient::for_tests(),
            Arc::clone(&call),
            Box::new(MapObject::default()),
            call.deadline,
            &Arc::new(ExecutionTime::new()),
            FairPool::new(1).share(call.shareholder(), 0),
        )
    }

    fn request(data: &mut StoreData) -> Resource<p2::OutgoingRequest> {
        let headers = data.table.push(FieldMap::default()).unwrap();
        p2::HostOutgoingRequest::new(&mut data.http(), headers).unwrap()
    }

    fn async_request(data: &mut StoreData) -> Resource<p3::Request> {
        let headers = FieldMap::default();
        let body = Empty::<Bytes>::new().map_err(|never| -> Error { match never {} });
        let (request, _) =
            p3::Request::new(hyper::Method::GET, None, None, None, headers, None, body);
        data.table.push(request).unwrap()
    }

    #[tokio::test]
    async fn method_past_the_limit_is_rejected() {
        let mut data = store_data();
        for (excess, expected) in [(0, Ok(())), (1, Err(()))] {
            let name = "X".repeat(METHOD_BYTES_MAX + excess);
            let target = request(&mut data);
            let result = set_method(&mut data, target, p2::Method::Other(name.clone()));
            assert_eq!(result.unwrap(), expected);
            let target = async_request(&mut data);
            let result = set_async_method(&mut data, target, p3::Method::Other(name));
            assert_eq!(result.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn authority_past_the_limit_is_rejected() {
        let mut data = store_data();
        for (excess, expected) in [(0, Ok(())), (1, Err(()))] {
            let authority = Some("a".repeat(AUTHORITY_BYTES_MAX + excess));
            let target = request(&mut data);
            let result = set_authority(&mut data, target, authority.clone());
            assert_eq!(result.unwrap(), expected);
            let target = async_request(&mut data);
            let result = set_async_authority(&mut data, target, authority);
            assert_eq!(result.unwrap(), expected);
        }
    }
}
