//! Clients in TypeScript. Values are the JSON forms, but a `list<u8>` is a `Uint8Array`, and a
//! 64-bit integer a `bigint`.

use oprc_types::wit_types::WitType;

use super::interface::{ClassInterface, Method};
use super::json_rule::json_rule;
use super::named_types::NamedTypes;
use super::names::{Scope, camel_case};
use super::template::{Template, take_class_name};

const TEMPLATE: Template = Template {
    text: include_str!("runtime/client.ts"),
    types: "// types\n\n",
    methods: "  // methods\n\n",
    escape: |doc| doc.replace("*/", "*\\/"),
};

/// Names of types that the module uses.
const GLOBAL_NAMES: &[&str] = &[
    "AbortSignal",
    "Array",
    "BigInt",
    "Date",
    "JSON",
    "Math",
    "Number",
    "Object",
    "String",
    "TEMPORARY",
    "TypeError",
    "UNCERTAIN",
    "Attempt",
    "CallError",
    "CallOptions",
    "CallRules",
    "CallTarget",
    "ClientOptions",
    "Error",
    "JsonRule",
    "Promise",
    "RegExp",
    "RequestInit",
    "Response",
    "Uint8Array",
    "WorkflowCall",
];

/// An object with a method `then` would be a promise.
const METHOD_NAMES: &[&str] = &["constructor", "then"];

const KEYWORDS: &[&str] = &[
    "arguments",
    "await",
    "break",
    "case",
    "catch",
    "class",
    "const",
    "continue",
    "debugger",
    "default",
    "delete",
    "do",
    "else",
    "enum",
    "eval",
    "export",
    "extends",
    "false",
    "finally",
    "for",
    "function",
    "if",
    "implements",
    "import",
    "in",
    "instanceof",
    "interface",
    "let",
    "new",
    "null",
    "package",
    "private",
    "protected",
    "public",
    "return",
    "static",
    "super",
    "switch",
    "this",
    "throw",
    "true",
    "try",
    "typeof",
    "undefined",
    "var",
    "void",
    "while",
    "with",
    "yield",
];

/// Generates the client.
pub(crate) fn typescript_client(interface: &ClassInterface) -> String {
    let mut globals = Scope::new(GLOBAL_NAMES);
    let class = take_class_name(interface, &mut globals);
    let types = NamedTypes::new(interface, &mut globals);
    let definitions: String = types
        .all()
        .map(|(ty, name)| definition(ty, name, &types) + "\n\n")
        .collect();
    let mut scope = Scope::new(METHOD_NAMES);
    let methods = interface.methods.iter().map(|method| {
        let name = scope.take(camel_case(&method.name));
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
    let alternatives: Vec<String> = match ty {
        WitType::Record(fields) => {
            let field = |(name, ty): &(String, WitType)| {
                format!("  {}: {};\n", key(name), type_text(ty, types))
            };
            let fields: Vec<String> = fields.iter().map(field).collect();
            return format!("export interface {name} {{\n{}}}", fields.concat());
        }
        WitType::Variant(cases) => {
            let case = |(name, payload): &(String, Option<WitType>)| match payload {
                Some(ty) => member(name, Some(ty), types),
                None => format!("\"{name}\""),
            };
            cases.iter().map(case).collect()
        }
        WitType::Enum(names) | WitType::Flags(names) => {
            names.iter().map(|name| format!("\"{name}\"")).collect()
        }
        _ => vec![type_text(ty, types)],
    };
    format!("export type {name} = {};", alternatives.join(" | "))
}

/// The name of a member. Only those with hyphens need quotes.
fn key(name: &str) -> String {
    if name.contains('-') {
        format!("\"{name}\"")
    } else {
        name.to_owned()
    }
}

/// The type of an object with one member.
fn member(name: &str, ty: Option<&WitType>, types: &NamedTypes) -> String {
    let ty = ty.map_or_else(|| "null".to_owned(), |ty| type_text(ty, types));
    format!("{{ {}: {ty} }}", key(name))
}

fn type_text(ty: &WitType, types: &NamedTypes) -> String {
    let plain = match ty {
        WitType::Bool => "boolean",
        WitType::S8
        | WitType::U8
        | WitType::S16
        | WitType::U16
        | WitType::S32
        | WitType::U32
        | WitType::F32
        | WitType::F64 => "number",
        WitType::S64 | WitType::U64 => "bigint",
        WitType::Char | WitType::String => "string",
        WitType::Bytes => "Uint8Array",
        WitType::Json => "unknown",
        WitType::Record(_) | WitType::Variant(_) | WitType::Enum(_) => types.name_of(ty),
        WitType::Flags(_) => return format!("Array<{}>", types.name_of(ty)),
        WitType::List(item) => return format!("Array<{}>", type_text(item, types)),
        WitType::Tuple(items) => {
            let items: Vec<String> = items.iter().map(|ty| type_text(ty, types)).collect();
            return format!("[{}]", items.join(", "));
        }
        WitType::Option(some) if some.is_option() => {
            return format!("{} | null", member("some", Some(some), types));
        }
        WitType::Option(some) => return format!("{} | null", type_text(some, types)),
        WitType::Result(ok, err) => {
            let [ok, err] =
                [("ok", ok), ("err", err)].map(|(name, ty)| member(name, ty.as_deref(), types));
            return format!("{ok} | {err}");
        }
    };
    plain.to_owned()
}

fn method_text(method: &Method, name: &str, types: &NamedTypes) -> String {
    let mut scope = Scope::new(KEYWORDS);
    let mut params = Vec::new();
    let mut arguments = Vec::new();
    for (position, param) in method.params.iter().enumerate() {
        let name = scope.take(camel_case(&param.name));
        let default = if position < method.required_params() {
            ""
        } else {
            " = null"
        };
        params.push(format!("{name}: {}{default}", type_text(&param.ty, types)));
        arguments.push(format!("{}: {name}", key(&param.name)));
    }
    let mut rules = Vec::new();
    if method.readonly {
        rules.push("readonly: true".to_owned());
    }
    rules.extend(method.workflow.then(|| "workflow: true".to_owned()));
    for (part, ty) in [("result", method.value()), ("error", method.error())] {
        rules.extend(
            ty.and_then(|ty| json_rule(ty, true))
                .map(|rule| format!("{part}: {rule}")),
        );
    }
    let rules = if rules.is_empty() {
        String::new()
    } else {
        format!(", {{ {} }}", rules.join(", "))
    };
    let arguments = if arguments.is_empty() {
        "{}".to_owned()
    } else {
        format!("{{ {} }}", arguments.join(", "))
    };
    let mut value = method
        .value()
        .map_or_else(|| "void".to_owned(), |ty| type_text(ty, types));
    if method.workflow {
        value = format!("WorkflowCall<{value}>");
    }
    let error = method
        .error()
        .map(|ty| format!(" Its own error has the type `{}`.", type_text(ty, types)));
    format!(
        "  /** Calls `{wit_name}`.{doc}{} */\n  {name}({}): Promise<{value}> {{\n    return this.#call(\"{wit_name}\", \
         {arguments}{rules});\n  }}\n",
        error.unwrap_or_default(),
        params.join(", "),
        wit_name = method.name,
        doc = (TEMPLATE.escape)(&method.doc),
    )
}
