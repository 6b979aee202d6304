//! The custom section `oprc:classes`, in which a component declares what WIT cannot say: which
//! class has which interface, which methods are read-only, atomic, tasks, workflows or public, and
//! their schemas and documentation. `docs/reference/components.md` has the format. A component
//! can also return it from `oprc:odgm/declared-classes.describe`.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Deserialize;

use super::class::Method;
use super::method_names::position_like;
use super::settings::ClassSettings;
use crate::error::{Code, Problem};
use crate::id::{ClassName, MethodName};
use crate::limits::{KIB, LISTED_METHODS_MAX, MIB};
use crate::schema::MethodSchema;
use crate::text::truncated;

/// Classes in one section.
const CLASSES_MAX: usize = 100;

/// The classes of a component, by name.
#[derive(Debug)]
pub struct Declarations(BTreeMap<String, ClassDeclaration>);

/// What a component declares about one class.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClassDeclaration {
    /// The exported interface with its methods, such as `local:guest/stock`. `None` for all
    /// exports.
    pub interface: Option<String>,
    /// Its documentation.
    pub doc: Option<String>,
    /// Whether the component's HTTP handler serves this class. By default it serves all.
    pub http: Option<bool>,
    /// Whether the component's `authorize` serves this class. By default it serves all.
    pub authorize: Option<bool>,
    /// The component stands for none: the class has only external functions.
    pub empty: bool,
    /// The classes of other components that its code names.
    pub calls: Vec<String>,
    methods: BTreeMap<String, MethodDeclaration>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools, reason = "the members of the JSON")]
struct MethodDeclaration {
    doc: Option<String>,
    readonly: bool,
    atomic: bool,
    task: bool,
    workflow: bool,
    public: Option<PublicAs>,
    /// These three are the lists of [`super::PublicOptions`].
    visitors: bool,
    asynchronous: bool,
    cancellable: bool,
    /// It gets the outcome of a task or request.
    reply: bool,
    private: bool,
    schema: Option<MethodSchema>,
}

/// The list in `[class.allow]` that a mark adds its method to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum PublicAs {
    Method,
    Function,
}

impl Declarations {
    /// The name of the section.
    pub const SECTION: &str = "oprc:classes";
    /// The size of the section. The catalog stores the schemas and the documentation in it.
    pub const BYTES_MAX: usize = MIB;
    /// What applies to a component without the section: it is one class with all exports.
    pub const IMPLICIT: &[u8] = br#"{"Any": {}}"#;

    /// Checks the content of the section against the limits of a deployment.
    ///
    /// # Errors
    /// `invalid-component` with the reason.
    pub fn check(section: &[u8]) -> Result<(), Problem> {
        if section.len() > Self::BYTES_MAX {
            let reason = format!("it has more than {} bytes", Self::BYTES_MAX);
            return Err(invalid_section(reason));
        }
        let Self(classes) = Self::parse(section)?;
        if !(1..=CLASSES_MAX).contains(&classes.len()) {
            let reason = format!("it must have 1 to {CLASSES_MAX} classes");
            return Err(invalid_section(reason));
        }
        for (name, class) in &classes {
            ClassName::parse(name).map_err(invalid_section)?;
            if class.methods.len() > LISTED_METHODS_MAX {
                let reason = format!("{name} has more than {LISTED_METHODS_MAX} methods");
                return Err(invalid_section(reason));
            }
            for method in class.methods.keys() {
                MethodName::parse(method).map_err(invalid_section)?;
            }
        }
        Ok(())
    }

    /// Parses the content of a section that has passed [`Self::check`], in this release or an
    /// earlier one.
    ///
    /// # Errors
    /// `invalid-component` with the reason.
    pub fn parse(section: &[u8]) -> Result<Self, Problem> {
        serde_json::from_slice(section).map(Self).map_err(|error| {
            invalid_section(error).hint("if a newer SDK has built it, upgrade the hosts first")
        })
    }

