//! Calls a method of an exported resource: its constructor, the method and its destructor run in one turn.

use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Instance, ResourceAny, Val};

use crate::call::context::CallContext;
use crate::error::export_is_a_type;
use crate::exports::functions::{Constructor, ExportedFunction};
use crate::instance::run::payload_bytes_max;
use crate::instance::store_data::StoreData;
use crate::value::CallOutput;

/// One call of a resource's method.
pub(crate) struct ResourceCall<'a> {
    pub(crate) store: &'a mut Store<StoreData>,
    pub(crate) instance: Instance,
    pub(crate) method: &'a ExportedFunction,
    pub(crate) constructor: &'a Constructor,
}

impl ResourceCall<'_> {
    /// Runs the call. `arguments` are those of the constructor, then those of the method.
    ///
    /// # Errors
    /// `function-error` if the constructor or the method returns an error. Nothing more runs then, because nothing is written.
    pub(crate) async fn run(
        mut self,
        mut arguments: Vec<Val>,
        call: &CallContext,
    ) -> wasmtime::Result<CallOutput> {
        let signature = &self.method.signature;
        let encode = |result: Option<Val>| {
            signature.encode_result(result.as_ref(), call.accept, payload_bytes_max(call))
        };
        let count = self.constructor.params;
        let mut method_arguments = arguments.split_off(count);

        let created = self.call(self.constructor.index, &arguments);
        let created = created.await?;
        let Some(handle) = created.as_ref().and_then(handle_of) else {
            return Ok(encode(created)?);
        };

        method_arguments.insert(0, Val::Resource(handle));
        let result = self.call(self.method.index, &method_arguments);
        let mut result = result.await?;
        if self.constructor.wraps_result {
            result = Some(Val::Result(Ok(result.map(Box::new))));
        }

        let output = encode(result)?;
        handle.resource_drop_async(&mut *self.store).await?;
        Ok(output)
    }

    /// Calls an export. Returns its result if it has one.
    async fn call(
        &mut self,
        index: ComponentExportIndex,
        arguments: &[Val],
    ) -> wasmtime::Result<Option<Val>> {
        let store = &mut *self.store;
        let func = (self.instance.get_func(&mut *store, index)).ok_or_else(export_is_a_type)?;
        let mut result = func.ty(&*store).results().next().map(|_| Val::Bool(false));
        func.call_async(store, arguments, result.as_mut_slice())
            .await?;
        Ok(result)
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
