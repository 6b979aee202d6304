//! Random types, their source in TypeScript and Python, and values of them in the JSON of
//! `docs/reference/values.md`. Nothing here reads a schema that an SDK has derived.

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

/// Names in several styles. They must arrive as they are.
const MEMBERS: [&str; 4] = ["name", "createdBy", "zip_code", "URL"];
const TEXTS: [&str; 6] = ["", "a", "1", "null", "\"\\\0", "ä😀"];

/// The language in which types are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    TypeScript,
    Python,
}

impl Syntax {
    /// Returns the alternative for this language.
    pub(super) fn pick<T>(self, typescript: T, python: T) -> T {
        match self {
            Self::TypeScript => typescript,
            Self::Python => python,
        }
    }

    /// A time, as the language writes it.
    fn time(self) -> &'static str {
        self.pick("2028-02-29T18:00:00.000Z", "2028-02-29T18:00:00+00:00")
    }
}

#[derive(Debug, Clone)]
pub(super) enum Type {
    Boolean,
    Integer,
    Number,
    Text,
    Bytes,
    Time,
    Literals,
    Any,
    /// A union whose second branch has a tag.
    TextOrTime,
    /// A record that contains itself.
    Tree,
    SetOfTexts,
    Nullable(Box<Type>),
    List(Box<Type>),
    /// A list, or a boolean.
    ListOrBoolean(Box<Type>),
    Tuple(Vec<Type>),
    /// A map whose keys are texts.
    Dictionary(Box<Type>),
    /// A map whose keys are booleans, and which is therefore an array of pairs.
    Pairs(Box<Type>),
    Record(Record),
    /// A union of records.
    Cases(Vec<Record>),
}

/// Besides its members, a record has its name in the literal `kind`.
#[derive(Debug, Clone)]
pub(super) struct Record {
    name: String,
    members: Vec<Member>,
}

#[derive(Debug, Clone)]
struct Member {
    name: &'static str,
    is_required: bool,
    ty: Type,
}

impl Type {
    /// The types without random parts.
    pub(super) const LEAVES: [Self; 11] = [
        Self::Boolean,
        Self::Integer,
        Self::Number,
        Self::Text,
        Self::Bytes,
        Self::Time,
        Self::Literals,
        Self::Any,
        Self::TextOrTime,
        Self::Tree,
        Self::SetOfTexts,
    ];

    /// A type with up to `depth` levels above its leaves.
    pub(super) fn random(rng: &mut StdRng, depth: u32) -> Self {
        if depth == 0 {
            return Self::LEAVES.choose(rng).unwrap().clone();
        }
        match rng.random_range(0..9) {
            0 => Self::Nullable(Self::part(rng, depth).into()),
            1 => Self::List(Self::part(rng, depth).into()),
            2 => Self::ListOrBoolean(Self::part(rng, depth).into()),
            3 => Self::Tuple(vec![Self::part(rng, depth), Self::part(rng, depth)]),
            4 => Self::Dictionary(Self::part(rng, depth).into()),
            5 => Self::Pairs(Self::part(rng, depth).into()),
            6 => Self::Cases(vec![Record::random(rng, depth), Record::random(rng, depth)]),
            _ => Self::Record(Record::random(rng, depth)),
        }
    }

    fn part(rng: &mut StdRng, outer_depth: u32) -> Self {
        let depth = rng.random_range(0..outer_depth);
        Self::random(rng, depth)
    }

    /// Returns the annotation, and adds the lines that declare its records.
    fn annotation(&self, syntax: Syntax, lines: &mut Vec<String>) -> String {
        let (typescript, python) = match self {
            Self::Boolean => ("boolean", "bool"),
            Self::Integer => ("bigint", "int"),
            Self::Number => ("number", "float"),
            Self::Text => ("string", "str"),
            Self::Bytes => ("Uint8Array", "bytes"),
            Self::Time => ("Date", "datetime"),
            Self::Literals => ("'EUR' | 'on_hold' | 7", "Literal['EUR', 'on_hold', 7]"),
            Self::Any => ("unknown", "Any"),
            Self::TextOrTime => ("string | Date", "str | datetime"),
            Self::Tree => ("Tree", "Tree"),
            Self::SetOfTexts => ("Set<string>", "set[str]"),
            Self::Nullable(_) => ("* | null", "* | None"),
            Self::List(_) => ("Array<*>", "list[*]"),
            Self::ListOrBoolean(_) => ("Array<*> | boolean", "list[*] | bool"),
            Self::Tuple(_) => ("[*]", "tuple[*]"),
            Self::Dictionary(_) => ("Record<string, *>", "dict[str, *]"),
            Self::Pairs(_) => ("Map<boolean, *>", "dict[bool, *]"),
            Self::Record(record) => return record.declare(syntax, lines),
            Self::Cases(cases) => {
                let names = cases.iter().map(|case| case.declare(syntax, lines));
                return names.collect::<Vec<_>>().join(" | ");
            }
        };
        let parts = self
            .parts()
            .iter()
            .map(|part| part.annotation(syntax, lines));
        let parts = parts.collect::<Vec<_>>().join(", ");
        syntax.pick(typescript, python).replace('*', &parts)
    }

