//! Finds and checks the exports and imports of a component when it is loaded.
//!
//! A component that could never run a call is rejected here, at deployment, with a message that
//! says what to change. Later loads fail only if the host cannot run the component: a new check or
//! limit belongs under [`LoadPurpose::Deployment`].

use std::collections::BTreeMap;

use oprc_types::catalog::{ClassDeclaration, Declarations, Method};
use oprc_types::error::Problem;
use oprc_types::version::{ClusterVersion, Feature};
use oprc_types::wit_types::NamedItems;
use wasmtime::Engine;
use wasmtime::component::types::{ComponentFunc, ComponentInstance, ComponentItem, Type};
use wasmtime::component::{Component, ComponentExportIndex};

use super::authorization::{AUTHORIZATION_INTERFACE, AuthorizeExport};
use super::c_names;
use super::declared_classes::{CLASSES_INTERFACE, ClassesExport};
use super::functions::{
    ExportedFunction, FunctionExport, collect_methods, convert_signature, declare_schemas,
    describe_methods,
};
use super::stored_state::{STATE_INTERFACE, StateExport};
use crate::compiler::LoadPurpose;
use crate::error::invalid;
use crate::imports::{TYPED_IMPORT_HINT, is_spin_interface, is_typed_import};
use crate::value::{TypeNames, WitType};

/// The interface of a generic component, in any version 0.1.
const HANDLER: &str = "oprc:odgm/handler@0.1.";
/// The interface of a component that serves HTTP, in any version 0.2.
const HTTP_HANDLER: &str = "wasi:http/incoming-handler@0.2.";
/// The same in any version 0.3.
const ASYNC_HTTP_HANDLER: &str = "wasi:http/handler@0.3.";
/// How the names of the interfaces in the package `oprc:odgm` begin.
const OWN_PACKAGE: &str = "oprc:odgm/";
/// The remedy for a component that was built with other WIT than this host has.
pub(crate) const OTHER_WIT_HINT: &str = "if it was built for a later release, upgrade the hosts and run `oprc cluster finalize`; otherwise build it \
     again with the SDK or WIT of the hosts' release: `oprc update-sdk` or `oprc wit`";
/// Methods that an error lists.
const LISTED_METHODS_MAX: usize = 50;

/// Each function that has `@since` in the WIT: how the name of its interface begins, its own name,
/// and its feature.
const LATER_IMPORTS: &[(&str, &str, Feature)] = &[
    ("oprc:odgm/objects@", "search", Feature::WordSearch),
    ("oprc:odgm/objects@", "count-search", Feature::WordSearch),
    ("oprc:odgm/objects@", "run-query", Feature::ReadSessions),
];

/// How the names of supported imports begin. The linker checks names, versions and types. This list
/// only serves for a clear error.
const SUPPORTED_IMPORTS: &[&str] = &[
    "oprc:net/",
    "oprc:odgm/",
    "oprc:primitives/",
    "wasi:cli/",
    "wasi:clocks/",
    "wasi:config/",
    "wasi:filesystem/",
    "wasi:http/client",
    "wasi:http/outgoing-handler",
    "wasi:http/types",
    "wasi:io/",
    "wasi:keyvalue/",
    "wasi:logging/",
    "wasi:random/",
    "wasi:sockets/",
];

