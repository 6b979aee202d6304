//! Translates the spelling that a caller or a manifest has for a method to its exported name; see
//! [`crate::loose_names`].
//!
//! The exported name is the one in the schema that the component declares, such as `addCard`, and
//! otherwise the one in WIT.
//!
//! A name is translated where it enters: in the gateway, in a guest's call or message, and in a
//! deployment. A message is translated again at its delivery. All rules compare exact names, and a
//! host runs only exact names. So a spelling that was not translated fails, and bypasses no rule.

use super::canary::CallTarget;
use super::class::{Class, Method};
use super::settings::ClassSettings;
use super::view::CatalogView;
use crate::id::{ClassName, MethodName, ObjectId};
use crate::loose_names;

/// The position in `methods`, which are sorted, of the one with this name, or else of the only one
/// that it is a spelling of.
pub(super) fn position_like(methods: &[Method], name: &str) -> Option<usize> {
    let exact = methods.binary_search_by(|method| method.name.as_str().cmp(name));
    let similar = || loose_names::find(0..methods.len(), |at| &methods[at].name, name);
    exact.ok().or_else(similar)
}

impl Class {
    /// The method that code in any language means by `name`.
    pub fn method_like(&self, name: &str) -> Option<&Method> {
        position_like(&self.methods, name).map(|at| &self.methods[at])
    }
}

impl CatalogView {
    /// Returns the exported name of a method of `object`, or of a function without one. An unknown
    /// name stays as it is.
    pub fn exported_name(
        &self,
        class: &ClassName,
        object: Option<&ObjectId>,
        name: &MethodName,
    ) -> MethodName {
        let other_name = || {
            let class = self.class(class.as_str())?;
            // A function can run in the class or in its canary.
            let serving = object.map(|object| class.serving(CallTarget::Object(object)).version);
            let may_run = |class: &&Class| serving.is_none_or(|version| version == class.version);
            let mut found = None;
            for class in class.variants().filter(may_run) {
                let method = class.method_like(name.as_str());
                if method.map_or(class.generic, |method| method.name == name.as_str()) {
                    return None;
                }
                found = found.or(method);
            }
            MethodName::parse(&found?.name).ok()
        };
        other_name().unwrap_or_else(|| name.clone())
    }
}

impl ClassSettings {
    /// Gives the methods of `class` their exported names. Unknown names stay, for the checks of the
    /// deployment to report.
    pub(super) fn use_exported_names(&mut self, class: &ClassName, methods: &[Method]) {
        let translate = |name: &mut String| {
            if let Some(at) = position_like(methods, name) {
                name.clone_from(&methods[at].name);
            }
        };
        let lists = [
            &mut self.readonly,
            &mut self.atomic,
            &mut self.tasks,
            &mut self.workflows,
            &mut self.deterministic,
            &mut self.public_methods,
            &mut self.public_functions,
            &mut self.public_options.visitors,
            &mut self.public_options.asynchronous,
            &mut self.public_options.cancellable,
            &mut self.private_methods,
        ];
        let tools = self.mcp.as_mut().map(|mcp| &mut mcp.tools);
        let functions = self.functions.as_mut().map(|it| &mut it.names);
        for names in lists.into_iter().chain(tools).chain(functions) {
            names.iter_mut().for_each(translate);
            names.sort();
            names.dedup();
        }
        for schedule in &mut self.schedules {
            translate(&mut schedule.method);
        }
        if let Some(socket) = &mut self.socket {
            let names = [&mut socket.connect, &mut socket.message, &mut socket.close];
            names.into_iter().flatten().for_each(translate);
        }
        for trigger in &mut self.triggers {
            if trigger.on().all(|event| !event.is_field_event()) {
                translate(&mut trigger.subject);
            }
            if trigger.class == class.as_str() {
                translate(&mut trigger.method);
            }
        }
    }
}
