//! Decides which kind of type a generated client gets for a schema.
//!
//! A generated client does not validate a value against the branches of a union. It ignores
//! unknown members, and takes the branch whose required members are present. So a union is
//! published as `oneOf` only if that rule finds the right branch for every value.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::schema::{Definitions, JsonType, Schema};
use serde_json::Value;

use super::names::are_identifiers;

/// The longest chain of aliases that is followed. A chain can be a cycle.
const ALIASES_MAX: usize = 16;

/// The form of the values of a schema, apart from `null`.
pub(super) enum Form<'s> {
    /// A reference to the definition with this name.
    Named(&'s str),
    /// A boolean, a number, a string, or one constant string.
    Scalar(&'s Schema),
    /// A choice of strings, or of integers.
    Enum(Vec<&'s Value>),
    Record(&'s Schema),
    /// A list or a tuple.
    Array(&'s Schema),
    /// An object without declared members.
    Map(&'s Schema),
    Union(Union<'s>),
    /// Generators have no correct type for these values. All of them have the JSON type, if any.
    Untyped(Option<JsonType>),
}

/// A union whose branches a generated client tells apart.
#[derive(Default)]
pub(super) struct Union<'s> {
    /// The constant strings, such as the cases of a variant that have no payload.
    pub(super) words: Vec<&'s Value>,
    /// Each has another JSON type.
    pub(super) scalars: Vec<&'s Schema>,
    pub(super) cases: Vec<Case<'s>>,
    /// The member that has another constant string in each branch.
    pub(super) tag: Option<&'s str>,
}

/// A branch of a union that is a record.
pub(super) struct Case<'s> {
    /// The record, or a reference to it.
    pub(super) schema: &'s Schema,
    /// The required member by which a client recognises the case.
    pub(super) key: &'s str,
    /// The constant value of the key, or else the key.
    pub(super) label: &'s str,
    /// The key can be `null`, which some clients do not tell from an absent member.
    pub(super) has_nullable_key: bool,
}

impl<'s> Form<'s> {
    pub(super) fn of(schema: &'s Schema, definitions: &'s Definitions) -> Self {
        let branches = branches_without_null(schema);
        match branches[..] {
            [] => Self::Untyped(None),
            [only] => match only.referenced_name() {
                Some(name) => Self::Named(without_aliases(name, definitions)),
                None => Self::of_branch(only),
            },
            _ if branches.iter().all(|it| !it.constants().is_empty()) => {
                Self::of_constants(&branches)
            }
            _ => Union::of(&branches, definitions)
                .map_or_else(|| Self::Untyped(scalar_type(&branches)), Self::Union),
        }
    }

    /// As [`Self::of`], with the form of the definition in place of a reference.
    pub(super) fn resolved(schema: &'s Schema, definitions: &'s Definitions) -> Self {
        match Self::of(schema, definitions) {
            Self::Named(name) => Self::of(definition(name, definitions), definitions),
            form => form,
        }
    }

    fn of_branch(schema: &'s Schema) -> Self {
        let members = schema.properties.keys().map(String::as_str);
        match schema.ty {
            _ if constant_text(schema).is_some() => Self::Scalar(schema),
            _ if !schema.constants().is_empty() => Self::of_constants(&[schema]),
            Some(JsonType::Array) => Self::Array(schema),
            Some(JsonType::Object) if is_map(schema) => Self::Map(schema),
            Some(JsonType::Object) if are_identifiers(members) => Self::Record(schema),
            None | Some(JsonType::Object) => Self::Untyped(None),
            Some(_) => Self::Scalar(schema),
        }
    }

    fn of_constants(branches: &[&'s Schema]) -> Self {
        let constants = branches.iter().flat_map(|branch| branch.constants());
        let constants: Vec<_> = constants.filter(|value| !value.is_null()).collect();
        let words: Option<Vec<_>> = constants.iter().map(|value| value.as_str()).collect();
        match words.map(are_identifiers) {
            Some(true) => Self::Enum(constants),
            Some(false) => Self::Untyped(Some(JsonType::String)),
            None if constants.iter().all(|value| value.is_i64()) => Self::Enum(constants),
            None => Self::Untyped(scalar_type(branches)),
        }
    }
}

impl<'s> Union<'s> {
    /// `None` if a generated client could take a value for one of another branch.
    fn of(branches: &[&'s Schema], definitions: &'s Definitions) -> Option<Self> {
        let mut union = Self::default();
        let mut records = Vec::new();
        for &branch in branches {
            let name = branch.referenced_name();
            let name = name.map(|name| without_aliases(name, definitions));
            let resolved = name.map_or(branch, |name| definition(name, definitions));
            // A union inside a union is not examined, because the two can contain each other.
            let [resolved] = branches_without_null(resolved)[..] else {
                return None;
            };
            match Form::of_branch(resolved) {
                Form::Record(record) => records.push((branch, record)),
                Form::Enum(words) if words.iter().all(|word| word.is_string()) => {
                    union.words.extend(words);
                }
                Form::Scalar(word) if word.constant.is_some() => union.words.extend(&word.constant),
                Form::Scalar(scalar) if !is_converted(scalar) => union.scalars.push(scalar),
                _ => return None,
            }
        }

        let types = union.scalars.iter().map(|scalar| match scalar.ty {
            Some(JsonType::String) => "string",
            Some(JsonType::Boolean) => "boolean",
            _ => "number",
        });
        let types: Vec<_> = types.chain(union.words.first().map(|_| "string")).collect();
        let words = union.words.iter().filter_map(|word| word.as_str());
        if types.iter().collect::<BTreeSet<_>>().len() < types.len() || !are_identifiers(words) {
            return None;
        }

        union.cases = cases(&records, definitions)?;
        if let [first, _, ..] = &union.cases[..]
            && types.is_empty()
            && union.cases.iter().all(|case| case.key == first.key)
        {
            union.tag = Some(first.key);
        }
        Some(union)
    }
}

/// Finds the key of each record, which comes with its branch of the union. A key is a required
/// member that no other record has, or that has another constant in each record.
fn cases<'s>(
    records: &[(&'s Schema, &'s Schema)],
    definitions: &'s Definitions,
) -> Option<Vec<Case<'s>>> {
    let mut declarations: BTreeMap<&str, Vec<&Schema>> = BTreeMap::new();
    for (name, member) in records.iter().flat_map(|(_, record)| &record.properties) {
        declarations.entry(name).or_default().push(member);
    }
    let is_closed = |(_, record): &(_, &Schema)| record.other_members().is_none();
    let are_closed = records.iter().all(is_closed);
    declarations.retain(|_, members| {
        let constants = members.iter().filter_map(|member| constant_text(member));
        let is_tag = constants.collect::<BTreeSet<_>>().len() == members.len();
        (is_tag || members.len() == 1) && (are_closed || members.len() == records.len())
    });

    let case = |&(schema, record): &(&'s Schema, &'s Schema)| {
        let keys = record.properties.iter();
        let keys = keys.filter(|(key, _)| declarations.contains_key(key.as_str()));
        let cases = keys.filter(|(key, _)| record.requires(key));
        let cases = cases.map(|(key, member)| Case {
            schema,
            key,
            label: constant_text(member).unwrap_or(key),
            has_nullable_key: (member.branches(definitions).into_iter())
                .any(|branch| branch.is_any() || has_null(branch)),
        });
        // A tag that several records have is the best key.
        cases.max_by_key(|case| (!case.has_nullable_key, declarations[case.key].len()))
    };
    let cases: Vec<_> = records.iter().map(case).collect::<Option<_>>()?;

    // One case with a nullable key can be recognised by the absence of the other keys. That needs
    // a change of its schema, so it cannot be a named type.
    let nullable: Vec<_> = cases.iter().filter(|case| case.has_nullable_key).collect();
    let is_recognised = match nullable[..] {
        [] => true,
        [case] => case.schema.reference.is_none() || cases.len() == 1,
        _ => false,
    };
    is_recognised.then_some(cases)
}

/// The definition with this name.
pub(super) fn definition<'s>(name: &str, definitions: &'s Definitions) -> &'s Schema {
    definitions.get(name).unwrap_or(Schema::any())
}

/// Whether a branch of `schema`, or of a type that it refers to, is `null`.
pub(super) fn is_nullable(schema: &Schema, definitions: &Definitions) -> bool {
    schema.branches(definitions).into_iter().any(has_null)
}

/// Whether generators may convert the string to a type such as a date.
pub(super) fn is_converted(scalar: &Schema) -> bool {
    scalar.ty == Some(JsonType::String) && scalar.format.is_some()
}

/// The branches of nested unions, without following references.
pub(super) fn branches_without_null(schema: &Schema) -> Vec<&Schema> {
    let mut found = Vec::new();
    let mut open = vec![schema];
    while let Some(branch) = open.pop() {
        open.extend(branch.any_of.iter().rev());
        let is_null = branch.ty == Some(JsonType::Null) || branch.constants() == [Value::Null];
        if branch.any_of.is_empty() && !is_null {
            found.push(branch);
        }
    }

    // A decimal is returned as a number. Only an argument can also be a string of its digits.
    let is_decimal =
        |it: &Schema| it.ty == Some(JsonType::Number) && it.format.as_deref() == Some("decimal");
    if let [number, digits] = found[..]
        && is_decimal(number)
        && digits.pattern.is_some()
    {
        found.pop();
    }
    found
}

/// The name of the first definition, from `name` on, that is more than a nullable reference.
fn without_aliases<'s>(mut name: &'s str, definitions: &'s Definitions) -> &'s str {
    for _ in 0..ALIASES_MAX {
        match branches_without_null(definition(name, definitions))[..] {
            [only] => name = only.referenced_name().unwrap_or(name),
            _ => break,
        }
    }
    name
}

fn has_null(branch: &Schema) -> bool {
    branch.ty == Some(JsonType::Null) || branch.constants().contains(&Value::Null)
}

fn is_map(object: &Schema) -> bool {
    object.properties.is_empty() && object.other_members().is_some()
}

fn constant_text(schema: &Schema) -> Option<&str> {
    schema.constant.as_ref()?.as_str()
}

/// The type of all `branches`, if they have the same one and it is a scalar.
fn scalar_type(branches: &[&Schema]) -> Option<JsonType> {
    let ty = branches.first()?.ty?;
    let is_scalar = !matches!(ty, JsonType::Array | JsonType::Object);
    (is_scalar && branches.iter().all(|branch| branch.ty == Some(ty))).then_some(ty)
}