/// The exports of a component that the host can call.
pub(crate) struct ComponentExports {
    pub(crate) declarations: Declarations,
    /// The methods for the `interface` of each declared class.
    pub(super) interfaces: BTreeMap<Option<String>, ComponentInterface>,
    /// The component says which exports belong to its classes, so a manifest cannot.
    pub(super) declares_classes: bool,
    /// The methods of each interface that a manifest can choose, by the full name of the interface.
    pub(super) selectable: BTreeMap<String, ComponentInterface>,
    /// The component exports `oprc:odgm/handler`.
    pub(crate) is_generic: bool,
    pub(super) http_handler: Option<HttpHandler>,
    pub(super) authorize: Option<AuthorizeExport>,
    pub(crate) state: Option<StateExport>,
    /// With it, the component has no methods before [`Self::add_described`].
    pub(crate) classes: Option<ClassesExport>,
    /// What may not work as its author expects, as texts for people.
    pub(crate) warnings: Vec<String>,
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

/// Checks that the host supports every imported interface.
///
/// # Errors
/// `invalid-component` with the names of those it does not.
pub(crate) fn check_imports(component: &Component, engine: &Engine) -> Result<(), Problem> {
    let ty = component.component_type();
    let unsupported: Vec<_> = ty
        .imports(engine)
        .filter(|(_, import)| !has_only_types(&import.ty, engine))
        .filter(|(name, import)| !is_typed_import(name, &import.ty, engine))
        .map(|(name, _)| name)
        .filter(|name| !SUPPORTED_IMPORTS.iter().any(|it| name.starts_with(it)))
        .filter(|name| !is_spin_interface(name))
        .collect();
    if unsupported.is_empty() {
        return Ok(());
    }
    let names = unsupported.join("`, `");
    let detail = format!("the component imports `{names}`, which this host does not support");
    let hint = "supported are WASI 0.2 and 0.3 (cli, clocks, config, filesystem, http, io, keyvalue, logging, random, sockets) and \
                version 0.1 of oprc:odgm, oprc:net and oprc:primitives";
    Err(invalid(detail).hint(format!("{hint}; {TYPED_IMPORT_HINT}")))
}

/// Checks that the `active` version has the functions that a component imports.
///
/// # Errors
/// `conflict` with the first function that it lacks.
pub(crate) fn check_import_versions(
    component: &Component,
    engine: &Engine,
    active: ClusterVersion,
) -> Result<(), Problem> {
    let ty = component.component_type();
    for (name, import) in ty.imports(engine) {
        if is_typed_import(name, &import.ty, engine) {
            let user = format!("a component that imports `{name:.200}`");
            active.require(Feature::TypedCalls, &user)?;
        }
        let ComponentItem::ComponentInstance(instance) = import.ty else {
            continue;
        };
        for (interface, function, feature) in LATER_IMPORTS {
            if name.starts_with(interface) && instance.get_export(engine, function).is_some() {
                let user = format!("a component that imports `{function}` of {name}");
                active.require(*feature, &user).map_err(|problem| {
                    let hint = format!("{}; until then, build with the old SDK", problem.hint);
                    problem.hint(hint)
                })?;
            }
        }
    }
    Ok(())
}

/// Whether an import is an interface of types, which needs nothing of the host. A world imports
/// each interface whose types it uses.
fn has_only_types(import: &ComponentItem, engine: &Engine) -> bool {
    let ComponentItem::ComponentInstance(instance) = import else {
        return false;
    };
    let mut exports = instance.exports(engine).peekable();
    exports.peek().is_some()
        && exports.all(|(_, export)| matches!(export.ty, ComponentItem::Type(_)))
}

impl ComponentExports {
    /// Finds and checks the exports of a component, for the classes that its `section` declares.
    ///
    /// # Errors
    /// `invalid-component` if there is nothing to call, or an export has an unsupported type or a
    /// duplicate name.
    pub(crate) fn find(
        component: &Component,
        engine: &Engine,
        section: &[u8],
        purpose: LoadPurpose,
    ) -> Result<Self, Problem> {
        if purpose == LoadPurpose::Deployment {
            Declarations::check(section)?;
        }
        let declarations = Declarations::parse(section)?;
        let ty = component.component_type();
        let mut functions = Vec::new();
        let mut handler = None;
        let mut http_handler = None;
        let mut authorize = None;
        let mut state = None;
        let mut classes = None;
        for (name, item) in ty.exports(engine) {
            let ComponentItem::ComponentInstance(instance) = &item.ty else {
                functions.extend(FunctionExport::find(component, None, name, item.ty)?);
                continue;
            };
            if name.starts_with(HTTP_HANDLER) || name.starts_with(ASYNC_HTTP_HANDLER) {
                http_handler = Some(find_http_handler(component, name)?);
            } else if name.starts_with(STATE_INTERFACE) {
                state = Some(StateExport::find(component, name)?);
            } else if name.starts_with(CLASSES_INTERFACE) {
                classes = Some(ClassesExport::find(component, name)?);
            } else if name.starts_with(AUTHORIZATION_INTERFACE) {
                authorize = Some(AuthorizeExport::find(component, name)?);
            } else if name.starts_with(HANDLER) {
                handler = Some(find_handler(component, name)?);
            } else if name.starts_with(OWN_PACKAGE) {
                // Its functions are meant for a host, and must not become methods.
                let detail = format!("the component exports {name}, which this host does not call");
                return Err(invalid(detail).hint(OTHER_WIT_HINT));
            } else if !name.starts_with("wasi:") && !is_toolchain_export(name, instance, engine) {
                // other interfaces of WASI are entry points for other hosts, such as the
                // `wasi:cli/run` of every command
                for (function, item) in instance.exports(engine) {
                    let found = FunctionExport::find(component, Some(name), function, item.ty)?;
                    functions.extend(found);
                }
            }
        }
        if classes.is_some() && (handler.is_some() || !functions.is_empty()) {
            let detail = "the component exports oprc:odgm/declared-classes and also other methods, \
                          which no call would reach";
            return Err(invalid(detail).hint("make them methods of a declared class"));
        }
        let of_world = functions.iter().filter(|it| it.interface.is_none());
        let warnings = of_world.filter_map(|it| c_names::warning(&it.name));
        let warnings = warnings.collect();

        let mut interfaces = BTreeMap::new();
        let mut signature_bytes = 0;
        for (name, class) in by_interface(&declarations)? {
            let mut own: Vec<_> = functions.iter().collect();
            if let Some(name) = &name {
                let missing = || {
                    invalid(format!(
                        "the declared interface `{name:.200}` is not exported"
                    ))
                };
                ty.exports(engine)
                    .find(|it| it.0 == name)
                    .ok_or_else(missing)?;
                own.retain(|function| function.interface == Some(name));
            }
            let mut methods = collect_methods(&own, &mut signature_bytes, purpose)?;
            declare_schemas(&mut methods, class, purpose)?;
            let may_be_empty = class.empty || http_handler.is_some() || classes.is_some();
            let interface = ComponentInterface::select(methods, handler, may_be_empty)?;
            interfaces.insert(name, interface);
        }
        let declares_classes = section != Declarations::IMPLICIT || classes.is_some();
        let selectable = selectable_interfaces(if declares_classes { &[] } else { &functions })?;
        Ok(Self {
            declarations,
            interfaces,
            declares_classes,
            selectable,
            is_generic: handler.is_some(),
            http_handler,
            authorize,
            state,
            classes,
            warnings,
        })
    }