    /// Parses the result of `oprc:odgm/declared-classes.describe`. No class has an exported
    /// interface, so its name stands for that.
    ///
    /// # Errors
    /// Those of [`Self::parse`], and `invalid-component` for a method without a schema.
    pub fn parse_described(text: &[u8]) -> Result<Self, Problem> {
        let mut declarations = Self::parse(text)?;
        for (name, class) in &mut declarations.0 {
            class.interface = Some(name.clone());
            if let Some((method, _)) = class.methods.iter().find(|(_, it)| it.schema.is_none()) {
                let detail = format!("the component describes {name}.{method} without a schema");
                return Err(invalid(detail));
            }
        }
        Ok(declarations)
    }

    /// All classes.
    pub fn classes(&self) -> impl Iterator<Item = &ClassDeclaration> {
        self.0.values()
    }

    /// The names under which its classes are deployed. None if it has only one, which can have any.
    pub fn fixed_names(&self) -> impl Iterator<Item = &str> {
        let names = self.0.keys().filter(|_| self.0.len() > 1);
        names.map(String::as_str)
    }

    /// Returns the class that is deployed as `name`. The only class of a component can have any
    /// name.
    ///
    /// # Errors
    /// `invalid-component` if there are several, and none has this name.
    pub fn class(&self, name: &ClassName) -> Result<&ClassDeclaration, Problem> {
        let only = self.classes().next().filter(|_| self.0.len() == 1);
        only.or_else(|| self.0.get(name.as_str())).ok_or_else(|| {
            let names: Vec<_> = self.0.keys().map(String::as_str).collect();
            invalid(format!("the component has no class {name}"))
                .hint(format!("its classes: {}", names.join(", ")))
        })
    }
}

impl ClassDeclaration {
    /// The declared schemas, with the names of their methods.
    pub fn schemas(&self) -> impl Iterator<Item = (&str, &MethodSchema)> {
        let methods = self.methods.iter();
        methods.filter_map(|(name, method)| Some((name.as_str(), method.schema.as_ref()?)))
    }

    /// Adds the marks to the `settings` of a manifest, and gives all methods in them their exported
    /// names. Then completes the sorted `methods`, also with the external ones. The deployment
    /// checks afterwards that the methods in the settings exist.
    ///
    /// # Errors
    /// `invalid-component` for a method with two marks, and for a public one that must not be.
    /// `invalid` for settings that an external function or task does not allow.
    pub fn apply(
        &self,
        class: &ClassName,
        settings: &mut ClassSettings,
        methods: &mut Vec<Method>,
    ) -> Result<(), Problem> {
        if !self.methods.is_empty() {
            settings.remember_manifest();
        }

        let mut replies = Vec::new();
        for (name, declared) in &self.methods {
            let is_public_as = |kind| declared.public == Some(kind);
            let options = &mut settings.public_options;
            let marks = [
                (&mut settings.readonly, declared.readonly),
                (&mut settings.atomic, declared.atomic),
                (&mut settings.tasks, declared.task),
                (&mut settings.workflows, declared.workflow),
                (&mut settings.public_methods, is_public_as(PublicAs::Method)),
                (
                    &mut settings.public_functions,
                    is_public_as(PublicAs::Function),
                ),
                (&mut options.visitors, declared.visitors),
                (&mut options.asynchronous, declared.asynchronous),
                (&mut options.cancellable, declared.cancellable),
                (&mut settings.private_methods, declared.private),
            ];
            for (list, is_marked) in marks {
                list.extend(is_marked.then(|| name.clone()));
            }
            let position = position_like(methods, name);
            if let Some(at) = position {
                methods[at].doc = declared.doc.clone().unwrap_or_default();
            }
            if declared.reply {
                replies.push(position.map_or(name, |at| &methods[at].name).clone());
            }
        }

        if self.empty {
            settings.check_without_component()?;
        }
        settings.add_external(methods)?;
        settings.add_method_docs(methods)?;
        settings.use_exported_names(class, methods);
        settings.check_external(class)?;
        check_single_marks(settings)?;
        settings.check_public_marks(class, &replies)?;
        settings.check_authorize(class, methods)?;
        for method in methods {
            method.readonly = settings.is_readonly(&method.name);
        }
        Ok(())
    }
}

