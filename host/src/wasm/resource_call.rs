//! Calls a method of an exported resource: its constructor, the method and its destructor run in one turn.

use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Instance, ResourceAny, Val};

use super::abandoned_values::TurnValues;
use super::call_context::CallContext;
use super::error::export_is_a_type;
use super::exported_functions::{Constructor, ExportedFunction};
use super::instance_run::payload_bytes_max;
use super::result_memory::ResultKind;
use super::store_data::StoreData;
use crate::value::{CallOutput, WitType, allocations};

/// One call of a resource's method.
pub(super) struct ResourceCall<'a> {
    pub(super) store: &'a mut Store<StoreData>,
    pub(super) instance: Instance,
    pub(super) method: &'a ExportedFunction,
    pub(super) constructor: &'a Constructor,
}

impl ResourceCall<'_> {
    /// Runs the call. `arguments` are those of the constructor, then those of the method.
    ///
    /// # Errors
    /// `function-error` if the constructor or the method returns an error. Nothing more runs then, because nothing is written.
    pub(super) async fn run(
        mut self,
        mut arguments: Vec<Val>,
        call: &CallContext,
    ) -> wasmtime::Result<CallOutput> {
        let signature = &self.method.signature;
        let encode = |result: Option<Val>| {
            signature.encode_result(result.as_ref(), call.accept, payload_bytes_max(call))
        };
        let types = || signature.params.iter().map(|(_, ty)| ty);
        let count = self.constructor.params;
        let mut method_arguments = TurnValues(arguments.split_off(count));
        let arguments = TurnValues(arguments);

        let reallocs = allocations(&arguments.0, types().take(count));
        let created = self.call(self.constructor.index, &arguments.0, reallocs);
        let created = created.await?;
        let Some(handle) = created.as_ref().and_then(handle_of) else {
            return Ok(encode(created)?);
        };
        self.store.data_mut().result.replace_copy(0)?;

        method_arguments.0.insert(0, Val::Resource(handle));
        // a handle is passed like a `u32`
        let method_types = [&WitType::U32].into_iter().chain(types().skip(count));
        let reallocs = allocations(&method_arguments.0, method_types);
        let result = self.call(self.method.index, &method_arguments.0, reallocs);
        let mut result = result.await?;
        if self.constructor.wraps_result {
            result = Some(Val::Result(Ok(result.map(Box::new))));
        }

        // The destructor can wait in an import, so the host first frees the values and counts their encoded form.
        let output = encode(result)?;
        let output_bytes = output.payload.as_ref().map_or(0, bytes::Bytes::len);
        self.store.data_mut().result.replace_copy(output_bytes)?;
        handle.resource_drop_async(&mut *self.store).await?;
        Ok(output)
    }

    /// Calls an export whose arguments take `reallocs` allocations in the guest. Returns its result if it has one.
    async fn call(
        &mut self,
        index: ComponentExportIndex,
        arguments: &[Val],
        reallocs: usize,
    ) -> wasmtime::Result<Option<Val>> {
        let store = &mut *self.store;
        let func = (self.instance.get_func(&mut *store, index)).ok_or_else(export_is_a_type)?;
        let result = func.ty(&*store).results().next().map(|_| Val::Bool(false));
        if result.is_some() {
            // this type contains the result of the method and the error of the constructor
            let ty = self.method.signature.result.as_ref();
            let kind = ty.map_or(ResultKind::Values, ResultKind::of);
            store.data_mut().result.expect(kind, reallocs);
        }
        let mut result = TurnValues(result);
        func.call_async(store, arguments, result.0.as_mut_slice())
            .await?;
        Ok(result.into_inner())
    }
}

/// Returns the handle in the result of a constructor; `None` if it has failed.
fn handle_of(created: &Val) -> Option<ResourceAny> {
    match created {
        Val::Resource(handle) => Some(*handle),
        Val::Result(Ok(value)) => value.as_deref().and_then(handle_of),
        _ => None,
    }
}
