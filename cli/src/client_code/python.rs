//! Clients in Python. Values are what `json` returns, except for tuples, `bytes`, `Decimal`, `UUID`
//! and the types of `datetime`.

use serde_json::Value;

use super::interface::{ClassInterface, Method};
use super::json_rule;
use super::named_types::NamedTypes;
use super::names::{Scope, pascal_case, snake_case};
use super::template::{Template, client_name, take_class_name};
use super::text::{joined, quoted};
use super::types::{Definition, Member, Presence, Shape, Signature, Type};

const TEMPLATE: Template = Template {
    text: include_str!("runtime/client.py"),
    types: "# types\n\n\n",
    methods: "    # methods\n\n",
    separate_functions: &[
        (
            "MyClass:\n        \"\"\"The functions",
            "MyClassFunctions:\n        \"\"\"The functions",
        ),
        (
            "MyClass(self, \"functions\"",
            "MyClassFunctions(self, \"functions\"",
        ),
    ],
    escape: |doc| doc.replace('\\', "\\\\").replace('"', "\\\""),
};

/// Names that the module has already.
const GLOBAL_NAMES: &[&str] = &[
    "ABSENT",
    "Absent",
    "Any",
    "CallError",
    "Callable",
    "ConnectionRefusedError",
    "Exception",
    "False",
    "Generic",
    "Iterator",
    "Literal",
    "None",
    "NotRequired",
    "OSError",
    "True",
    "TypeAlias",
    "TypeVar",
    "TypedDict",
    "Union",
    "ValueError",
    "WorkflowCall",
];

const KEYWORDS: &[&str] = &[
    "and", "as", "assert", "async", "await", "break", "class", "continue", "def", "del", "elif",
    "else", "except", "finally", "for", "from", "global", "if", "import", "in", "is", "lambda",
    "nonlocal", "not", "or", "pass", "raise", "return", "self", "try", "while", "with", "yield",
];

/// A method or parameter with such a name would hide the type in hints.
const TYPES_IN_HINTS: &[&str] = &[
    "bool", "bytes", "datetime", "decimal", "dict", "float", "int", "list", "str", "tuple", "uuid",
];

/// Generates the client.
pub(crate) fn python_client(interface: &ClassInterface) -> String {
    let mut globals = Scope::new(GLOBAL_NAMES);
    let class = take_class_name(interface, &mut globals);
    let types = NamedTypes::new(interface, &mut globals, None);
    let mut definitions = Vec::new();
    for (position, it) in types.definitions.iter().enumerate() {
        definitions.push(definition(it, &types.definitions[position..]));
    }

    let mut scope = Scope::new(&[KEYWORDS, TYPES_IN_HINTS].concat());
    let (mut methods, mut functions) = (String::new(), String::new());
    for (method, signature) in interface.methods.iter().zip(&types.signatures) {
        let name = scope.take(snake_case(&method.schema.name));
        let failure = globals.take_numbered(&format!("{}Failure", pascal_case(&name)));
        if let Some(error) = &signature.error {
            let doc = docstring("    ", &[format!("`{name}` has returned its own error.")]);
            let error = hint(error);
            definitions.push(format!(
                "class {failure}(CallError):\n{doc}\n    error: {error}\n\n\n"
            ));
        }
        let text = method_text(method, signature, &name, &failure);
        methods.extend(method.is_method().then_some(text.as_str()));
        functions.extend(method.is_function().then_some(text.as_str()));
    }
    if interface.has_separate_functions() {
        definitions.push(functions_class(interface, &class, &functions));
    }
    TEMPLATE.fill(interface, &class, &definitions.concat(), &methods)
}

/// The class with the `functions`, which sends its calls through an instance of `class`.
fn functions_class(interface: &ClassInterface, class: &str, functions: &str) -> String {
    let client = client_name(interface);
    format!(
        r#"class {class}Functions:
    """The exported functions. Each raises `CallError` if it fails."""

    def __init__(
        self, client: {client}, target: str, timeout: float, idempotency_key: str | None
    ) -> None:
        self._call = {class}(client, target, timeout, idempotency_key)._call

{functions}
"#
    )
}

/// `undefined` are the types that do not exist yet when Python evaluates this one.
fn definition(Definition { name, doc, shape }: &Definition, undefined: &[Definition]) -> String {
    let is_early = |ty: &Type| ty.mentions(undefined);
    let alias =
        |hint: String, is_early: bool| format!("{name}: TypeAlias = {}", deferred(hint, is_early));
    let declaration = match shape {
        // A `TypedDict` cannot have other members.
        Shape::Record {
            others: Some(_), ..
        } => alias("dict[str, Any]".to_owned(), false),
        // Unlike a class, this form allows any names.
        Shape::Record { members, .. } => {
            let lines: String = members
                .iter()
                .map(|it| member_text(it, undefined))
                .collect();
            format!("{name} = TypedDict(\"{name}\", {{\n{lines}}})")
        }
        Shape::Variant(cases) => {
            let hints = cases.iter().map(|(name, payload)| match payload {
                Some(ty) => format!("dict[Literal[{}], {}]", quoted(name), hint(ty)),
                None => format!("Literal[{}]", quoted(name)),
            });
            let mut payloads = cases.iter().filter_map(|(_, payload)| payload.as_ref());
            alias(joined(hints, " | "), payloads.any(is_early))
        }
        Shape::Union(types) => alias(
            joined(types.iter().map(hint), " | "),
            types.iter().any(is_early),
        ),
        Shape::Alias(ty) => alias(hint(ty), is_early(ty)),
    };
    let doc = doc_comment("", doc);
    let rule = json_rule::of_shape(shape);
    format!("{doc}{declaration}\n_RULES[\"{name}\"] = {rule}\n\n\n")
}

