//! Finds, checks and calls the exports of a component.

mod authorization;
mod c_names;
mod class_exports;
mod conversion;
mod declared_classes;
mod functions;
mod interface;
mod invoke;
mod stored_state;

pub(crate) use declared_classes::ClassesExport;
pub(crate) use functions::ExportedFunction;
pub(crate) use interface::{
    ComponentExports, ComponentInterface, HttpHandler, OTHER_WIT_HINT, check_import_versions,
    check_imports, names,
};
pub(crate) use invoke::{Guest, unknown_method};
pub(crate) use stored_state::StateExport;
