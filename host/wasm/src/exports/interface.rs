//! Finds and checks the exports and imports of a component when it is loaded.
//!
//! A component that could never run a call is rejected here, at deployment, with a message that says what to change.

use std::collections::BTreeMap;

use oprc_types::catalog::Method;
use oprc_types::error::Problem;
use oprc_types::wit_types::NamedItems;
use wasmtime::Engine;
use wasmtime::component::types::{ComponentInstance, ComponentItem, Type};
use wasmtime::component::{Component, ComponentExportIndex};

use crate::backtrace::truncated;
use crate::error::invalid;
use crate::exports::functions::{
    ExportedFunction, FunctionExport, MethodCollector, convert_signature, push_function,
};
use crate::exports::stored_state::{STATE_INTERFACE, StateExport};
use crate::imports::spin::is_spin_interface;
use crate::value::WitType;

/// The interface of a generic component, in any version 0.1.
const HANDLER: &str = "oprc:odgm/handler@0.1.";
/// The interface of a component that serves HTTP, in any version 0.2.
const HTTP_HANDLER: &str = "wasi:http/incoming-handler@0.2.";
/// The same in any version 0.3.
const ASYNC_HTTP_HANDLER: &str = "wasi:http/handler@0.3.";
/// The name of an import or export, or of an item of one. The linker looks up the name of an interface for each of its functions.
pub(crate) const NAME_BYTES_MAX: usize = 1024;
/// Unsupported imports that an error lists.
const LISTED_IMPORTS_MAX: usize = 8;
/// Methods that an error lists.
const LISTED_METHODS_MAX: usize = 50;

/// Interfaces that a component may import, without their versions. The linker checks versions and types. This list only serves
/// for a clear error.
const SUPPORTED_IMPORTS: &[&str] = &[
    "oprc:odgm/context",
    "oprc:odgm/events",
    "oprc:odgm/fields",
    "oprc:odgm/messages",
    "oprc:odgm/objects",
    "oprc:odgm/triggers",
    "oprc:odgm/types",
    "wasi:cli/environment",
    "wasi:cli/exit",
    "wasi:cli/stderr",
    "wasi:cli/stdin",
    "wasi:cli/stdout",
    "wasi:cli/terminal-input",
    "wasi:cli/terminal-output",
    "wasi:cli/terminal-stderr",
    "wasi:cli/terminal-stdin",
    "wasi:cli/terminal-stdout",
    "wasi:cli/types",
    "wasi:clocks/monotonic-clock",
    "wasi:clocks/system-clock",
    "wasi:clocks/types",
    "wasi:clocks/wall-clock",
    "wasi:config/runtime",
    "wasi:config/store",
    "wasi:filesystem/preopens",
    "wasi:filesystem/types",
    "wasi:http/client",
    "wasi:http/outgoing-handler",
    "wasi:http/types",
    "wasi:io/error",
    "wasi:io/poll",
    "wasi:io/streams",
    "wasi:keyvalue/atomics",
    "wasi:keyvalue/batch",
    "wasi:keyvalue/store",
    "wasi:logging/logging",
    "wasi:random/insecure",
    "wasi:random/insecure-seed",
    "wasi:random/random",
    "wasi:sockets/instance-network",
    "wasi:sockets/ip-name-lookup",
    "wasi:sockets/network",
    "wasi:sockets/tcp",
    "wasi:sockets/tcp-create-socket",
    "wasi:sockets/types",
    "wasi:sockets/udp",
    "wasi:sockets/udp-create-socket",
];

/// The exports of a component that the host can call.
pub(crate) struct ComponentExports {
    pub(crate) interface: ComponentInterface,
    pub(crate) http_handler: Option<HttpHandler>,
    pub(crate) state: Option<StateExport>,
}