    /// The arguments of a generic type.
    fn parts(&self) -> &[Self] {
        match self {
            Self::Nullable(part)
            | Self::List(part)
            | Self::ListOrBoolean(part)
            | Self::Dictionary(part)
            | Self::Pairs(part) => std::slice::from_ref(&**part),
            Self::Tuple(parts) => parts,
            _ => &[],
        }
    }

    /// A value of this type.
    pub(super) fn value(&self, syntax: Syntax, rng: &mut StdRng) -> Value {
        let count = rng.random_range(0..3_usize);
        match self {
            Self::Boolean => json!(rng.random::<bool>()),
            Self::Integer => one_of(rng, &json!([0, -1, 7.0, i64::MIN, i64::MAX])),
            Self::Number => one_of(rng, &json!([0, -3, 0.1, 1e22, 2.5e-7])),
            Self::TextOrTime if count == 0 => {
                json!({ "$type": "date-time", "$value": syntax.time() })
            }
            Self::Text | Self::TextOrTime => json!(TEXTS.choose(rng)),
            Self::Bytes => one_of(rng, &json!(["", "AQ==", "/wA=", "+/+/"])),
            Self::Time => json!(syntax.time()),
            Self::Literals => one_of(rng, &json!(["EUR", "on_hold", 7])),
            Self::Any => any_value(syntax, rng),
            Self::Tree => (0..count).fold(
                json!({ "children": [] }),
                |child, _| json!({ "children": [child, child] }),
            ),
            Self::SetOfTexts => TEXTS.sample(rng, count).copied().collect(),
            Self::Nullable(_) if count == 0 => Value::Null,
            Self::Nullable(part) => part.value(syntax, rng),
            Self::ListOrBoolean(_) if count == 0 => json!(false),
            Self::List(item) | Self::ListOrBoolean(item) => {
                (0..count).map(|_| item.value(syntax, rng)).collect()
            }
            Self::Tuple(items) => items.iter().map(|item| item.value(syntax, rng)).collect(),
            Self::Dictionary(item) => {
                let keys = TEXTS.sample(rng, count);
                keys.map(|key| (*key, item.value(syntax, rng))).collect()
            }
            Self::Pairs(item) => (0..count)
                .map(|index| json!([index == 0, item.value(syntax, rng)]))
                .collect(),
            Self::Record(record) => record.value(syntax, rng),
            Self::Cases(cases) => cases.choose(rng).unwrap().value(syntax, rng),
        }
    }

    /// Returns one form for all JSON that stands for the same value of this type.
    pub(super) fn canonical(&self, value: &Value) -> Value {
        match (self, value) {
            (Self::Nullable(part), _) => part.canonical(value),
            // Rust writes `7.0` as `7`.
            (_, Value::Number(number)) if number.is_f64() => {
                serde_json::from_str(&number.as_f64().unwrap().to_string()).unwrap()
            }
            (Self::SetOfTexts, Value::Array(items)) => {
                items.iter().map(|item| (item.to_string(), true)).collect()
            }
            (Self::Pairs(part), Value::Array(pairs)) => pairs
                .iter()
                .map(|pair| (pair[0].to_string(), part.canonical(&pair[1])))
                .collect(),
            (Self::Record(record), Value::Object(_)) => record.canonical(value),
            (Self::Cases(cases), Value::Object(members)) => {
                // Python adds the name of the class as a tag.
                let value = members.get("$value").unwrap_or(value);
                let case = cases.iter().find(|case| value["kind"] == case.name);
                case.expect("the kind is declared").canonical(value)
            }
            (_, Value::Array(items)) => {
                let mut parts = self.parts().iter().cycle();
                let canonical = |item| parts.next().unwrap_or(self).canonical(item);
                items.iter().map(canonical).collect()
            }
            (_, Value::Object(members)) => {
                let part = self.parts().first().unwrap_or(self);
                let members = members.iter();
                members
                    .map(|(key, item)| (key, part.canonical(item)))
                    .collect()
            }
            _ => value.clone(),
        }
    }
}

impl Record {
    fn random(rng: &mut StdRng, depth: u32) -> Self {
        let count = rng.random_range(1..=3);
        let members = MEMBERS.sample(rng, count).map(|&name| Member {
            name,
            is_required: rng.random_bool(0.6),
            ty: Type::part(rng, depth),
        });
        let members = members.collect();
        let name = format!("Shape{}", rng.random::<u64>());
        Self { name, members }
    }