    /// Takes the classes from the `text` that the function `describe` of `export` has returned.
    ///
    /// # Errors
    /// `invalid-component` if it is not valid.
    pub(crate) fn add_described(
        &mut self,
        export: ClassesExport,
        text: &[u8],
        purpose: LoadPurpose,
    ) -> Result<(), Problem> {
        if purpose == LoadPurpose::Deployment {
            Declarations::check(text)?;
        }
        self.declarations = Declarations::parse_described(text)?;
        for class in self.declarations.classes() {
            let methods = ComponentInterface::Typed(export.methods(class, purpose)?);
            self.interfaces.insert(class.interface.clone(), methods);
        }
        Ok(())
    }
}

impl ComponentInterface {
    fn select(
        methods: BTreeMap<String, ExportedFunction>,
        handler: Option<ComponentExportIndex>,
        may_be_empty: bool,
    ) -> Result<Self, Problem> {
        match (handler, methods.first_key_value()) {
            (Some(handler), None) => Ok(Self::Generic(handler)),
            (None, Some(_)) => Ok(Self::Typed(methods)),
            (None, None) if may_be_empty => Ok(Self::Typed(methods)),
            (Some(_), Some((name, _))) => Err(invalid(format!(
                "the component exports oprc:odgm/handler and also the function `{name}`, which no call would reach"
            ))
            .hint("export either the handler or functions of your own")),
            (None, None) => Err(invalid("the component exports no callable function")
                .hint(
                    "export functions in the world or in an interface of your own, oprc:odgm/handler@0.1.2, or \
                     wasi:http/incoming-handler@0.2.0",
                )),
        }
    }

