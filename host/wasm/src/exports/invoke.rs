//! Calls the export behind a method, and encodes its result.
//!
//! The turn of an `async func` ends when the function has returned: tasks that the guest left
//! behind do not go on. The futures of rare cases are boxed, so that those of other calls stay
//! small.

use bytes::Bytes;
use futures::FutureExt as _;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::PayloadForm;
use wasmtime::Store;
use wasmtime::component::{ComponentExportIndex, Func, Instance, ResourceAny, Val};

use super::functions::{Constructor, ExportedFunction};
use crate::call::CallContext;
use crate::error::export_is_a_type;
use crate::imports::bindings::exports::oprc::odgm::handler::Error as HandlerError;
use crate::instance::{EventLoop, StoreData, payload_bytes_max};
use crate::value::{CallOutput, bytes_output, handler_error, is_json};

/// The encoded result of a method. The method's own error is the problem `function-error`.
type Output = wasmtime::Result<CallOutput>;

/// An instance during one call.
pub(crate) struct Guest<'a> {
    pub(crate) store: &'a mut Store<StoreData>,
    pub(crate) instance: Instance,
    pub(crate) call: &'a CallContext,
}

impl Guest<'_> {
    /// Calls `oprc:odgm/handler.invoke`.
    pub(crate) async fn call_handler(mut self, index: ComponentExportIndex) -> Output {
        let call = self.call;
        let func = self.func(index)?;
        let func = func.typed::<_, (Result<Vec<u8>, HandlerError>,)>(&*self.store)?;
        let arguments = (call.method.as_str(), &call.payload[..]);
        let problem = match func.call_async(self.store, arguments).await?.0 {
            Ok(bytes) => return Ok(handler_output(bytes, call.accept)),
            Err(HandlerError::UnknownMethod) => {
                unknown_method(call).hint("its methods: none of that name")
            }
            Err(HandlerError::Failed(text)) => handler_error(text, payload_bytes_max(call)),
        };
        Err(problem.into())
    }

    /// Calls a function from bytes to bytes.
    pub(crate) async fn call_bytes(mut self, export: &ExportedFunction, bytes: Bytes) -> Output {
        let func = self.func(export.index)?;
        let func = func.typed::<(Bytes,), (Vec<u8>,)>(&*self.store)?;
        let (result,) = if export.is_async {
            let mut events = EventLoop::new(self.store);
            let call = events.run(move |accessor| func.call_concurrent(accessor, (bytes,)).boxed());
            Box::pin(call).await?
        } else {
            func.call_async(self.store, (bytes,)).await?
        };
        Ok(bytes_output(result, self.call.accept))
    }

    /// Calls a function of any type.
    pub(crate) async fn call_values(mut self, export: &ExportedFunction, args: Vec<Val>) -> Output {
        if let Some(constructor) = &export.constructor {
            return Box::pin(self.call_resource(constructor, export, args)).await;
        }
        let func = self.func(export.index)?;
        let mut result = export.signature.result.as_ref().map(|_| Val::Bool(false));
        if export.is_async {
            let mut events = EventLoop::new(self.store);
            result = Box::pin(events.run(move |accessor| {
                Box::pin(async move {
                    func.call_concurrent(accessor, &args, result.as_mut_slice())
                        .await?;
                    Ok(result)
                })
            }))
            .await?;
        } else {
            func.call_async(&mut *self.store, &args, result.as_mut_slice())
                .await?;
        }
        export.encode_result(self.store.data_mut(), result).await
    }

    /// Runs the constructor of a resource, its method, and its destructor. `args` are those of the
    /// constructor, then those of the method. Nothing more runs after an error, because the turn
    /// then writes nothing.
    async fn call_resource(
        mut self,
        constructor: &Constructor,
        method: &ExportedFunction,
        mut args: Vec<Val>,
    ) -> Output {
        let mut method_args = args.split_off(constructor.params);
        let created = self.call_export(constructor.index, &args).await?;
        let Some(handle) = created.as_ref().and_then(handle_of) else {
            return method.encode_result(self.store.data_mut(), created).await;
        };
        method_args.insert(0, Val::Resource(handle));
        let mut result = self.call_export(method.index, &method_args).await?;
        if constructor.wraps_result {
            result = Some(Val::Result(Ok(result.map(Box::new))));
        }
        let output = method.encode_result(self.store.data_mut(), result).await?;
        handle.resource_drop_async(self.store).await?;
        Ok(output)
    }

    /// Calls an export whose type is not that of a method's signature. Returns its result if it has
    /// one.
    async fn call_export(
        &mut self,
        index: ComponentExportIndex,
        args: &[Val],
    ) -> wasmtime::Result<Option<Val>> {
        let func = self.func(index)?;
        let store = &mut *self.store;
        let mut result = func.ty(&*store).results().next().map(|_| Val::Bool(false));
        func.call_async(store, args, result.as_mut_slice()).await?;
        Ok(result)
    }

    fn func(&mut self, index: ComponentExportIndex) -> Result<Func, Problem> {
        let func = self.instance.get_func(&mut *self.store, index);
        func.ok_or_else(export_is_a_type)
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

/// Returns the result of a generic handler unchanged. Its form is JSON if the caller accepts JSON
/// and the bytes are JSON.
fn handler_output(bytes: Vec<u8>, accept: PayloadForm) -> CallOutput {
    let json = accept == PayloadForm::Json && std::str::from_utf8(&bytes).is_ok_and(is_json);
    CallOutput {
        payload: Some(bytes.into()),
        form: if json {
            PayloadForm::Json
        } else {
            PayloadForm::Raw
        },
    }
}

/// The runtime does not know which methods the caller may call, so the host adds their names.
pub(crate) fn unknown_method(call: &CallContext) -> Problem {
    let detail = format!("class {} has no method `{}`", call.class, call.method);
    Problem::new(Code::NotFound, detail)
}
