//! Calls an `async func` as a method. The turn ends when the function has returned: tasks that the guest left behind do not go on.

use bytes::Bytes;
use futures::FutureExt as _;
use wasmtime::Store;
use wasmtime::component::{Instance, Val};

use crate::error::export_is_a_type;
use crate::exports::functions::ExportedFunction;
use crate::instance::event_loop::EventLoop;
use crate::instance::store_data::StoreData;

/// Calls a function from bytes to bytes.
pub(crate) async fn call_with_bytes(
    store: &mut Store<StoreData>,
    instance: Instance,
    export: &ExportedFunction,
    bytes: Bytes,
) -> wasmtime::Result<Vec<u8>> {
    let func = instance.get_typed_func::<(Bytes,), (Vec<u8>,)>(&mut *store, &export.index)?;
    let mut event_loop = EventLoop::new(store);
    let call = event_loop.run(move |accessor| func.call_concurrent(accessor, (bytes,)).boxed());
    Ok(call.await?.0)
}

/// Calls a function of any type, and returns its result if it has one.
pub(crate) async fn call_with_values(
    store: &mut Store<StoreData>,
    instance: Instance,
    export: &ExportedFunction,
    arguments: Vec<Val>,
) -> wasmtime::Result<Option<Val>> {
    let func = instance
        .get_func(&mut *store, export.index)
        .ok_or_else(export_is_a_type)?;
    let mut result = export.signature.result.as_ref().map(|_| Val::Bool(false));
    let mut event_loop = EventLoop::new(store);
    let call = event_loop.run(move |accessor| {
        Box::pin(async move {
            func.call_concurrent(accessor, &arguments, result.as_mut_slice())
                .await?;
            Ok(result)
        })
    });
    call.await
}