    /// Returns the catalog entries of the methods in name order. A generic component has none.
    pub(crate) fn describe(&self, type_names: &TypeNames) -> Vec<Method> {
        let Self::Typed(methods) = self else {
            return Vec::new();
        };
        describe_methods(methods, type_names)
    }
}

/// Returns the methods that each interface among `functions` has as a class of its own. There, a
/// function needs no qualified name.
fn selectable_interfaces(
    functions: &[FunctionExport<'_>],
) -> Result<BTreeMap<String, ComponentInterface>, Problem> {
    let mut grouped = BTreeMap::<&str, Vec<_>>::new();
    for function in functions {
        if let Some(interface) = function.interface {
            grouped.entry(interface).or_default().push(function);
        }
    }
    let mut interfaces = BTreeMap::new();
    for (name, own) in grouped {
        // All functions together have passed the checks of a deployment, so a part needs none.
        let methods = collect_methods(&own, &mut 0, LoadPurpose::Calls)?;
        interfaces.insert(name.to_owned(), ComponentInterface::Typed(methods));
    }
    Ok(interfaces)
}

/// One class for each declared interface. Classes that share an interface share its methods.
fn by_interface(
    declarations: &Declarations,
) -> Result<BTreeMap<Option<String>, &ClassDeclaration>, Problem> {
    let mut classes = BTreeMap::new();
    for class in declarations.classes() {
        let other = classes.insert(class.interface.clone(), class);
        if other.is_some_and(|other| other.schemas().ne(class.schemas())) {
            return Err(
                invalid("two classes declare different schemas for the same functions")
                    .hint("export an interface for each class"),
            );
        }
    }
    Ok(classes)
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

/// Whether a language toolchain exports this instance for itself. componentize-py calls the
/// function while it builds the component.
fn is_toolchain_export(name: &str, instance: &ComponentInstance, engine: &Engine) -> bool {
    let init = instance.get_export(engine, "init").map(|item| item.ty);
    let Some(ComponentItem::ComponentFunc(init)) = init else {
        return false;
    };
    let params = init.params().map(|(name, _)| name);
    name == "exports" && params.take(2).eq(["app-name", "symbols"])
}

/// Returns the index of `invoke`. The type check rejects another interface of the same name.
fn find_handler(component: &Component, name: &str) -> Result<ComponentExportIndex, Problem> {
    let wrong = || wrong_interface(name, "oprc:odgm@0.1.2");
    let found = find_function(component, name, "invoke").filter(|(func, _)| !func.async_());
    let (func, index) = found.ok_or_else(wrong)?;
    let signature = convert_signature("invoke", &func, LoadPurpose::Deployment)?;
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
    Ok(index)
}

/// Returns the function `handle`. Linking has checked the resource types, so this checks only the
/// number of parameters.
fn find_http_handler(component: &Component, name: &str) -> Result<HttpHandler, Problem> {
    let is_async = name.starts_with(ASYNC_HTTP_HANDLER);
    let version = if is_async { "0.3" } else { "0.2" };
    let wrong = || wrong_interface(name, &format!("wasi:http@{version}"));
    let (func, index) = find_function(component, name, "handle").ok_or_else(wrong)?;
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
    Ok(HttpHandler { index, is_async })
}

fn find_function(
    component: &Component,
    interface: &str,
    name: &str,
) -> Option<(ComponentFunc, ComponentExportIndex)> {
    let parent = component.get_export_index(None, interface)?;
    match component.get_export(Some(&parent), name)? {
        (ComponentItem::ComponentFunc(func), index) => Some((func, index)),
        _ => None,
    }
}

fn wrong_interface(name: &str, package: &str) -> Problem {
    invalid(format!(
        "the export {name} is not the interface of that name in {package}"
    ))
}

#[cfg(test)]
mod fuzz_tests;

#[cfg(test)]
mod tests {
    use oprc_types::WIT_PACKAGE;

    use super::*;

    #[test]
    fn each_function_of_a_later_release_has_a_feature() {
        let lines = || WIT_PACKAGE.lines().map(str::trim);
        let pairs = lines().zip(lines().skip(1));
        let marked = pairs.filter(|(line, _)| line.starts_with("@since"));
        let functions = marked.filter_map(|(_, item)| Some(item.split_once(": func")?.0));
        assert!(functions.eq(LATER_IMPORTS.iter().map(|(_, function, _)| *function)));
    }
}