fn check_single_marks(settings: &ClassSettings) -> Result<(), Problem> {
    let lists = [
        ("read-only", &settings.readonly),
        ("atomic", &settings.atomic),
        ("a task", &settings.tasks),
        ("a workflow", &settings.workflows),
    ];
    let mut marks = BTreeMap::new();
    for (mark, names) in lists {
        for name in names {
            if let Some(other) = marks.insert(name, mark) {
                return Err(
                    invalid(format!("`{name}` is both {other} and {mark}")).hint(
                        "the annotations in the source add to the lists in the manifest; remove \
                           the annotation or the entry",
                    ),
                );
            }
        }
    }
    Ok(())
}

fn invalid_section(reason: impl Display) -> Problem {
    let reason = truncated(&reason.to_string(), KIB);
    let section = Declarations::SECTION;
    invalid(format!("the section {section} is invalid: {reason}"))
}

fn invalid(detail: String) -> Problem {
    Problem::new(Code::InvalidComponent, detail)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::catalog::{CatalogView, Class};
    use crate::manifest::Manifest;
    use crate::triggers::check_against_methods;

    fn deploy(section: &str, manifest: &str) -> Result<Class, Problem> {
        let name = ClassName::parse("A").unwrap();
        let method = |name: &str| Method {
            name: name.into(),
            ..Method::default()
        };
        let mut class = Class {
            name: name.to_string(),
            methods: ["get-all", "re-sign", "resign", "send-it"]
                .map(method)
                .into(),
            settings: Manifest::parse(manifest).unwrap().settings,
            ..Class::default()
        };
        Declarations::check(section.as_bytes())?;
        let declarations = Declarations::parse(section.as_bytes())?;
        declarations
            .class(&name)?
            .apply(&name, &mut class.settings, &mut class.methods)?;
        Ok(class)
    }

    #[test]
    fn marks_add_to_the_manifest() {
        let section = r#"{"B": {"methods": {"get-all": {"readonly": true, "doc": "All."}, "send-it": {"atomic": true}}}}"#;
        let class = deploy(section, "[class]\nreadonly = ['resign', 'getAll']").unwrap();
        assert_eq!(class.settings.readonly, ["get-all", "resign"]);
        assert_eq!(class.settings.atomic, ["send-it"]);
        assert_eq!(
            (class.methods[0].readonly, &*class.methods[0].doc),
            (true, "All.")
        );
        let both = deploy(section, "[class]\nreadonly = ['send_it']").unwrap_err();
        assert_eq!(both.detail, "`send-it` is both read-only and atomic");
    }

    #[test]
    fn marks_of_the_component_are_not_kept_for_the_next_one() {
        let section = r#"{"A": {"methods": {
            "get-all": {"readonly": true, "public": "method"},
            "send-it": {"atomic": true},
            "resign": {"private": true}
        }}}"#;
        let manifest = "[class]\natomic = ['re-sign', 'send-it']\nlimits.cpu_ms = 7";
        let class = deploy(section, manifest).unwrap();
        let expected = Manifest::parse(manifest).unwrap().settings;
        assert_ne!(class.settings, expected);
        assert_eq!(class.settings.of_manifest(), expected);
    }

    #[test]
    fn private_methods_of_the_manifest_are_kept_for_the_next_component() {
        let manifest = "[class]\nprivate = ['send-it']\nfunctions = ['get-all']";
        let expected = Manifest::parse(manifest).unwrap().settings;
        for (section, private) in [
            (r#"{"A": {}}"#, &["send-it"][..]),
            (
                r#"{"A": {"methods": {"resign": {"private": true}}}}"#,
                &["resign", "send-it"],
            ),
        ] {
            let class = deploy(section, manifest).unwrap();
            assert_eq!(class.settings.private_methods, private);
            assert_eq!(class.settings.of_manifest(), expected);
        }
    }

    #[test]
    fn public_marks_add_to_their_lists() {
        let section = r#"{"A": {"methods": {
            "getAll": {"public": "method"},
            "re-sign": {"public": "function"},
            "sendIt": {"public": "function", "visitors": true},
            "resign": {"private": true}
        }}}"#;
        let manifest = "[class.allow]\nmethods = ['send_it']\nfunctions = ['get_all']";
        let class = deploy(section, manifest).unwrap();
        assert_eq!(class.settings.public_methods, ["get-all", "send-it"]);
        assert_eq!(
            class.settings.public_functions,
            ["get-all", "re-sign", "send-it"]
        );
        assert_eq!(class.settings.public_options.visitors, ["send-it"]);
        let described: Vec<_> = class.described_methods().map(|it| &*it.name).collect();
        assert_eq!(described, ["get-all", "re-sign", "send-it"]);
    }

    #[test]
    fn method_that_trusts_its_caller_cannot_be_public() {
        let trigger = "trigger = [{ on = ['update'], field = 'f', call = { class = 'A', method = 'sendIt' } }]";
        for (mark, setting, reason) in [
            (r#""reply": true"#, "", "gets replies"),
            (r#""task": true"#, "", "is a task"),
            (r#""private": true"#, "", "is private"),
            ("", "socket.on_close = 'sendIt'", "[class.socket]"),
            ("", trigger, "trigger"),
        ] {
            let section = r#"{"A": {"methods": {"sendIt": {MARK}}}}"#.replace("MARK", mark);
            for list in ["methods", "functions"] {
                let manifest = format!("[class]\n{setting}\nallow.{list} = ['send_it']");
                let detail = deploy(&section, &manifest).unwrap_err().detail;
                assert!(detail.starts_with("`send-it` cannot be public"), "{detail}");
                assert!(detail.contains(reason), "{detail}");
            }
        }
    }

    #[test]
    fn mark_of_an_unknown_method_is_rejected() {
        let class = deploy(r#"{"A": {"methods": {"m": {"readonly": true}}}}"#, "").unwrap();
        let name = class.name.parse().unwrap();
        let problem =
            check_against_methods(&name, &class.settings, &class.methods, false).unwrap_err();
        assert!(problem.detail.starts_with("`m` is declared as readonly"));
        assert!(problem.hint.starts_with("the component exports get-all, "));
    }

    #[test]
    fn manifest_gets_exported_names_for_its_own_methods_only() {
        let manifest = "[class]
            atomic = ['NAME']
            deterministic = ['NAME']
            socket = { on_connect = 'NAME', on_message = 'NAME', on_close = 'NAME' }
            schedule = [{ name = 's', cron = '* * * * *', function = 'NAME' }]
            trigger = [
                { on = ['complete'], method = 'NAME', call = { class = 'A', method = 'NAME' } },
                { on = ['update'], field = 'sendIt', call = { class = 'B', method = 'sendIt' } },
            ]";
        let class = deploy(r#"{"A": {}}"#, &manifest.replace("NAME", "sendIt")).unwrap();
        let expected = Manifest::parse(&manifest.replace("NAME", "send-it")).unwrap();
        assert_eq!(class.settings, expected.settings);
    }

    #[test]
    fn ambiguous_and_unknown_names_are_not_translated() {
        let view = CatalogView {
            classes: deploy(r#"{"A": {}}"#, "").into_iter().collect(),
            ..CatalogView::default()
        };
        let class = ClassName::parse("A").unwrap();
        let names = ["GET_ALL", "resign", "reSign", "getAny"].map(|name| {
            view.exported_name(&class, None, &name.parse().unwrap())
                .to_string()
        });
        assert_eq!(names, ["get-all", "resign", "reSign", "getAny"]);
    }

    #[test]
    fn error_says_what_is_wrong_with_a_section() {
        for (section, expected) in [
            ("{}", "1 to 100 classes"),
            (&" ".repeat(Declarations::BYTES_MAX + 1), "1048576 bytes"),
            (r#"{"A": {"methods": {"m": {"pure": true}}}}"#, "`pure`"),
            (r#"{"A": {"methods": {"a b": {}}}}"#, "method name"),
            (r#"{"B": {}, "C": {}}"#, "has no class A"),
        ] {
            let detail = deploy(section, "").unwrap_err().detail;
            assert!(detail.contains(expected), "{detail}");
        }
    }
}
