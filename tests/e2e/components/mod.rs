//! What a component can export and import, whichever tools have built it.

mod async_components;
mod cargo_component;
mod exported_resources;
mod keyvalue;
mod manifest_exports;
mod other_hosts;
mod sandbox_isolation;
mod sockets;
mod type_names;
mod typed_calls;
mod wit_types;
