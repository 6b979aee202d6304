//! Clients in Rust. `serde` converts the values to and from their JSON forms.

use std::collections::BTreeMap;

use serde_json::Value;

use super::interface::{ClassInterface, Method};
use super::named_types::NamedTypes;
use super::names::{Scope, pascal_case, snake_case};
use super::template::{Template, take_class_name};
use super::text::joined;
use super::types::{Definition, Member, Presence, Shape, Signature, Type};

const TEMPLATE: Template = Template {
    text: concat!(
        include_str!("runtime/client.rs"),
        "\n",
        include_str!("runtime/throttle.rs")
    ),
    types: "// types\n\n",
    methods: "    // methods\n\n",
    separate_functions: &[
        (
            "functions(&self) -> MyClass",
            "functions(&self) -> MyClassFunctions",
        ),
        (
            r#"self.target("classes/class-name/functions".to_owned(), false)"#,
            r#"MyClassFunctions(self.target("classes/class-name/functions".to_owned(), false))"#,
        ),
    ],
    escape: str::to_owned,
};

/// The standard library and `serde` implement traits for tuples up to this length. Longer ones are
/// `serde_json::Value`.
const TUPLE_LENGTH_MAX: usize = 12;

/// Names of types that the module uses.
const GLOBAL_NAMES: &[&str] = &[
    "BTreeMap",
    "Box",
    "Bytes",
    "Clone",
    "D",
    "Decimal",
    "Default",
    "E",
    "N",
    "S",
    "STANDARD",
    "T",
    "TEMPORARY",
    "UNCERTAIN",
    "CallError",
    "Deserialize",
    "DeserializeOwned",
    "Deserializer",
    "Duration",
    "Err",
    "Instant",
    "InvocationDocument",
    "MapEntries",
    "None",
    "Ok",
    "Option",
    "ProblemDocument",
    "RandomState",
    "RawValue",
    "Relaxed",
    "Result",
    "Self",
    "Serialize",
    "Serializer",
    "Some",
    "String",
    "Throttle",
    "UnionReader",
    "Vec",
    "WorkflowCall",
];

const METHOD_NAMES: &[&str] = &[
    "call_method",
    "clone",
    "send_once",
    "send_retrying",
    "start_workflow",
    "with_idempotency_key",
];

const KEYWORDS: &[&str] = &[
    "abstract", "as", "async", "await", "become", "box", "break", "const", "continue", "crate",
    "do", "dyn", "else", "enum", "extern", "false", "final", "fn", "for", "gen", "if", "impl",
    "in", "let", "loop", "macro", "match", "mod", "move", "mut", "override", "priv", "pub", "ref",
    "return", "self", "static", "struct", "super", "trait", "true", "try", "type", "typeof",
    "unsafe", "unsized", "use", "virtual", "where", "while", "yield",
];

/// Generates the client.
pub(crate) fn rust_client(interface: &ClassInterface) -> String {
    let mut globals = Scope::new(GLOBAL_NAMES);
    let class = take_class_name(interface, &mut globals);
    let types = NamedTypes::new(interface, &mut globals, None);
    let mut writer = Writer {
        globals,
        definitions: &types.definitions,
        undefined: &types.definitions,
        literals: BTreeMap::new(),
    };
    let mut definitions = Vec::new();
    while let [definition, later @ ..] = writer.undefined {
        definitions.push(writer.definition(definition));
        writer.undefined = later;
    }

    let mut scope = Scope::new(&[KEYWORDS, METHOD_NAMES].concat());
    let (mut methods, mut functions) = (String::new(), String::new());
    for (method, signature) in interface.methods.iter().zip(&types.signatures) {
        let name = scope.take(snake_case(&method.schema.name));
        if method.is_method() {
            methods += &writer.method(method, signature, &name, "self");
        }
        if method.is_function() {
            functions += &writer.method(method, signature, &name, "self.0");
        }
    }
    if interface.has_separate_functions() {
        definitions.push(functions_type(&class, &functions));
    }

    for (text, name) in &writer.literals {
        definitions.push(format!("literal!({name} = {text:?});\n\n"));
    }
    TEMPLATE.fill(interface, &class, &definitions.concat(), &methods)
}

