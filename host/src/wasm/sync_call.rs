//! Calls an exported function that is not `async`, with values of any type.

use oprc_types::error::{Code, Problem};
use wasmtime::Store;
use wasmtime::component::{Instance, Val};

use super::abandoned_values::TurnValues;
use super::error::export_is_a_type;
use super::exported_functions::ExportedFunction;
use super::result_memory::ResultKind;
use super::store_data::StoreData;
use crate::value::allocations;

/// Calls a function of any type, and returns its result if it has one.
pub(super) async fn call_with_values(
    store: &mut Store<StoreData>,
    instance: Instance,
    export: &ExportedFunction,
    arguments: &[Val],
) -> wasmtime::Result<Option<Val>> {
    let func = instance
        .get_func(&mut *store, export.index)
        .ok_or_else(export_is_a_type)?;
    let signature = &export.signature;
    // no type has this value
    let no_result = || Val::Tuple(Vec::new());
    let result = signature.result.as_ref().map(|ty| {
        let allocations = allocations(arguments, signature.params.iter().map(|(_, ty)| ty));
        store
            .data_mut()
            .result
            .expect(ResultKind::of(ty), allocations);
        no_result()
    });
    let mut result = TurnValues(result);
    let called = func
        .call_async(&mut *store, arguments, result.0.as_mut_slice())
        .await;
    let result = result.into_inner();
    let Err(error) = called else {
        return Ok(result);
    };
    // If the class has no memory to wait for `post-return`, the result is still valid. The instance needs no cleanup.
    let code = error.downcast_ref::<Problem>().map(Problem::kind);
    if code == Some(Code::Overloaded) && result.as_ref().is_some_and(|value| *value != no_result())
    {
        store.data_mut().is_stopped = true;
        return Ok(result);
    }
    Err(error)
}
