//! Calls an exported function that is not `async`, with values of any type.

use wasmtime::Store;
use wasmtime::component::{Instance, Val};

use crate::error::export_is_a_type;
use crate::exports::functions::ExportedFunction;
use crate::instance::store_data::StoreData;

/// Calls a function of any type, and returns its result if it has one.
pub(crate) async fn call_with_values(
    store: &mut Store<StoreData>,
    instance: Instance,
    export: &ExportedFunction,
    arguments: &[Val],
) -> wasmtime::Result<Option<Val>> {
    let func = instance
        .get_func(&mut *store, export.index)
        .ok_or_else(export_is_a_type)?;
    let mut result = export.signature.result.as_ref().map(|_| Val::Bool(false));
    func.call_async(store, arguments, result.as_mut_slice())
        .await?;
    Ok(result)
}