fn member_text(member: &Member, undefined: &[Definition]) -> String {
    let mut hint = deferred(hint(&member.ty), member.ty.mentions(undefined));
    if member.presence != Presence::Required {
        hint = format!("NotRequired[{hint}]");
    }
    let doc = doc_comment("    ", &member.doc);
    format!("{doc}    {}: {hint},\n", quoted(&member.name))
}

/// Quotes a hint that comes before the definition of a type in it. Unlike a bare string, a `Union`
/// of one can be an operand of `|` in later hints.
fn deferred(hint: String, is_early: bool) -> String {
    if is_early {
        format!("Union[{}]", quoted(&hint))
    } else {
        hint
    }
}

fn doc_comment(indent: &str, doc: &str) -> String {
    if doc.is_empty() {
        String::new()
    } else {
        format!("{indent}#:{doc}\n")
    }
}

fn docstring(indent: &str, paragraphs: &[String]) -> String {
    let mut text = (TEMPLATE.escape)(paragraphs.join(&format!("\n\n{indent}")).trim_start());
    if paragraphs.len() > 1 {
        text.extend(["\n", indent]);
    }
    format!("{indent}\"\"\"{text}\"\"\"\n")
}

fn hint(ty: &Type) -> String {
    let plain = match ty {
        Type::Any => "Any",
        Type::Boolean => "bool",
        Type::Integer { .. } => "int",
        Type::Number => "float",
        Type::Decimal => "decimal.Decimal",
        Type::String => "str",
        Type::Bytes => "bytes",
        Type::DateTime { .. } => "datetime.datetime",
        Type::Date => "datetime.date",
        Type::Time => "datetime.time",
        Type::Uuid => "uuid.UUID",
        Type::Named(name) => name,
        Type::Literal(Value::Null) => "None",
        Type::Literal(value) => return format!("Literal[{}]", json_rule::literal(value)),
        Type::Nullable(ty) => return format!("{} | None", hint(ty)),
        Type::Tuple(items) if items.is_empty() => "tuple[()]",
        Type::Tuple(items) => return format!("tuple[{}]", joined(items.iter().map(hint), ", ")),
        Type::Dictionary(value) => return format!("dict[str, {}]", hint(value)),
        Type::Map(key, value) if **key == Type::String => {
            return format!("dict[str, {}]", hint(value));
        }
        // Other keys, and the items of a set, may not be hashable.
        Type::Map(key, value) => return format!("list[tuple[{}, {}]]", hint(key), hint(value)),
        Type::List(item) | Type::Set(item) => return format!("list[{}]", hint(item)),
    };
    plain.to_owned()
}

/// `failure` is the class of the method's own error, if it declares one.
fn method_text(method: &Method, signature: &Signature, name: &str, failure: &str) -> String {
    let mut doc = vec![method.summary()];
    let mut scope = Scope::new(&[KEYWORDS, TYPES_IN_HINTS, &["cast"]].concat());
    let mut params = vec!["self".to_owned()];
    let mut members = Vec::new();
    for (position, param) in signature.params.iter().enumerate() {
        let name = scope.take(snake_case(&param.name));
        let suffix = match (param.presence, position >= signature.required_params()) {
            (Presence::Optional, true) => " | Absent = ABSENT",
            (Presence::Optional, false) => " | Absent",
            (Presence::NullByDefault, true) => " = None",
            _ => "",
        };
        params.push(format!("{name}: {}{suffix}", hint(&param.ty)));
        members.push(format!("{}: {name}", quoted(&param.name)));
        if !param.doc.is_empty() {
            doc.push(format!("`{name}`:{}", param.doc));
        }
    }
    if method.schema.untyped {
        params.push("/, **arguments: Any".to_owned());
        members.push("**arguments".to_owned());
    }

    let mut arguments = vec![quoted(&method.name), format!("{{{}}}", members.join(", "))];
    let mut value = "None".to_owned();
    if method.readonly {
        arguments.push("readonly=True".to_owned());
    }
    if let Some(ty) = &signature.result {
        arguments.push(format!("result={}", json_rule::of_type(ty)));
        value = hint(ty);
    }
    if let Some(ty) = &signature.error {
        arguments.push(format!("error=({}, {failure})", json_rule::of_type(ty)));
        doc.push(format!("Raises `{failure}` for its own error."));
    }
    if method.workflow {
        arguments.push("workflow=True".to_owned());
        value = format!("WorkflowCall[{value}]");
    }

    let call = format!("self._call({})", arguments.join(", "));
    let statement = match value.as_str() {
        "None" => call,
        "Any" => format!("return {call}"),
        _ => format!("return cast({}, {call})", quoted(&value)),
    };
    let params = params.join(", ");
    let doc = docstring("        ", &doc);
    format!("    def {name}({params}) -> {value}:\n{doc}        {statement}\n\n")
}