/// The type with the `functions`, which sends its calls through a value of the type `class`.
fn functions_type(class: &str, functions: &str) -> String {
    format!(
        "/// The exported functions.
#[derive(Debug, Clone)]
pub struct {class}Functions({class});

impl {class}Functions {{
{functions}    /// See [`{class}::with_idempotency_key`].
    pub fn with_idempotency_key(self, key: &str) -> Self {{
        Self(self.0.with_idempotency_key(key))
    }}
}}

"
    )
}

/// Writes types and methods.
struct Writer<'a> {
    globals: Scope,
    definitions: &'a [Definition],
    /// The type that is being written, and those after it. Each cycle of types has a reference to
    /// one of these, so a `Box` there gives all types a finite size.
    undefined: &'a [Definition],
    /// The names of the types that have one string as their value, by that string.
    literals: BTreeMap<String, String>,
}

impl Writer<'_> {
    fn definition(&mut self, Definition { name, doc, shape }: &Definition) -> String {
        let derive = "#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]";
        let declaration = match shape {
            Shape::Record { members, others } => {
                let fields = self.fields(members, others.is_some());
                format!("{derive}\npub struct {name} {{\n{fields}}}")
            }
            Shape::Variant(cases) => {
                format!("{derive}\npub enum {name} {{\n{}}}", self.cases(cases))
            }
            Shape::Union(types) => self.union(name, types),
            // An alias cannot be recursive.
            Shape::Alias(ty) if ty.mentions(self.undefined) => {
                format!("{derive}\npub struct {name}(pub {});", self.type_text(ty))
            }
            Shape::Alias(ty) => format!("pub type {name} = {};", self.type_text(ty)),
        };
        format!("{}{declaration}\n\n", doc_comment("", doc))
    }

    fn fields(&mut self, members: &[Member], has_others: bool) -> String {
        let mut scope = Scope::new(KEYWORDS);
        let mut lines = Vec::new();
        for member in members {
            let field = scope.take(snake_case(&member.name));
            let mut ty = self.type_text(&member.ty);
            lines.push(doc_comment("    ", &member.doc));
            if field != member.name {
                lines.push(rename(&member.name));
            }
            match (member.presence, &member.ty) {
                (Presence::Optional, _) => {
                    ty = format!("Option<{ty}>");
                    lines.push(attribute(r#"default, deserialize_with = "present""#));
                    lines.push(attribute(r#"skip_serializing_if = "Option::is_none""#));
                }
                // Otherwise an object without the member would fit this case of a union.
                (Presence::Required, Type::Nullable(_)) => {
                    lines.push(attribute(r#"deserialize_with = "Option::deserialize""#));
                }
                _ => {}
            }
            lines.push(format!("    pub {field}: {ty},\n"));
        }
        if has_others {
            let field = scope.take("others".to_owned());
            lines.push(attribute("flatten"));
            lines.push(format!(
                "    pub {field}: BTreeMap<String, serde_json::Value>,\n"
            ));
        }
        lines.concat()
    }

    fn cases(&mut self, cases: &[(String, Option<Type>)]) -> String {
        let mut scope = Scope::new(&["Self"]);
        let mut lines = Vec::new();
        for (name, payload) in cases {
            let case = scope.take_numbered(&pascal_case(name));
            lines.push(rename(name));
            lines.push(match payload {
                Some(ty) => format!("    {case}({}),\n", self.type_text(ty)),
                None => format!("    {case},\n"),
            });
        }
        lines.concat()
    }

    /// An enum whose JSON does not name the case.
    fn union(&mut self, name: &str, types: &[Type]) -> String {
        let mut scope = Scope::new(&["Self"]);
        let mut cases = Vec::new();
        let mut writers = Vec::new();
        let mut readers = Vec::new();
        for ty in types {
            let case = scope.take_numbered(&case_name(ty));
            if let Type::Literal(value) = ty {
                cases.push(format!("    {case},"));
                writers.push(format!("Self::{case} => {}", literal_text(value)));
                readers.push(format!("literal(Self::{case})"));
            } else {
                cases.push(format!("    {case}({}),", self.type_text(ty)));
                writers.push(format!("Self::{case}(value) => value"));
                readers.push(match self.literal_members(ty) {
                    Some(literals) => format!("record(Self::{case}, &{literals:?})"),
                    None => format!("case(Self::{case})"),
                });
            }
        }

        let cases = cases.join("\n");
        let writers = writers.join(".serialize(serializer),\n            ");
        let readers = readers.join("\n            .");
        format!(
            "\
#[derive(Debug, Clone, PartialEq)]
pub enum {name} {{
{cases}
}}

impl Serialize for {name} {{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {{
        match self {{
            {writers}.serialize(serializer),
        }}
    }}
}}

impl<'de> Deserialize<'de> for {name} {{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {{
        UnionReader::new(deserializer)?
            .{readers}
            .finish()
    }}
}}"
        )
    }

    /// The name and the JSON of each member that all values have. `None` if `ty` is no record.
    fn literal_members(&self, ty: &Type) -> Option<Vec<(&str, String)>> {
        let Type::Named(name) = ty else { return None };
        let definition = self.definitions.iter().find(|it| it.name == *name)?;
        let Shape::Record { members, .. } = &definition.shape else {
            return None;
        };
        let literals = members.iter().filter_map(|it| match (&it.ty, it.presence) {
            (Type::Literal(value), Presence::Required) => {
                Some((it.name.as_str(), value.to_string()))
            }
            _ => None,
        });
        Some(literals.collect())
    }

    fn type_text(&mut self, ty: &Type) -> String {
        let plain = match ty {
            Type::Boolean | Type::Literal(Value::Bool(_)) => "bool",
            Type::Integer {
                is_signed: true,
                bits,
            } => return format!("i{bits}"),
            Type::Integer { bits, .. } => return format!("u{bits}"),
            Type::Number => "f64",
            Type::Decimal => "Decimal",
            Type::String | Type::DateTime { .. } | Type::Date | Type::Time | Type::Uuid => "String",
            Type::Bytes => "Bytes",
            Type::Named(name) if ty.mentions(self.undefined) => return format!("Box<{name}>"),
            Type::Named(name) => name,
            Type::Literal(Value::Null) => "()",
            Type::Literal(Value::String(text)) => {
                let new_name = || {
                    self.globals
                        .take_numbered(&format!("{}Tag", pascal_case(text)))
                };
                self.literals
                    .entry(text.clone())
                    .or_insert_with(new_name)
                    .as_str()
            }
            Type::Literal(_) => "i64",
            Type::Nullable(ty) => return format!("Option<{}>", self.type_text(ty)),
            Type::List(item) | Type::Set(item) => return format!("Vec<{}>", self.item_text(item)),
            Type::Dictionary(value) => {
                return format!("BTreeMap<String, {}>", self.item_text(value));
            }
            Type::Map(key, value) => {
                let [key, value] = [key, value].map(|ty| self.item_text(ty));
                return format!("MapEntries<{key}, {value}>");
            }
            Type::Tuple(items) if items.is_empty() => "[(); 0]",
            Type::Tuple(items) if items.len() <= TUPLE_LENGTH_MAX => {
                let comma = if items.len() == 1 { "," } else { "" };
                let items = joined(items.iter().map(|ty| self.type_text(ty)), ", ");
                return format!("({items}{comma})");
            }
            Type::Any | Type::Tuple(_) => "serde_json::Value",
        };
        plain.to_owned()
    }

    /// The items of a collection are on the heap, so they need no `Box`.
    fn item_text(&mut self, ty: &Type) -> String {
        match ty {
            Type::Named(name) => name.clone(),
            _ => self.type_text(ty),
        }
    }

    /// `sender` is the expression for the value that sends the call.
    fn method(
        &mut self,
        method: &Method,
        signature: &Signature,
        name: &str,
        sender: &str,
    ) -> String {
        let mut doc = vec![method.summary()];
        let mut scope = Scope::new(&[KEYWORDS, &["to_json"]].concat());
        let mut params = vec!["&self".to_owned()];
        let mut arguments = Vec::new();
        for param in &signature.params {
            let name = scope.take(snake_case(&param.name));
            let ty = match &param.ty {
                Type::String => "&str".to_owned(),
                ty => self.type_text(ty),
            };
            if param.presence == Presence::Optional {
                params.push(format!("{name}: Option<{ty}>"));
                arguments.push(format!("({:?}, {name}.map(to_json))", param.name));
            } else {
                params.push(format!("{name}: {ty}"));
                arguments.push(format!("({:?}, Some(to_json({name})))", param.name));
            }
            if !param.doc.is_empty() {
                doc.push(format!(" `{name}`:{}", param.doc));
            }
        }
        if let Some(ty) = &signature.error {
            doc.push(format!(
                " Its own error has the type `{}`.",
                self.type_text(ty)
            ));
        }

        let arguments = format!("{:?}, [{}]", method.name, arguments.join(", "));
        let mut value = self.type_text(signature.result.as_ref().unwrap_or(&Type::NULL));
        let mut call = format!("call_method({arguments}, {}).await", method.readonly);
        if method.workflow {
            value = format!("WorkflowCall<{value}>");
            call = format!("start_workflow({arguments}).await");
        } else if method.schema.untyped {
            doc.push(" `arguments` has them by name, or as a tuple.".to_owned());
            params.push("arguments: impl Serialize".to_owned());
            call = format!(
                "send_retrying({:?}, Some(&to_json(arguments)), false).await",
                method.name
            );
        } else if signature.result.is_none() {
            // A later version of the class may return something.
            call += ".map(|serde::de::IgnoredAny| ())";
        }
        format!(
            "{}    pub async fn {name}({}) -> Result<{value}, CallError> {{\n        \
             {sender}.{call}\n    }}\n\n",
            doc_comment("    ", &doc.join("\n\n")),
            params.join(", "),
        )
    }
}

/// The name of the case of a union that has the type `ty`.
fn case_name(ty: &Type) -> String {
    let name = match ty {
        Type::Literal(value) => return pascal_case(&value.to_string()),
        Type::Nullable(ty) => return case_name(ty),
        Type::Named(name) => name.as_str(),
        Type::Any => "Json",
        Type::Boolean => "Boolean",
        Type::Integer { .. } => "Integer",
        Type::Number | Type::Decimal => "Number",
        Type::String | Type::DateTime { .. } | Type::Date | Type::Time | Type::Uuid => "String",
        Type::Bytes => "Bytes",
        Type::List(_) | Type::Set(_) => "List",
        Type::Tuple(_) => "Tuple",
        Type::Dictionary(_) | Type::Map(..) => "Map",
    };
    name.to_owned()
}

/// An expression that is serialized as `value`.
fn literal_text(value: &Value) -> String {
    match value {
        Value::Null => "()".to_owned(),
        Value::String(text) => format!("{text:?}"),
        Value::Number(number) => format!("({number}_i64)"),
        _ => value.to_string(),
    }
}

fn doc_comment(indent: &str, doc: &str) -> String {
    joined(doc.lines().map(|line| format!("{indent}///{line}\n")), "")
}

fn attribute(arguments: &str) -> String {
    format!("    #[serde({arguments})]\n")
}

fn rename(name: &str) -> String {
    attribute(&format!("rename = {name:?}"))
}