/// The function `handle` of a component that serves HTTP.
pub(crate) struct HttpHandler {
    pub(crate) index: ComponentExportIndex,
    /// It is that of `wasi:http/handler` of WASI 0.3, and not that of `wasi:http/incoming-handler`.
    pub(crate) is_async: bool,
}

/// How a component exports its methods.
pub(crate) enum ComponentInterface {
    /// One function for each method, by name.
    Typed(BTreeMap<String, ExportedFunction>),
    /// `oprc:odgm/handler.invoke` for all methods.
    Generic(ComponentExportIndex),
}

/// Checks the first bytes of an uploaded file, to explain common mistakes.
///
/// # Errors
/// `invalid-component` if the file is not WebAssembly, or is a core module.
pub(crate) fn check_header(bytes: &[u8]) -> Result<(), Problem> {
    const MAGIC: &[u8] = b"\0asm";
    const CORE_MODULE: &[u8] = &[1, 0, 0, 0];
    if !bytes.starts_with(MAGIC) {
        return Err(invalid(
            "this is not WebAssembly: it does not begin with the bytes \"\\0asm\"",
        ));
    }
    if bytes[MAGIC.len()..].starts_with(CORE_MODULE) {
        let hint = "build for the target wasm32-wasip2 (`cargo build --target wasm32-wasip2`) or with `cargo component build`, \
                    or wrap the module with `wasm-tools component new`";
        return Err(invalid("this is a core WebAssembly module, not a component").hint(hint));
    }
    Ok(())
}

/// Checks the length of names. Only deployments do, so that a class from before this limit still runs.
///
/// # Errors
/// `invalid-component` for a name of more than [`NAME_BYTES_MAX`] bytes.
pub(crate) fn check_names(component: &Component) -> Result<(), Problem> {
    let check = |name: &str| {
        if name.len() <= NAME_BYTES_MAX {
            return Ok(());
        }
        let name = truncated(name);
        Err(invalid(format!(
            "the name `{name}` of an import or export has more than {NAME_BYTES_MAX} bytes"
        ))
        .hint("rename it in the WIT of the component"))
    };
    let engine = component.engine();
    let ty = component.component_type();
    for (name, item) in ty.imports(engine).chain(ty.exports(engine)) {
        check(name)?;
        if let ComponentItem::ComponentInstance(instance) = item.ty {
            for (name, _) in instance.exports(engine) {
                check(name)?;
            }
        }
    }
    Ok(())
}

/// Checks that the host supports every imported interface.
///
/// # Errors
/// `invalid-component` with the names of those it does not.
pub(crate) fn check_imports(component: &Component, engine: &Engine) -> Result<(), Problem> {
    let ty = component.component_type();
    let unsupported: Vec<_> = ty
        .imports(engine)
        .filter(|(_, import)| !has_only_types(&import.ty, engine))
        .map(|(name, _)| name)
        .filter(|name| !SUPPORTED_IMPORTS.contains(&name.split('@').next().unwrap_or(name)))
        .filter(|name| !is_spin_interface(name))
        .collect();
    if unsupported.is_empty() {
        return Ok(());
    }
    let listed: Vec<_> = unsupported
        .iter()
        .take(LISTED_IMPORTS_MAX)
        .map(|name| format!("`{name}`"))
        .collect();
    let more = if unsupported.len() > LISTED_IMPORTS_MAX {
        " and more"
    } else {
        ""
    };
    let detail = format!(
        "the component imports {}{more}, which this host does not support",
        listed.join(", ")
    );
    let hint = "supported are WASI 0.2 and 0.3 (cli, clocks, config, filesystem, http, io, keyvalue, logging, random, sockets) and \
                oprc:odgm@0.1";
    Err(invalid(detail).hint(hint))
}

/// Whether an import is an interface of types, which needs nothing of the host. A world imports each interface whose types it uses.
fn has_only_types(import: &ComponentItem, engine: &Engine) -> bool {
    let ComponentItem::ComponentInstance(instance) = import else {
        return false;
    };
    let mut exports = instance.exports(engine).peekable();
    exports.peek().is_some()
        && exports.all(|(_, export)| matches!(export.ty, ComponentItem::Type(_)))
}

