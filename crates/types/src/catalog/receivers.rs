//! Which exports are methods, and so run on an object, and which are functions.
//!
//! Unless the manifest has the key `functions`, each export is both.

use super::settings::{ClassSettings, MethodKind};
use crate::error::{Code, Problem};
use crate::id::ClassName;

/// A setting that names an export, and whether the setting needs an object.
struct Use<'a> {
    setting: String,
    name: &'a str,
    has_object: bool,
}

impl ClassSettings {
    /// Whether the key `functions` of the manifest lets an export run on an object.
    pub fn is_method(&self, name: &str) -> bool {
        self.functions.is_none() || !self.is_function(name)
    }

    /// Whether the key `functions` of the manifest lets an export run without an object. Tasks and
    /// external functions never have an object, so they need no entry.
    pub fn is_function(&self, name: &str) -> bool {
        self.functions.as_ref().is_none_or(|functions| {
            functions.names.iter().any(|listed| listed == name)
                || self.is_external(name)
                || self.kind_of(name) == MethodKind::Task
        })
    }

    /// Checks that the export `name` of `class` can run on an object, or without one.
    ///
    /// # Errors
    /// `invalid`, with the right call in the hint.
    pub fn check_receiver(&self, class: &str, name: &str, has_object: bool) -> Result<(), Problem> {
        if self.can_run(name, has_object) {
            return Ok(());
        }
        let (what, hint) = if has_object {
            let path = format!("/api/v1/classes/{class}/functions/{name}");
            let hint = format!("call it without an object, as in POST {path}");
            ("a function, so it cannot run on an object", hint)
        } else {
            let path = format!("/api/v1/classes/{class}/objects/ID/invoke/{name}");
            let hint = format!("call it on an object, as in POST {path}");
            ("a method, so it needs an object", hint)
        };
        let detail = format!("`{name}` of class {class} is {what}");
        Err(Problem::not_run(Code::Invalid, detail).hint(hint).public())
    }

    /// Checks that no setting of `class` uses a function as a method, or a method as a function.
    /// The settings must have the exported names.
    ///
    /// # Errors
    /// `invalid-component` with the first such setting.
    pub(crate) fn check_receivers(&self, class: &ClassName) -> Result<(), Problem> {
        let mut uses = self.uses(class).into_iter();
        let Some(wrong) = uses.find(|it| !self.can_run(it.name, it.has_object)) else {
            return Ok(());
        };
        let Use { setting, name, .. } = &wrong;
        let (detail, hint) = if wrong.has_object {
            (
                format!("`{name}` is a function, but {setting} needs a method of an object"),
                format!("remove `{name}` from `functions` in [class], or change {setting}"),
            )
        } else {
            (
                format!("`{name}` is a method, but {setting} needs a function"),
                format!("add `{name}` to `functions` in [class], or change {setting}"),
            )
        };
        Err(Problem::new(Code::InvalidComponent, detail).hint(hint))
    }

    /// [`Self::is_method`] for a call with an object, and otherwise [`Self::is_function`].
    pub fn can_run(&self, name: &str, has_object: bool) -> bool {
        if has_object {
            self.is_method(name)
        } else {
            self.is_function(name)
        }
    }

    /// The settings of `class` that apply only to methods, or only to functions.
    fn uses(&self, class: &ClassName) -> Vec<Use<'_>> {
        let mut uses = Vec::new();
        let mut add = |setting: &str, name, has_object| {
            uses.push(Use {
                setting: setting.to_owned(),
                name,
                has_object,
            });
        };

        let tools = self.mcp.as_ref().map(|mcp| ("mcp.tools", &mcp.tools, true));
        let lists = [
            ("`atomic`", &self.atomic, true),
            ("`workflows`", &self.workflows, true),
            ("allow.methods", &self.public_methods, true),
            ("allow.functions", &self.public_functions, false),
            ("`deterministic`", &self.deterministic, false),
        ];
        for (key, names, has_object) in lists.into_iter().chain(tools) {
            for name in names {
                add(key, name.as_str(), has_object);
            }
        }
        if let Some(socket) = &self.socket {
            let names = [&socket.connect, &socket.message, &socket.close];
            for name in names.into_iter().flatten() {
                add("[class.socket]", name.as_str(), true);
            }
        }
        for schedule in &self.schedules {
            let setting = format!("schedule {}", schedule.name);
            add(
                &setting,
                schedule.method.as_str(),
                schedule.object.is_some(),
            );
        }
        for (trigger, number) in self.triggers.iter().zip(1..) {
            let setting = format!("trigger {number}");
            if trigger.on().all(|event| !event.is_field_event()) {
                add(&setting, trigger.subject.as_str(), true);
            }
            if trigger.class == class.as_str() {
                add(&setting, trigger.method.as_str(), trigger.object.is_some());
            }
        }
        uses
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    fn settings(keys: &str) -> ClassSettings {
        let manifest = Manifest::parse(&format!("[class]\n{keys}"));
        manifest.unwrap().settings
    }

    #[test]
    fn key_divides_the_exports_into_methods_and_functions() {
        for (keys, expected) in [
            ("", (true, true)),
            ("functions = []", (true, false)),
            ("functions = ['g']", (true, false)),
            ("functions = ['f']", (false, true)),
            ("functions = []\ntasks = ['f']", (false, true)),
            ("functions = []\nexternal.functions = ['f']", (false, true)),
        ] {
            let settings = settings(keys);
            let actual = (settings.is_method("f"), settings.is_function("f"));
            assert_eq!(actual, expected, "{keys}");
        }
    }

    #[test]
    fn refusal_names_the_right_call() {
        let settings = settings("functions = ['f']");
        let hint = |name, has_object| {
            let checked = settings.check_receiver("A", name, has_object);
            checked.unwrap_err().hint
        };
        assert!(hint("f", true).ends_with("/classes/A/functions/f"));
        assert!(hint("m", false).ends_with("/classes/A/objects/ID/invoke/m"));
    }

    #[test]
    fn setting_must_fit_the_kind_of_its_export() {
        let class = ClassName::parse("A").unwrap();
        let schedule = |call| format!("schedule = [{{ name = 's', cron = '* * * * *', {call} }}]");
        let trigger = |on, call| format!("trigger = [{{ {on}, call = {{ {call} }} }}]");
        let (of_field, of_method) = (
            "on = ['update'], field = 'k'",
            "on = ['error'], method = 'x'",
        );
        for (key, needs_object) in [
            ("atomic = ['x']".to_owned(), true),
            ("workflows = ['x']".to_owned(), true),
            ("allow.methods = ['x']".to_owned(), true),
            ("socket.on_close = 'x'".to_owned(), true),
            (
                "mcp = { object = 'caller', tools = ['x'] }".to_owned(),
                true,
            ),
            (schedule("method = 'x'"), true),
            (
                trigger(of_field, "class = 'A', object = 'o', method = 'x'"),
                true,
            ),
            (trigger(of_method, "class = 'B', method = 'x'"), true),
            ("allow.functions = ['x']".to_owned(), false),
            ("deterministic = ['x']".to_owned(), false),
            (schedule("function = 'x'"), false),
            (trigger(of_field, "class = 'A', method = 'x'"), false),
        ] {
            let fits = ["", "functions = []", "functions = ['x']"].map(|functions| {
                let settings = settings(&format!("{functions}\n{key}"));
                settings.check_receivers(&class).is_ok()
            });
            assert_eq!(fits, [true, needs_object, !needs_object], "{key}");
        }
    }
}
