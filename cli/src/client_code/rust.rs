//! Clients in Rust. `serde` converts the values to and from their JSON forms.

use oprc_types::wit_types::WitType;

use super::interface::{ClassInterface, Method};
use super::named_types::NamedTypes;
use super::names::{Scope, pascal_case, snake_case};
use super::template::{Template, take_class_name};

const TEMPLATE: Template = Template {
    text: include_str!("runtime/client.rs"),
    types: "// types\n\n",
    methods: "    // methods\n\n",
    escape: str::to_owned,
};

/// The standard library and `serde` implement traits for tuples up to this length. Longer ones are
/// `serde_json::Value`.
const TUPLE_LENGTH_MAX: usize = 12;

/// Names of types that the module uses.
const GLOBAL_NAMES: &[&str] = &[
    "Bytes",
    "D",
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
    "Nested",
    "None",
    "Ok",
    "Option",
    "ProblemDocument",
    "RandomState",
    "Result",
    "Self",
    "Serialize",
    "Serializer",
    "Some",
    "String",
    "Vec",
    "WitResult",
    "WorkflowCall",
];

const METHOD_NAMES: &[&str] = &[
    "call_method",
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
    let types = NamedTypes::new(interface, &mut globals);
    let definitions: String = types
        .all()
        .map(|(ty, name)| definition(ty, name, &types) + "\n")
        .collect();
    let mut scope = Scope::new(&[KEYWORDS, METHOD_NAMES].concat());
    let methods = interface.methods.iter().map(|method| {
        let name = scope.take(snake_case(&method.name));
        method_text(method, &name, &types) + "\n"
    });
    TEMPLATE.fill(
        interface,
        &class,
        &definitions,
        &methods.collect::<String>(),
    )
}

fn definition(ty: &WitType, name: &str, types: &NamedTypes) -> String {
    let mut cases = Scope::new(&["Self"]);
    let mut case = |name: &str, payload: Option<&WitType>| {
        let payload = payload
            .map(|ty| format!("({})", type_text(ty, types)))
            .unwrap_or_default();
        format!(
            "    #[serde(rename = \"{name}\")]\n    {}{payload},\n",
            cases.take(pascal_case(name))
        )
    };
    let (kind, members): (&str, String) = match ty {
        WitType::Record(fields) => {
            let mut scope = Scope::new(KEYWORDS);
            let field = |(name, ty): &(String, WitType)| {
                let field = scope.take(snake_case(name));
                let rename = if field == *name {
                    String::new()
                } else {
                    format!("    #[serde(rename = \"{name}\")]\n")
                };
                format!("{rename}    pub {field}: {},\n", type_text(ty, types))
            };
            ("struct", fields.iter().map(field).collect())
        }
        WitType::Variant(cases) => (
            "enum",
            cases
                .iter()
                .map(|(name, ty)| case(name, ty.as_ref()))
                .collect(),
        ),
        WitType::Enum(names) | WitType::Flags(names) => {
            ("enum", names.iter().map(|name| case(name, None)).collect())
        }
        _ => return String::new(),
    };
    format!(
        "#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]\npub {kind} {name} {{\n{members}}}\n"
    )
}

fn optional_type_text(ty: Option<&WitType>, types: &NamedTypes) -> String {
    ty.map_or_else(|| "()".to_owned(), |ty| type_text(ty, types))
}

fn type_text(ty: &WitType, types: &NamedTypes) -> String {
    let plain = match ty {
        WitType::Bool => "bool",
        WitType::S8 => "i8",
        WitType::U8 => "u8",
        WitType::S16 => "i16",
        WitType::U16 => "u16",
        WitType::S32 => "i32",
        WitType::U32 => "u32",
        WitType::S64 => "i64",
        WitType::U64 => "u64",
        WitType::F32 => "f32",
        WitType::F64 => "f64",
        WitType::Char => "char",
        WitType::String => "String",
        WitType::Bytes => "Bytes",
        WitType::Json => "serde_json::Value",
        WitType::Record(_) | WitType::Variant(_) | WitType::Enum(_) => types.name_of(ty),
        WitType::Flags(_) => return format!("Vec<{}>", types.name_of(ty)),
        WitType::List(item) => return format!("Vec<{}>", type_text(item, types)),
        WitType::Tuple(items) if items.len() > TUPLE_LENGTH_MAX => "serde_json::Value",
        WitType::Tuple(items) => {
            let comma = if items.len() == 1 { "," } else { "" };
            let items: Vec<String> = items.iter().map(|ty| type_text(ty, types)).collect();
            return format!("({}{comma})", items.join(", "));
        }
        WitType::Option(some) if some.is_option() => {
            return format!("Option<Nested<{}>>", type_text(some, types));
        }
        WitType::Option(some) => return format!("Option<{}>", type_text(some, types)),
        WitType::Result(ok, err) => {
            let [ok, err] = [ok, err].map(|ty| optional_type_text(ty.as_deref(), types));
            return format!("WitResult<{ok}, {err}>");
        }
    };
    plain.to_owned()
}

fn method_text(method: &Method, name: &str, types: &NamedTypes) -> String {
    let mut scope = Scope::new(KEYWORDS);
    let mut params = vec!["&self".to_owned()];
    let mut arguments = Vec::new();
    for param in &method.params {
        let name = scope.take(snake_case(&param.name));
        let ty = if param.ty == WitType::String {
            "&str".to_owned()
        } else {
            type_text(&param.ty, types)
        };
        params.push(format!("{name}: {ty}"));
        arguments.push(format!("(\"{}\", serde_json::json!({name}))", param.name));
    }
    let wit_name = &method.name;
    let arguments = arguments.join(", ");
    let mut value = optional_type_text(method.value(), types);
    let call = if method.workflow {
        value = format!("WorkflowCall<{value}>");
        format!("start_workflow(\"{wit_name}\", [{arguments}])")
    } else {
        let readonly = method.readonly;
        format!("call_method(\"{wit_name}\", [{arguments}], {readonly})")
    };
    let error = method
        .error()
        .map(|ty| format!(" Its own error has the type `{}`.", type_text(ty, types)));
    format!(
        "    /// Calls `{wit_name}`.{doc}{}\n    pub async fn {name}({}) -> Result<{value}, CallError> {{\n        \
         self.{call}.await\n    }}\n",
        error.unwrap_or_default(),
        params.join(", "),
        doc = (TEMPLATE.escape)(&method.doc),
    )
}
