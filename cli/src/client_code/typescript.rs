//! Clients in TypeScript. Values are their JSON, except for `Uint8Array`, `bigint`, `Date`, `Set`
//! and `Map`.

use super::interface::{ClassInterface, Method};
use super::json_rule::Rules;
use super::named_types::NamedTypes;
use super::names::{Scope, camel_case, pascal_case};
use super::template::{Template, take_class_name};
use super::text::{joined, quoted};
use super::types::{Definition, Member, Presence, Shape, Signature, Type};

const RULES: Rules = Rules::TypeScript;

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
    "MISFIT",
    "Map",
    "Math",
    "MemberRule",
    "MemberTally",
    "Number",
    "Object",
    "RULES",
    "Set",
    "String",
    "Symbol",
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
    let mut definitions: Vec<String> = types.definitions.iter().map(definition).collect();

    let mut scope = Scope::new(METHOD_NAMES);
    let mut methods = String::new();
    for (method, signature) in interface.methods.iter().zip(&types.signatures) {
        let name = scope.take(camel_case(&method.schema.name));
        let failure = globals.take_numbered(&format!("{}Failure", pascal_case(&name)));
        if let Some(error) = &signature.error {
            definitions.push(format!(
                "/** `{name}` has returned its own error. */\n\
                 export class {failure} extends CallError {{\n  declare error: {};\n}}\n\n",
                type_text(error)
            ));
        }
        methods += &method_text(method, signature, &name, &failure);
    }
    TEMPLATE.fill(interface, &class, &definitions.concat(), &methods)
}

fn definition(Definition { name, doc, shape }: &Definition) -> String {
    let alias = |text: String| format!("type {name} = {text};");
    let declaration = match shape {
        Shape::Record { members, others } => {
            let mut lines: String = members.iter().map(member_text).collect();
            lines.extend(others.is_some().then_some("  [name: string]: unknown;\n"));
            format!("interface {name} {{\n{lines}}}")
        }
        Shape::Variant(cases) => {
            let cases = cases.iter().map(|(name, payload)| match payload {
                Some(ty) => format!("{{ {}: {} }}", key(name), type_text(ty)),
                None => quoted(name),
            });
            alias(joined(cases, " | "))
        }
        Shape::Union(types) => alias(joined(types.iter().map(type_text), " | ")),
        Shape::Alias(ty) => alias(type_text(ty)),
    };
    let doc = doc_comment("", doc);
    let rule = RULES.of_shape(shape);
    format!("{doc}export {declaration}\nRULES.set(\"{name}\", {rule});\n\n")
}

fn member_text(member: &Member) -> String {
    let doc = doc_comment("  ", &member.doc);
    let mark = if member.presence == Presence::Required {
        ""
    } else {
        "?"
    };
    format!(
        "{doc}  {}{mark}: {};\n",
        key(&member.name),
        type_text(&member.ty)
    )
}

/// Each line of `doc` begins with a space.
fn doc_comment(indent: &str, doc: &str) -> String {
    let doc = (TEMPLATE.escape)(doc);
    match doc.lines().count() {
        0 => doc,
        1 => format!("{indent}/**{doc} */\n"),
        _ => {
            let lines = joined(doc.lines().map(|line| format!("{indent} *{line}")), "\n");
            format!("{indent}/**\n{lines}\n{indent} */\n")
        }
    }
}

/// The name of a member in a type or an object literal.
fn key(name: &str) -> String {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_' || c == '$';
    if name == "__proto__" {
        // Only as a computed name does it not set the prototype.
        format!("[{}]", quoted(name))
    } else if name.starts_with(is_letter)
        && name.chars().all(|c| is_letter(c) || c.is_ascii_digit())
    {
        name.to_owned()
    } else {
        quoted(name)
    }
}

fn type_text(ty: &Type) -> String {
    let plain = match ty {
        Type::Any => "unknown",
        Type::Boolean => "boolean",
        Type::Integer { bits: 64.., .. } => "bigint",
        Type::Integer { .. } | Type::Number | Type::Decimal => "number",
        Type::String | Type::Date | Type::Time | Type::Uuid => "string",
        Type::Bytes => "Uint8Array",
        Type::DateTime { may_be_local: true } => "Date | string",
        Type::DateTime { .. } => "Date",
        Type::Named(name) => name,
        Type::Literal(value) => return RULES.literal(value),
        Type::Nullable(ty) => return format!("{} | null", type_text(ty)),
        Type::List(item) => return format!("Array<{}>", type_text(item)),
        Type::Set(item) => return format!("Set<{}>", type_text(item)),
        Type::Tuple(items) => return format!("[{}]", joined(items.iter().map(type_text), ", ")),
        Type::Dictionary(value) => return format!("{{ [name: string]: {} }}", type_text(value)),
        Type::Map(key, value) => return format!("Map<{}, {}>", type_text(key), type_text(value)),
    };
    plain.to_owned()
}

/// `failure` is the class of the method's own error, if it declares one.
fn method_text(method: &Method, signature: &Signature, name: &str, failure: &str) -> String {
    let mut doc = vec![method.summary()];
    let mut scope = Scope::new(KEYWORDS);
    let mut params = Vec::new();
    let mut members = Vec::new();
    for (position, param) in signature.params.iter().enumerate() {
        let name = scope.take(camel_case(&param.name));
        let ty = type_text(&param.ty);
        params.push(match param.presence {
            _ if position >= signature.required_params() => format!("{name}?: {ty}"),
            Presence::Optional => format!("{name}: {ty} | undefined"),
            Presence::Required | Presence::NullByDefault => format!("{name}: {ty}"),
        });
        members.push(format!("{}: {name}", key(&param.name)));
        if !param.doc.is_empty() {
            doc.push(format!(" @param {name}{}", param.doc));
        }
    }

    let mut rules = Vec::new();
    let mut value = "void".to_owned();
    if method.readonly {
        rules.push("readonly: true".to_owned());
    }
    if let Some(ty) = &signature.result {
        rules.push(format!("result: {}", RULES.of_type(ty)));
        value = type_text(ty);
    }
    if let Some(ty) = &signature.error {
        rules.push(format!("error: [{}, {failure}]", RULES.of_type(ty)));
        doc.push(format!(" @throws {{@link {failure}}} for its own error."));
    }
    if method.workflow {
        rules.push("workflow: true".to_owned());
        value = format!("WorkflowCall<{value}>");
    }

    format!(
        "{}  {name}({}): Promise<{value}> {{\n    return this.#call({}, {}, {});\n  }}\n\n",
        doc_comment("  ", &doc.join("\n")),
        params.join(", "),
        quoted(&method.name),
        object_literal(&members),
        object_literal(&rules),
    )
}

fn object_literal(members: &[String]) -> String {
    if members.is_empty() {
        "{}".to_owned()
    } else {
        format!("{{ {} }}", members.join(", "))
    }
}
