//! The classes of a component. `#[oprc::methods]` adds an entry for each.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use wasip2::http::types::{IncomingRequest, ResponseOutparam};

use crate::user::User;

/// A class.
pub struct ClassEntry {
    pub name: &'static str,
    pub doc: &'static str,
    pub methods: &'static [MethodEntry],
    pub state_version: u32,
    /// Returns the JSON Schema of its fields.
    pub state_schema: fn() -> Json,
    /// Brings the current object from this state version to that of the class.
    pub upgrade: fn(u32),
    /// Whether the current object admits a user, or a visitor, to the method with this name.
    pub authorize: Option<fn(Option<&User>, &str) -> bool>,
    pub http: Option<Handler>,
}

inventory::collect!(ClassEntry);

/// The name of a class that `#[oprc::interface]` declares. A deployment checks that it exists.
pub struct InterfaceEntry(pub &'static str);

inventory::collect!(InterfaceEntry);

/// A method, function, task or workflow.
pub struct MethodEntry {
    pub name: &'static str,
    pub doc: &'static str,
    pub kind: Kind,
    pub public: Option<Public>,
    /// The words in its mark `#[public(...)]`.
    pub public_options: &'static [&'static str],
    pub is_private: bool,
    pub is_reply: bool,
    /// The names of its parameters, in order.
    pub params: &'static [&'static str],
    /// Returns its member `schema` in `oprc:classes`.
    pub schema: fn() -> Json,
    /// Runs it with the JSON of each argument. Returns the JSON of its result or its own error.
    pub run: fn(Vec<Option<String>>) -> Result<String, String>,
}

/// How a method runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    ReadOnly,
    Atomic,
    Task,
    Workflow,
}

/// What a method is public as.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Public {
    Method,
    Function,
}

/// The HTTP handler of a class.
#[derive(Clone, Copy)]
pub struct Handler {
    /// Passes a request to the class that it is for. As a pointer, it keeps its imports out of
    /// components without a handler.
    pub route: fn(IncomingRequest, ResponseOutparam),
    pub serve: fn(IncomingRequest, ResponseOutparam),
}

/// Returns all classes, in no particular order.
pub(crate) fn classes() -> impl Iterator<Item = &'static ClassEntry> {
    inventory::iter::<ClassEntry>.into_iter()
}

/// Returns the names of the interfaces that stand for classes of other components.
pub(crate) fn callees() -> BTreeSet<&'static str> {
    let names = inventory::iter::<InterfaceEntry>.into_iter().map(|it| it.0);
    let is_own = |name: &str| classes().any(|class| class.name == name);
    names.filter(|name| !is_own(name)).collect()
}

/// Returns the class that is deployed under a name. The only class of a component can have any.
pub(crate) fn deployed(name: &str) -> &'static ClassEntry {
    let class = classes().find(|class| class.name == name);
    let class = class.or_else(|| classes().next());
    class.expect("the host calls only described classes")
}

impl ClassEntry {
    pub(crate) fn method(&self, name: &str) -> Option<&'static MethodEntry> {
        self.methods.iter().find(|method| method.name == name)
    }
}
