//! The export `oprc:odgm/declared-classes`: one function describes the classes of a component, and
//! one runs all their methods.
//!
//! Each method gets the signature that a function with its schema would have in WIT. So arguments
//! and results pass the same checks as those of any other component.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oprc_types::catalog::ClassDeclaration;
use oprc_types::error::{Code, Problem};
use oprc_types::schema::{MethodSchema, ParamSchema, Schema};
use oprc_types::wire::PayloadForm;
use wasmtime::Store;
use wasmtime::component::{Component, ComponentExportIndex, Instance, Val};

use super::functions::{ExportedFunction, declare_schemas};
use super::invoke::Guest;
use crate::compiler::LoadPurpose;
use crate::error::invalid;
use crate::instance::{StoreData, payload_bytes_max};
use crate::value::{
    CallOutput, Signature, WitType, bytes_output, handler_error, json_value, list_bytes,
};

/// The interface, in any version 0.1.
pub(super) const CLASSES_INTERFACE: &str = "oprc:odgm/declared-classes@0.1.";

/// The functions of the interface. The engine checks their types when they are called.
#[derive(Clone, Copy)]
pub(crate) struct ClassesExport {
    describe: ComponentExportIndex,
    invoke: ComponentExportIndex,
}

impl ClassesExport {
    /// Finds the functions in the exported instance `name`.
    ///
    /// # Errors
    /// `invalid-component` if one is missing.
    pub(super) fn find(component: &Component, name: &str) -> Result<Self, Problem> {
        let parent = component.get_export_index(None, name);
        let function = |function| {
            let index = component.get_export_index(parent.as_ref(), function);
            index.ok_or_else(|| invalid(format!("the export {name} has no function `{function}`")))
        };
        Ok(Self {
            describe: function("describe")?,
            invoke: function("invoke")?,
        })
    }

    /// Returns the declarations as the raw result of a call.
    pub(crate) async fn describe(
        self,
        store: &mut Store<StoreData>,
        instance: Instance,
    ) -> wasmtime::Result<CallOutput> {
        let describe = instance.get_typed_func::<(), (String,)>(&mut *store, &self.describe)?;
        let (text,) = describe.call_async(store, ()).await?;
        Ok(bytes_output(text.into_bytes(), PayloadForm::Raw))
    }

    /// Returns the methods of a class that the component has described.
    ///
    /// # Errors
    /// `invalid-component` for a schema that the host could not enforce.
    pub(super) fn methods(
        self,
        class: &ClassDeclaration,
        purpose: LoadPurpose,
    ) -> Result<BTreeMap<String, ExportedFunction>, Problem> {
        let method = |(name, schema): (&str, &MethodSchema)| {
            let export = ExportedFunction {
                signature: carriers(schema).into(),
                index: self.invoke,
                bytes_to_bytes: false,
                is_async: false,
                constructor: None,
                exported_as: (String::new(), String::new()),
            };
            (name.to_owned(), export)
        };
        let mut methods = class.schemas().map(method).collect();
        declare_schemas(&mut methods, class, purpose)?;
        Ok(methods)
    }
}

/// The types that carry the values of a method. Bytes have their own, so that a call can send and
/// accept them raw.
fn carriers(method: &MethodSchema) -> Signature {
    let carrier = |schema: &Schema| {
        if schema.is_bytes() {
            WitType::Bytes
        } else {
            WitType::Json
        }
    };
    let param = |param: &ParamSchema| {
        let ty = match (param.required, method.params.len()) {
            (true, 1) => carrier(&param.schema),
            (true, _) => WitType::Json,
            (false, _) => WitType::Option(Box::new(WitType::Json)),
        };
        (param.name.clone(), ty)
    };

    let ok = method.result.as_ref().map(carrier);
    let result = match method.error {
        Some(_) => {
            let error = Box::new(WitType::Json);
            Some(WitType::Result(ok.map(Box::new), Some(error)))
        }
        None => ok,
    };
    Signature {
        params: method.params.iter().map(param).collect(),
        result,
        declared: None,
    }
}

impl Guest<'_> {
    /// Calls `oprc:odgm/declared-classes.invoke`.
    pub(crate) async fn call_declared(
        self,
        export: &ExportedFunction,
        arguments: Vec<Val>,
    ) -> wasmtime::Result<CallOutput> {
        let Self {
            store,
            instance,
            call,
        } = self;
        let arguments: Vec<_> = arguments.into_iter().map(argument_text).collect();
        let invoke = instance.get_typed_func(&mut *store, export.index)?;
        let params = (call.class.as_str(), call.method.as_str(), &arguments[..]);
        let (answer,): (Result<String, String>,) = invoke.call_async(&mut *store, params).await?;

        let signature = &export.signature;
        let bytes_max = payload_bytes_max(call);
        let (ok, has_error) = match &signature.result {
            Some(WitType::Result(ok, _)) => (ok.as_deref(), true),
            other => (other.as_ref(), false),
        };
        let boxed = |text| Some(Box::new(json_value(text)));
        let value = match answer {
            Ok(text) if ok == Some(&WitType::Bytes) => {
                return Ok(bytes_output(decode_bytes(&text)?, call.accept));
            }
            Ok(text) if has_error => Val::Result(Ok(boxed(text))),
            Ok(text) => json_value(text),
            Err(text) if has_error => Val::Result(Err(boxed(text))),
            Err(text) => return Err(handler_error(text, bytes_max).into()),
        };
        export.encode_result(store.data_mut(), Some(value)).await
    }
}

/// The JSON text in a value of one of the [`carriers`].
fn argument_text(carrier: Val) -> Option<String> {
    match carrier {
        Val::String(text) => Some(text),
        Val::Record(mut members) => argument_text(members.pop()?.1),
        Val::Option(value) => argument_text(*value?),
        Val::List(items) => Some(["\"", &STANDARD.encode(list_bytes(&items)?), "\""].concat()),
        _ => None,
    }
}

fn decode_bytes(json: &str) -> Result<Vec<u8>, Problem> {
    let text = serde_json::from_str::<String>(json).ok();
    text.and_then(|text| STANDARD.decode(text).ok())
        .ok_or_else(|| Problem::new(Code::Trap, "result: expected bytes as base64 text"))
}