impl ComponentExports {
    /// Finds and checks the exports of a component.
    ///
    /// # Errors
    /// `invalid-component` if there is nothing to call, or an export has an unsupported type or a duplicate name.
    pub(crate) fn find(component: &Component, engine: &Engine) -> Result<Self, Problem> {
        let ty = component.component_type();
        let mut functions = Vec::new();
        let mut handler = None;
        let mut http_handler = None;
        let mut state = None;
        for (name, item) in ty.exports(engine) {
            match item.ty {
                ComponentItem::ComponentFunc(func) => {
                    let function = FunctionExport {
                        interface: None,
                        parent: None,
                        name: name.to_owned(),
                        func,
                    };
                    push_function(&mut functions, function)?;
                }
                ComponentItem::ComponentInstance(instance)
                    if name.starts_with(HTTP_HANDLER) || name.starts_with(ASYNC_HTTP_HANDLER) =>
                {
                    let handle = instance.get_export(engine, "handle").map(|item| item.ty);
                    http_handler = Some(find_http_handler(component, name, handle)?);
                }
                ComponentItem::ComponentInstance(_) if name.starts_with(STATE_INTERFACE) => {
                    state = Some(StateExport::find(component, name)?);
                }
                // entry points for other hosts, such as the `wasi:cli/run` of every command
                ComponentItem::ComponentInstance(_) if name.starts_with("wasi:") => {}
                ComponentItem::ComponentInstance(instance)
                    if is_toolchain_export(name, &instance, engine) => {}
                ComponentItem::ComponentInstance(instance) => {
                    let parent = component.get_export_index(None, name);
                    if name.starts_with(HANDLER) {
                        handler = Some(handler_index(
                            component,
                            parent.as_ref(),
                            name,
                            instance.get_export(engine, "invoke").map(|item| item.ty),
                        )?);
                        continue;
                    }
                    for (function, item) in instance.exports(engine) {
                        if let ComponentItem::ComponentFunc(func) = item.ty {
                            let function = FunctionExport {
                                interface: Some(name),
                                parent,
                                name: function.to_owned(),
                                func,
                            };
                            push_function(&mut functions, function)?;
                        }
                    }
                }
                _ => {}
            }
        }
        let methods = MethodCollector::collect(component, &functions)?;
        let interface = ComponentInterface::select(methods, handler, http_handler.is_some())?;
        Ok(Self {
            interface,
            http_handler,
            state,
        })
    }
}

impl ComponentInterface {
    fn select(
        methods: BTreeMap<String, ExportedFunction>,
        handler: Option<ComponentExportIndex>,
        serves_http: bool,
    ) -> Result<Self, Problem> {
        match (handler, methods.first_key_value()) {
            (Some(handler), None) => Ok(Self::Generic(handler)),
            (None, Some(_)) => Ok(Self::Typed(methods)),
            (None, None) if serves_http => Ok(Self::Typed(methods)),
            (Some(_), Some((name, _))) => Err(invalid(format!(
                "the component exports oprc:odgm/handler and also the function `{name}`, which no call would reach"
            ))
            .hint("export either the handler or functions of your own")),
            (None, None) => Err(invalid("the component exports no callable function")
                .hint(
                    "export functions in the world or in an interface of your own, oprc:odgm/handler@0.1.0, or \
                     wasi:http/incoming-handler@0.2.0",
                )),
        }
    }

