//! Links the interfaces of Spin, another host for components.
//!
//! Spin's variables are the configuration of the class. [`crate::imports::keyvalue`] has its
//! key-value store. Its databases and other services do not exist here. A component may still
//! import them, because toolchains such as componentize-py import a whole world. The deployment
//! reports them, and only a call fails.

use std::borrow::Cow;

use oprc_types::error::{Code, Problem};
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, ComponentType, Linker, LinkerInstance, Lower, ResourceType};

use crate::backtrace::truncated;
use crate::imports::bindings::config::wasi::config::store;
use crate::instance::StoreData;

/// The interfaces for variables, without their versions.
const VARIABLES: [&str; 2] = ["fermyon:spin/variables@", "spin:variables/variables@"];

/// The interfaces that the linkers have.
const KEY_VALUE: [&str; 2] = [
    "fermyon:spin/key-value@2.0.0",
    "spin:key-value/key-value@3.0.0",
];

/// The type `error` of Spin's variables.
#[derive(ComponentType, Lower)]
#[component(variant)]
#[allow(dead_code, reason = "the type of the guest has all these cases")]
enum VariableError {
    #[component(name = "invalid-name")]
    InvalidName(String),
    #[component(name = "undefined")]
    Undefined(String),
    #[component(name = "provider")]
    Provider(String),
    #[component(name = "other")]
    Other(String),
}

/// Returns whether an import with this name is one of Spin's.
pub(crate) fn is_spin_interface(name: &str) -> bool {
    name.starts_with("fermyon:spin/") || name.starts_with("spin:")
}

fn has_variables(name: &str) -> bool {
    VARIABLES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the names of the interfaces that `component` imports, and whose functions can only trap.
pub(crate) fn missing_spin_imports(component: &Component) -> Vec<String> {
    let engine = component.engine();
    let has_functions = |item: &ComponentItem| match item {
        ComponentItem::ComponentInstance(interface) => interface
            .exports(engine)
            .any(|(_, export)| matches!(export.ty, ComponentItem::ComponentFunc(_))),
        _ => false,
    };

    let ty = component.component_type();
    ty.imports(engine)
        .filter(|(name, import)| is_spin_interface(name) && has_functions(&import.ty))
        .filter(|(name, _)| !KEY_VALUE.contains(name) && !has_variables(name))
        .map(|(name, _)| name.to_owned())
        .collect()
}

/// Returns `linker` with the interfaces of Spin that `component` imports.
pub(crate) fn with_spin_imports<'l>(
    linker: &'l Linker<StoreData>,
    component: &Component,
) -> wasmtime::Result<Cow<'l, Linker<StoreData>>> {
    let engine = linker.engine();
    let mut extended = Cow::Borrowed(linker);
    let ty = component.component_type();
    for (name, import) in ty.imports(engine) {
        let ComponentItem::ComponentInstance(interface) = import.ty else {
            continue;
        };
        if !is_spin_interface(name) || KEY_VALUE.contains(&name) {
            continue;
        }
        let mut instance = extended.to_mut().instance(name)?;
        for (item, export) in interface.exports(engine) {
            match export.ty {
                ComponentItem::ComponentFunc(func) if has_variables(name) && item == "get" => {
                    define_variables(&mut instance, func.async_())?;
                }
                ComponentItem::ComponentFunc(func) => {
                    define_failure(&mut instance, item, func.async_(), name)?;
                }
                // no function returns a handle, so one type serves for all
                ComponentItem::Resource(_) => {
                    instance.resource(item, ResourceType::host::<()>(), |_, _| Ok(()))?;
                }
                _ => {}
            }
        }
    }
    Ok(extended)
}

fn define_variables(
    instance: &mut LinkerInstance<'_, StoreData>,
    is_async: bool,
) -> wasmtime::Result<()> {
    if is_async {
        return instance.func_wrap_concurrent("get", |accessor, (name,): (String,)| {
            Box::pin(async move { accessor.with(|mut store| variable(store.data_mut(), name)) })
        });
    }
    instance.func_wrap("get", |mut store, (name,): (String,)| {
        variable(store.data_mut(), name)
    })
}

fn variable(
    data: &mut StoreData,
    name: String,
) -> wasmtime::Result<(Result<String, VariableError>,)> {
    let undefined = VariableError::Undefined(truncated(&name));
    Ok((store::Host::get(data, name)??.ok_or(undefined),))
}

/// Defines a function of `interface` that ends the turn.
fn define_failure(
    instance: &mut LinkerInstance<'_, StoreData>,
    name: &str,
    is_async: bool,
    interface: &str,
) -> wasmtime::Result<()> {
    let detail = format!("the method called `{interface}`, which only Spin provides");
    let problem = Problem::new(Code::Trap, detail)
        .hint("keep data in objects, and reach other services with wasi:http or wasi:sockets");
    let fail = move || Err(problem.clone().into());
    if is_async {
        return instance
            .func_new_concurrent(name, move |_, _, _, _| Box::pin(std::future::ready(fail())));
    }
    instance.func_new(name, move |_, _, _, _| fail())
}
