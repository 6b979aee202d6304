//! The functions and tasks of `[class.external]`, which workers run.
//!
//! A deployment adds them to the methods of their class. So whatever looks up a method finds them
//! too, under each spelling. They have no types, and never run on an object.

use super::class::Method;
use super::public_methods::AUTHORIZE;
use super::settings::{ClassSettings, MethodKind};
use super::suspension::HTTP_HANDLER_METHOD;
use crate::error::{Code, Problem};
use crate::id::ClassName;
use crate::loose_names;
use crate::schema::MethodSchema;

/// The component of a class that has none of its own, so that versions, backups and assets need no
/// special case. It has only the header and the section `oprc:classes`.
pub const EMPTY_COMPONENT: &[u8] =
    b"\0asm\x0d\0\x01\0\0\x23\x0coprc:classes{\"Any\":{\"empty\":true}}";

impl ClassSettings {
    /// Adds the external functions and tasks to the sorted `methods` of the component.
    ///
    /// # Errors
    /// `invalid` for a name that an export or the host uses.
    pub(super) fn add_external(&self, methods: &mut Vec<Method>) -> Result<(), Problem> {
        for name in &self.external {
            let is_same = |other: &str| loose_names::compare(name, other).is_eq();
            if let Some(export) = methods.iter().find(|method| is_same(&method.name)) {
                let reason = format!("the component exports `{}`", export.name);
                let hint = "remove it from the source of the component, or rename one of them";
                return Err(conflict(name, &reason, hint));
            }
            if is_same(AUTHORIZE) || name == HTTP_HANDLER_METHOD || name.starts_with("oprc.") {
                let reason = "it has the name of a hook, which only a component can have";
                return Err(conflict(name, reason, "rename it"));
            }

            methods.push(Method {
                name: name.clone(),
                schema: MethodSchema::untyped(name).to_json(),
                ..Method::default()
            });
        }
        methods.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(())
    }

    /// Checks that no setting of `class` asks of an external function or task what it cannot do.
    /// The settings must have the exported names.
    pub(super) fn check_external(&self, class: &ClassName) -> Result<(), Problem> {
        for name in &self.external {
            if let Some((reason, hint)) = self.misuse_of(class, name) {
                return Err(conflict(name, reason, hint));
            }
        }
        Ok(())
    }

    /// Checks that a class can do without a component.
    pub(super) fn check_without_component(&self) -> Result<(), Problem> {
        if let Some(task) = self.tasks.iter().find(|name| self.is_external(name)) {
            let reason = "the class has no component, whose methods could start this task";
            let hint = "name a `component`, or move it to external.functions, which clients can \
                        also call asynchronously";
            return Err(conflict(task, reason, hint));
        }
        if self.external.is_empty() {
            let detail = "the class has neither a component nor external functions";
            let hint = "name a `component`, or list `functions` in [class.external]";
            return Err(Problem::new(Code::Invalid, detail).hint(hint));
        }
        Ok(())
    }

    /// The first setting that does not fit an external function or task, and the remedy.
    fn misuse_of(&self, class: &ClassName, name: &str) -> Option<(&'static str, &'static str)> {
        let is_in = |names: &[String]| names.iter().any(|listed| listed == name);
        let wrap = "name a method of the component there, which can use the worker";

        // For each schedule and trigger that calls it, whether that names an object.
        let schedules = self.schedules.iter().filter(|it| it.method == name);
        let triggers = self.triggers.iter();
        let triggers = triggers.filter(|it| it.class == class.as_str() && it.method == name);
        let on_objects: Vec<_> = schedules
            .map(|it| it.object.is_some())
            .chain(triggers.map(|it| it.object.is_some()))
            .collect();

        Some(if is_in(&self.readonly) {
            let hint = "remove it there: the host cannot see what a worker reads and writes";
            ("it is listed in readonly", hint)
        } else if is_in(&self.atomic) {
            let hint = "remove it there, and let the worker call an atomic method";
            ("it is listed in atomic", hint)
        } else if is_in(&self.workflows) {
            ("it is listed in workflows", wrap)
        } else if is_in(&self.public_methods) {
            let hint = "it has no object: list a function in allow.functions";
            ("it is listed in allow.methods", hint)
        } else if self.is_for_sockets(name) {
            ("[class.socket] calls it on an object", wrap)
        } else if self.mcp.as_ref().is_some_and(|mcp| is_in(&mcp.tools)) {
            ("mcp.tools calls it on an object", wrap)
        } else if !on_objects.is_empty() && self.kind_of(name) == MethodKind::Task {
            ("a schedule or trigger cannot start a task", wrap)
        } else if on_objects.contains(&true) {
            let hint = "call it as a function, without `object`";
            ("a schedule or trigger calls it on an object", hint)
        } else {
            return None;
        })
    }
}