    /// Returns the catalog entries of the methods in name order. A generic component has none.
    ///
    /// # Errors
    /// `invalid-component` if `readonly` names a method that a typed component does not export.
    pub(crate) fn describe(&self, readonly: &[String]) -> Result<Vec<Method>, Problem> {
        let Self::Typed(methods) = self else {
            return Ok(Vec::new());
        };
        if let Some(absent) = readonly.iter().find(|name| !methods.contains_key(*name)) {
            let hint = format!("the component exports {}", names(methods));
            return Err(invalid(format!(
                "the manifest lists `{absent}` as read-only, but there is no such method"
            ))
            .hint(hint));
        }
        let described = methods
            .iter()
            .map(|(name, export)| export.signature.describe(name, readonly.contains(name)));
        Ok(described.collect())
    }
}

/// Lists the names of methods for an error message.
pub(crate) fn names(methods: &BTreeMap<String, ExportedFunction>) -> String {
    let mut names: Vec<_> = methods
        .keys()
        .take(LISTED_METHODS_MAX)
        .map(String::as_str)
        .collect();
    if methods.len() > names.len() {
        names.push("...");
    }
    names.join(", ")
}

/// Whether a language toolchain exports this instance for itself. componentize-py calls the function while it builds the
/// component.
fn is_toolchain_export(name: &str, instance: &ComponentInstance, engine: &Engine) -> bool {
    let init = instance.get_export(engine, "init").map(|item| item.ty);
    let Some(ComponentItem::ComponentFunc(init)) = init else {
        return false;
    };
    let params = init.params().map(|(name, _)| name);
    name == "exports" && params.take(2).eq(["app-name", "symbols"])
}

/// Returns the index of `invoke`. The type check rejects another interface of the same name.
fn handler_index(
    component: &Component,
    parent: Option<&ComponentExportIndex>,
    name: &str,
    invoke: Option<ComponentItem>,
) -> Result<ComponentExportIndex, Problem> {
    let wrong = || {
        invalid(format!(
            "the export {name} is not the interface of that name in oprc:odgm@0.1.0"
        ))
    };
    let Some(ComponentItem::ComponentFunc(func)) = invoke else {
        return Err(wrong());
    };
    if func.async_() {
        return Err(wrong());
    }
    let signature = convert_signature("invoke", &func)?;
    let params: Vec<_> = signature.params.iter().map(|(_, ty)| ty).collect();
    let cases = vec![
        ("unknown-method".into(), None),
        ("failed".into(), Some(WitType::String)),
    ];
    let error = WitType::Variant(NamedItems::new(cases));
    let result = WitType::Result(Some(Box::new(WitType::Bytes)), Some(Box::new(error)));
    if params != [&WitType::String, &WitType::Bytes] || signature.result != Some(result) {
        return Err(wrong());
    }
    component
        .get_export_index(parent, "invoke")
        .ok_or_else(wrong)
}

/// Returns the function `handle`. Linking has checked the resource types, so this checks only the number of parameters.
fn find_http_handler(
    component: &Component,
    name: &str,
    handle: Option<ComponentItem>,
) -> Result<HttpHandler, Problem> {
    let is_async = name.starts_with(ASYNC_HTTP_HANDLER);
    let version = if is_async { "0.3" } else { "0.2" };
    let wrong = || {
        invalid(format!(
            "the export {name} is not the interface of that name in wasi:http@{version}"
        ))
    };
    let Some(ComponentItem::ComponentFunc(func)) = handle else {
        return Err(wrong());
    };
    let owned_resources = func
        .params()
        .filter(|(_, ty)| matches!(ty, Type::Own(_)))
        .count();
    // the response is the second parameter in 0.2, and the result in 0.3
    let params = if is_async { 1 } else { 2 };
    if owned_resources != params
        || func.params().len() != params
        || func.results().len() != usize::from(is_async)
        || func.async_() != is_async
    {
        return Err(wrong());
    }
    let parent = component.get_export_index(None, name);
    let index = component.get_export_index(parent.as_ref(), "handle");
    let index = index.ok_or_else(wrong)?;
    Ok(HttpHandler { index, is_async })
}

#[cfg(test)]
mod fuzz_tests;
