//! Clients in Python. Values are the JSON forms as `json` returns them, but a `list<u8>` is
//! `bytes`.

use oprc_types::wit_types::WitType;

use super::interface::{ClassInterface, Method};
use super::json_rule::json_rule;
use super::named_types::NamedTypes;
use super::names::{Scope, snake_case};
use super::template::{Template, take_class_name};

const TEMPLATE: Template = Template {
    text: include_str!("runtime/client.py"),
    types: "# types\n\n\n",
    methods: "    # methods\n\n",
    escape: |doc| doc.replace('\\', "\\\\").replace('"', "\\\""),
};

/// Names that the module has already.
const GLOBAL_NAMES: &[&str] = &[
    "Any",
    "CallError",
    "ConnectionRefusedError",
    "Exception",
    "False",
    "Generic",
    "Literal",
    "None",
    "OSError",
    "True",
    "TypeError",
    "TypeVar",
    "TypedDict",
    "ValueError",
    "WorkflowCall",
];

const KEYWORDS: &[&str] = &[
    "and", "as", "assert", "async", "await", "break", "class", "continue", "def", "del", "elif",
    "else", "except", "finally", "for", "from", "global", "if", "import", "in", "is", "lambda",
    "nonlocal", "not", "or", "pass", "raise", "return", "self", "try", "while", "with", "yield",
];

/// A method with such a name would hide the type in the hints of the other methods.
const TYPES_IN_HINTS: &[&str] = &["bool", "bytes", "dict", "float", "int", "list", "str"];

/// Generates the client.
pub(crate) fn python_client(interface: &ClassInterface) -> String {
    let mut globals = Scope::new(GLOBAL_NAMES);
    let class = take_class_name(interface, &mut globals);
    let types = NamedTypes::new(interface, &mut globals);
    let definitions: String = types
        .all()
        .map(|(ty, name)| definition(ty, name, &types) + "\n\n\n")
        .collect();
    let mut scope = Scope::new(&[KEYWORDS, TYPES_IN_HINTS].concat());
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
    let alternatives: Vec<String> = match ty {
        WitType::Record(fields) => {
            let fields = fields
                .iter()
                .map(|(name, ty)| format!("    \"{name}\": {},\n", hint(ty, types)));
            let fields: Vec<String> = fields.collect();
            return format!("{name} = TypedDict(\"{name}\", {{\n{}}})", fields.concat());
        }
        WitType::Variant(cases) => {
            let case = |(name, payload): &(String, Option<WitType>)| match payload {
                Some(ty) => member(name, Some(ty), types),
                None => format!("Literal[\"{name}\"]"),
            };
            cases.iter().map(case).collect()
        }
        WitType::Enum(names) | WitType::Flags(names) => {
            let names: Vec<String> = names.iter().map(|name| format!("\"{name}\"")).collect();
            vec![format!("Literal[{}]", names.join(", "))]
        }
        _ => vec![hint(ty, types)],
    };
    format!("{name} = {}", alternatives.join(" | "))
}

/// The type of an object with one member.
fn member(name: &str, ty: Option<&WitType>, types: &NamedTypes) -> String {
    format!("dict[Literal[\"{name}\"], {}]", optional_hint(ty, types))
}

fn optional_hint(ty: Option<&WitType>, types: &NamedTypes) -> String {
    ty.map_or_else(|| "None".to_owned(), |ty| hint(ty, types))
}

fn hint(ty: &WitType, types: &NamedTypes) -> String {
    let plain = match ty {
        WitType::Bool => "bool",
        WitType::S8
        | WitType::U8
        | WitType::S16
        | WitType::U16
        | WitType::S32
        | WitType::U32
        | WitType::S64
        | WitType::U64 => "int",
        WitType::F32 | WitType::F64 => "float",
        WitType::Char | WitType::String => "str",
        WitType::Bytes => "bytes",
        WitType::Json => "Any",
        WitType::Record(_) | WitType::Variant(_) | WitType::Enum(_) => types.name_of(ty),
        WitType::Flags(_) => return format!("list[{}]", types.name_of(ty)),
        WitType::List(item) => return format!("list[{}]", hint(item, types)),
        WitType::Tuple(items) => {
            let mut hints: Vec<String> = Vec::new();
            for item in items.iter().map(|ty| hint(ty, types)) {
                if !hints.contains(&item) {
                    hints.push(item);
                }
            }
            return format!("list[{}]", hints.join(" | "));
        }
        WitType::Option(some) if some.is_option() => {
            return format!("{} | None", member("some", Some(some), types));
        }
        WitType::Option(some) => return format!("{} | None", hint(some, types)),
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
    let mut params = vec!["self".to_owned()];
    let mut members = Vec::new();
    for (position, param) in method.params.iter().enumerate() {
        let name = scope.take(snake_case(&param.name));
        let default = if position < method.required_params() {
            ""
        } else {
            " = None"
        };
        params.push(format!("{name}: {}{default}", hint(&param.ty, types)));
        members.push(format!("\"{}\": {name}", param.name));
    }
    let mut arguments = vec![
        format!("\"{}\"", method.name),
        format!("{{{}}}", members.join(", ")),
    ];
    if method.readonly {
        arguments.push("readonly=True".to_owned());
    }
    for (part, ty) in [("result", method.value()), ("error", method.error())] {
        arguments.extend(
            ty.and_then(|ty| json_rule(ty, false))
                .map(|rule| format!("{part}={rule}")),
        );
    }
    let mut value = optional_hint(method.value(), types);
    if method.workflow {
        arguments.push("workflow=True".to_owned());
        value = format!("WorkflowCall[{value}]");
    }
    let keyword = if method.value().is_some() || method.workflow {
        "return "
    } else {
        ""
    };
    let error = method
        .error()
        .map(|ty| format!(" Its own error has the type `{}`.", hint(ty, types)));
    format!(
        "    def {name}({}) -> {value}:\n        \"\"\"Calls `{}`.{doc}{}\"\"\"\n        {keyword}self._call({})\n",
        params.join(", "),
        method.name,
        error.unwrap_or_default(),
        arguments.join(", "),
        doc = (TEMPLATE.escape)(&method.doc),
    )
}