    /// Adds the lines of the declaration, and returns the name.
    fn declare(&self, syntax: Syntax, lines: &mut Vec<String>) -> String {
        let members = self.members.iter().map(|member| {
            let name = member.name;
            let ty = member.ty.annotation(syntax, lines);
            match syntax {
                _ if member.is_required => format!("{name}: {ty}"),
                Syntax::TypeScript => format!("{name}?: {ty}"),
                Syntax::Python => format!("{name}: NotRequired[{ty}]"),
            }
        });
        let members = members.collect::<Vec<_>>().join("; ");

        let name = &self.name;
        lines.push(match syntax {
            Syntax::TypeScript => format!("interface {name} {{ kind: '{name}'; {members} }}"),
            Syntax::Python if self.members.iter().all(|member| member.is_required) => {
                format!("@dataclass\nclass {name}: kind: Literal['{name}']; {members}")
            }
            Syntax::Python => {
                format!("class {name}(TypedDict): kind: Literal['{name}']; {members}")
            }
        });
        name.clone()
    }

    fn value(&self, syntax: Syntax, rng: &mut StdRng) -> Value {
        let mut value = json!({ "kind": self.name });
        for member in &self.members {
            if member.is_required || rng.random() {
                value[member.name] = member.ty.value(syntax, rng);
            }
        }
        value
    }

    fn canonical(&self, value: &Value) -> Value {
        let mut value = value.clone();
        for member in &self.members {
            if let Some(part) = value.get_mut(member.name) {
                *part = member.ty.canonical(part);
            }
        }
        value
    }
}

/// The source of the class `Sample`, whose method `echoN` takes and returns the type `types[N]`.
pub(super) fn class_source(syntax: Syntax, types: &[Type]) -> String {
    let prelude = syntax.pick(
        "interface Tree { children: Tree[] }",
        "from dataclasses import dataclass\n\
         from datetime import datetime\n\
         from typing import Any, Literal, NotRequired, TypedDict\n\
         @dataclass\n\
         class Tree: children: 'list[Tree]'",
    );
    let mut lines = vec![prelude.to_owned()];
    let methods = types.iter().enumerate().map(|(index, ty)| {
        let ty = ty.annotation(syntax, &mut lines);
        syntax.pick(
            format!("  echo{index}(value: {ty}): {ty} {{ return value; }}"),
            format!("    def echo{index}(self, value: {ty}) -> {ty}: return value"),
        )
    });
    let methods = methods.collect::<Vec<_>>().join("\n");

    lines.push(syntax.pick(
        format!("export class Sample {{\n{methods}\n}}\n"),
        format!("@dataclass\nclass Sample:\n{methods}\n"),
    ));
    lines.join("\n")
}

/// Replaces, adds, removes or renames one part of a value, at any depth. It may still fit its type.
pub(super) fn mutate(value: &mut Value, syntax: Syntax, rng: &mut StdRng) {
    match (value, rng.random_range(0..10)) {
        (Value::Array(items), 0) => items.push(any_value(syntax, rng)),
        (Value::Array(items), choice @ 1..9) if !items.is_empty() => {
            let index = rng.random_range(0..items.len());
            match choice {
                1 => drop(items.remove(index)),
                2 => items.push(items[index].clone()),
                _ => mutate(&mut items[index], syntax, rng),
            }
        }
        (Value::Object(members), 0) => {
            let name = ["role", "name", "__proto__", "constructor"]
                .choose(rng)
                .unwrap();
            members.insert((*name).to_owned(), any_value(syntax, rng));
        }
        (Value::Object(members), choice @ 1..9) if !members.is_empty() => {
            let index = rng.random_range(0..members.len());
            let mut name = members.keys().nth(index).unwrap().clone();
            let mut member = members.remove(&name).unwrap();
            match choice {
                1 => return,
                2 => name = name.to_uppercase(),
                3 => member = Value::Null,
                _ => mutate(&mut member, syntax, rng),
            }
            members.insert(name, member);
        }
        (value, _) => *value = any_value(syntax, rng),
    }
}

/// A value of any kind of JSON. Many of the texts almost have a format.
fn any_value(syntax: Syntax, rng: &mut StdRng) -> Value {
    let texts = json!([
        "",
        "7",
        "eur",
        "AQ==",
        "AQ",
        "-_-_",
        "2028-02-29",
        "2027-02-29T18:00:00Z",
        syntax.time()
    ]);
    let others = json!([null, true, 0, 7.0, -1.5, [], [null], [1, 2], {}, { "name": "a" }]);
    let values = if rng.random() { texts } else { others };
    one_of(rng, &values)
}

fn one_of(rng: &mut StdRng, array: &Value) -> Value {
    array.as_array().unwrap().choose(rng).unwrap().clone()
}