fn conflict(name: &str, reason: &str, hint: &'static str) -> Problem {
    Problem::new(Code::Invalid, format!("`{name}` is external, but {reason}")).hint(hint)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::catalog::{CatalogView, Class, Declarations};
    use crate::manifest::Manifest;
    use crate::triggers::check_against_methods;

    const EXTERNAL: &str = "external = { functions = ['fit_line'], tasks = ['train'] }";

    /// Deploys the class `A` with these keys. Without `exports`, it has no component.
    fn deploy(keys: &str, exports: &[&str]) -> Result<Class, Problem> {
        let name = ClassName::parse("A").unwrap();
        let methods = exports.iter().map(|it| Method::from_wit(it, &[], None));
        let mut class = Class {
            name: name.to_string(),
            methods: methods.collect(),
            settings: Manifest::parse(&format!("[class]\n{keys}"))?.settings,
            ..Class::default()
        };

        let section = format!(r#"{{"A": {{"empty": {}}}}}"#, exports.is_empty());
        let declarations = Declarations::parse(section.as_bytes())?;
        let declared = declarations.class(&name)?;
        declared.apply(&name, &mut class.settings, &mut class.methods)?;
        check_against_methods(&name, &class.settings, &class.methods, false)?;
        Ok(class)
    }

    #[test]
    fn external_names_are_methods_without_types() {
        let keys = format!("{EXTERNAL}\nallow.functions = ['fitLine']");
        let class = deploy(&keys, &["get"]).unwrap();

        let schemas = class.methods.iter().map(Method::parsed_schema);
        let texts: Vec<_> = schemas.map(|schema| schema.to_string()).collect();
        assert_eq!(texts, ["fit_line(...): any", "get()", "train(...): any"]);
        assert_eq!(class.settings.kind_of("train"), MethodKind::Task);
        assert!(class.settings.is_open_to_users("fit_line", true));
    }

    #[test]
    fn spelling_is_translated_also_beside_a_generic_handler() {
        let mut class = deploy("external.functions = ['fit_line']", &[]).unwrap();
        class.generic = true;
        let view = CatalogView {
            classes: [class].into_iter().collect(),
            ..CatalogView::default()
        };

        let class = ClassName::parse("A").unwrap();
        let name = view.exported_name(&class, None, &"fit-line".parse().unwrap());
        assert_eq!(name.as_str(), "fit_line");
    }

    #[test]
    fn setting_that_a_worker_cannot_serve_is_refused() {
        let on_object = "trigger = [{ on = ['update'], field = 'f', call = { class = 'A', \
                         object = 'o', method = 'fitLine' } }]";
        let on_end = "trigger = [{ on = ['complete'], method = 'fitLine', call = { class = 'A', \
                      method = 'get' } }]";
        let schedule = "schedule = [{ name = 's', cron = '* * * * *', function = 'train' }]";
        for (setting, expected) in [
            ("readonly = ['fitLine']", "listed in readonly"),
            ("atomic = ['fitLine']", "listed in atomic"),
            ("workflows = ['train']", "listed in workflows"),
            ("tasks = ['fitLine']", "listed twice"),
            ("allow.methods = ['fitLine']", "listed in allow.methods"),
            ("allow.functions = ['train']", "cannot be public"),
            ("socket.on_close = 'fitLine'", "[class.socket] calls"),
            ("mcp = { object = 'caller', tools = ['fitLine'] }", "mcp"),
            (on_object, "calls it on an object"),
            (on_end, "no method that writes"),
            (schedule, "cannot start a task"),
        ] {
            let problem = deploy(&format!("{EXTERNAL}\n{setting}"), &["get"]).unwrap_err();
            assert!(problem.detail.contains(expected), "{setting}: {problem}");
        }
    }

    #[test]
    fn name_that_is_taken_is_refused() {
        for (names, expected) in [
            ("'get_all'", "the component exports `get-all`"),
            ("'authorize'", "a hook"),
            ("'oprc.upgrade'", "a hook"),
            ("'fit_line', 'fitLine'", "listed twice"),
        ] {
            let keys = format!("external.functions = [{names}]");
            let problem = deploy(&keys, &["get-all"]).unwrap_err();
            assert!(problem.detail.contains(expected), "{problem}");
        }
    }

    #[test]
    fn class_without_a_component_has_only_functions() {
        let refusal = |keys| deploy(keys, &[]).unwrap_err().detail;
        assert!(refusal(EXTERNAL).contains("could start this task"));
        assert!(refusal("").contains("neither a component"));
    }

    #[test]
    fn move_between_component_and_worker_breaks_callers() {
        let typed = MethodSchema::from_wit("f", &[], None);
        let untyped = MethodSchema::untyped("f");
        assert_eq!(typed.breaking_changes(&untyped).len(), 1);
        assert_eq!(untyped.breaking_changes(&typed).len(), 1);
        assert!(untyped.check().is_err(), "a component cannot declare it");
    }
}
