//! Reads the schemas of a class's methods, and names their types.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::schema::{Definitions, JsonType, MethodSchema, Schema};
use serde_json::Value;

use super::interface::ClassInterface;
use super::names::{Scope, pascal_case};
use super::schema_forms::{as_variant, distinct_branches, literal_type, map_entry, scalar_type};
use super::text::comment;
use super::types::{Definition, Member, Presence, Shape, Signature, Type};

/// The cases of a `result` and of a nested `option` say nothing about their types.
const VAGUE_NAMES: [&str; 3] = ["Ok", "Err", "Some"];

/// The types of a class.
///
/// A type in `$defs` keeps its name. Any other record or union gets the name of the parameter,
/// member or case where it occurs first. A type that no parameter has gets the name of the method
/// with `Result` or `Error`. If the name is taken, the names around it come before it.
pub(super) struct NamedTypes {
    /// A type comes after those that it consists of, unless they are recursive.
    pub(super) definitions: Vec<Definition>,
    /// In the order of the methods.
    pub(super) signatures: Vec<Signature>,
}

impl NamedTypes {
    /// Takes the names of the types in `scope`. `undefined` is the type for that value of
    /// JavaScript, if the language tells it from null.
    pub(super) fn new(
        interface: &ClassInterface,
        scope: &mut Scope,
        undefined: Option<Type>,
    ) -> Self {
        let methods = interface.methods.iter().map(|method| &method.schema);
        let own_names = methods.clone().flat_map(|method| method.definitions.keys());
        let no_definitions = Definitions::new();
        let mut reader = Reader {
            scope,
            undefined,
            own_names: own_names.map(|name| pascal_case(name)).collect(),
            source: &no_definitions,
            reads_results: false,
            declared: Vec::new(),
            definitions: Vec::new(),
        };

        let params: Vec<_> = methods
            .clone()
            .map(|method| reader.params(method))
            .collect();
        reader.reads_results = true;
        let signatures = methods
            .zip(params)
            .map(|(method, params)| reader.signature(method, params));
        let signatures = signatures.collect();
        Self {
            definitions: reader.definitions,
            signatures,
        }
    }
}

/// Identifies a type in `$defs`. Each method has its own `$defs`, so the same name is only the same
/// type if all definitions that it leads to are equal.
#[derive(PartialEq)]
struct Declaration<'a> {
    name: &'a str,
    reachable: BTreeMap<&'a str, &'a Schema>,
}

impl<'a> Declaration<'a> {
    fn new(name: &'a str, source: &'a Definitions) -> Option<Self> {
        let root = source.get(name)?;
        let mut reachable = BTreeMap::from([(name, root)]);
        let mut open = vec![root];
        while let Some(schema) = open.pop() {
            open.extend(schema.parts());
            if let Some(name) = schema.referenced_name()
                && let Some(target) = source.get(name)
                && reachable.insert(name, target).is_none()
            {
                open.push(target);
            }
        }
        Some(Self { name, reachable })
    }
}

/// In its methods, `place` has the names that lead to a schema.
struct Reader<'a> {
    scope: &'a mut Scope,
    undefined: Option<Type>,
    /// The names in the `$defs` of all methods, which other types leave free.
    own_names: BTreeSet<String>,
    /// The `$defs` of the method that is being read.
    source: &'a Definitions,
    /// All parameters have been read. Results reuse their types, so that they can be passed back.
    reads_results: bool,
    /// The types of `$defs` that have been reached, with their names in the client.
    declared: Vec<(Declaration<'a>, String)>,
    definitions: Vec<Definition>,
}

impl<'a> Reader<'a> {
    fn params(&mut self, method: &'a MethodSchema) -> Vec<Member> {
        self.source = &method.definitions;
        let params = method.params.iter();
        params
            .map(|it| self.member(&it.name, &it.schema, it.required, &[&method.name]))
            .collect()
    }

    fn signature(&mut self, method: &'a MethodSchema, params: Vec<Member>) -> Signature {
        self.source = &method.definitions;
        let mut read = |schema: &'a Schema, suffix: &str| {
            self.ty(schema, &[&format!("{}-{suffix}", method.name)])
        };
        let result = method.result.as_ref().map(|schema| read(schema, "result"));
        let error = method.error.as_ref().map(|schema| read(schema, "error"));
        let error = error.filter(|ty| ![Type::Any, Type::NULL].contains(ty));
        Signature {
            params,
            result,
            error,
        }
    }

    fn member(
        &mut self,
        name: &str,
        schema: &'a Schema,
        is_required: bool,
        place: &[&str],
    ) -> Member {
        let ty = self.ty(schema, &[place, &[name]].concat());
        let presence = match (&ty, &schema.default) {
            _ if is_required => Presence::Required,
            (Type::Nullable(_), Some(Value::Null)) => Presence::NullByDefault,
            _ => Presence::Optional,
        };
        Member {
            name: name.to_owned(),
            doc: description(schema),
            ty,
            presence,
        }
    }

    fn ty(&mut self, schema: &'a Schema, place: &[&str]) -> Type {
        let mut branches = distinct_branches(schema);
        let count = branches.len();
        branches.retain(|branch| {
            branch.ty != Some(JsonType::Null) || self.as_undefined(branch).is_some()
        });
        if branches.is_empty() {
            return Type::NULL;
        }

        let shape = self.shape(&branches, schema, place);
        match self.define(shape, place) {
            ty if branches.len() < count => Type::Nullable(Box::new(ty)),
            ty => ty,
        }
    }

    /// The type of the values of all `branches`, which are those of `whole`.
    fn shape(&mut self, branches: &[&'a Schema], whole: &Schema, place: &[&str]) -> Shape {
        if let Some(cases) = as_variant(branches) {
            let cases = cases.into_iter().map(|(name, payload)| {
                let payload = payload.map(|schema| self.ty(schema, &[place, &[name]].concat()));
                (name.to_owned(), payload)
            });
            return Shape::Variant(cases.collect());
        }
        if let [only] = branches {
            return self.branch(only, whole, place);
        }

        let mut types = Vec::new();
        for branch in branches {
            // A record is named after the literal that tells it from the others.
            let mut members = branch.properties.values();
            let label = members.find_map(|member| member.constant.as_ref()?.as_str());
            let unlabelled = format!("{}-case", place.last().unwrap_or(&""));
            let place = match label {
                Some(label) => [place, &[label]].concat(),
                None => vec![unlabelled.as_str()],
            };
            match self.branch(branch, whole, &place) {
                Shape::Union(more) => types.extend(more),
                shape => types.push(self.define(shape, &place)),
            }
        }
        union(types)
    }

    fn branch(&mut self, schema: &'a Schema, whole: &Schema, place: &[&str]) -> Shape {
        if let Some(name) = schema.referenced_name() {
            return Shape::Alias(self.declared_type(name));
        }
        if let Some(undefined) = self.as_undefined(schema) {
            return Shape::Alias(undefined.clone());
        }
        match (schema.constants(), schema.ty) {
            ([], Some(JsonType::Array)) => self.array(schema, place),
            ([], Some(JsonType::Object)) => self.object(schema, place),
            ([], _) => Shape::Alias(scalar_type(schema, whole)),
            (constants, _) => union(constants.iter().map(literal_type).collect()),
        }
    }

    fn as_undefined(&self, schema: &Schema) -> Option<&Type> {
        let is_undefined = schema.format.as_deref() == Some("undefined");
        self.undefined.as_ref().filter(|_| is_undefined)
    }

    fn array(&mut self, schema: &'a Schema, place: &[&str]) -> Shape {
        if let Some(entry) = map_entry(schema) {
            let [key, value] = entry.map(|part| Box::new(self.ty(part, place)));
            return Shape::Alias(Type::Map(key, value));
        }

        let mut items: Vec<Type> = schema
            .prefix_items
            .iter()
            .map(|item| self.ty(item, place))
            .collect();
        let length = items.len();
        if schema.max_items == Some(length) {
            // With optional items, there is a tuple for each length.
            let lengths = schema.min_items.unwrap_or(0).min(length)..=length;
            return union(
                lengths
                    .map(|end| Type::Tuple(items[..end].to_vec()))
                    .collect(),
            );
        }

        items.push(self.ty(schema.item(length), place));
        let item = Box::new(self.define(union(items), place));
        Shape::Alias(match schema.format.as_deref() {
            Some("set") => Type::Set(item),
            _ => Type::List(item),
        })
    }

    fn object(&mut self, schema: &'a Schema, place: &[&str]) -> Shape {
        let members = schema.properties.iter();
        let members =
            members.map(|(name, member)| self.member(name, member, schema.requires(name), place));
        let members: Vec<Member> = members.collect();
        match schema.other_members().map(|others| self.ty(others, place)) {
            Some(value) if members.is_empty() => Shape::Alias(Type::Dictionary(Box::new(value))),
            others => Shape::Record { members, others },
        }
    }

    fn declared_type(&mut self, own_name: &'a str) -> Type {
        // A deployment refuses a reference that leads nowhere.
        let Some(declaration) = Declaration::new(own_name, self.source) else {
            return Type::Any;
        };
        if let Some((_, name)) = self
            .declared
            .iter()
            .find(|(known, _)| *known == declaration)
        {
            return Type::Named(name.clone());
        }

        // The name is known before the parts are read, because they can refer to it.
        let schema = declaration.reachable[own_name];
        let name = self.scope.take_numbered(&pascal_case(own_name));
        self.declared.push((declaration, name.clone()));
        // The cases of a flags type are a type too, which needs another name than the list.
        let has_cases = schema.item(0).constants().len() > 1;
        let place = format!("{own_name}{}", if has_cases { "-item" } else { "" });
        let shape = self.shape(&distinct_branches(schema), schema, &[&place]);
        self.definitions.push(Definition {
            name: name.clone(),
            doc: description(schema),
            shape,
        });
        Type::Named(name)
    }

    /// Names a shape that has no name of its own, unless an equal one has got a name.
    fn define(&mut self, shape: Shape, place: &[&str]) -> Type {
        if let Shape::Alias(ty) = shape {
            return ty;
        }
        let is_unnamed = |it: &&Definition| self.declared.iter().all(|(_, name)| *name != it.name);
        let is_equal = |it: &&Definition| {
            it.shape == shape || (self.reads_results && it.shape.is_argument_form_of(&shape))
        };
        if let Some(equal) = self.definitions.iter().filter(is_equal).find(is_unnamed) {
            return Type::Named(equal.name.clone());
        }

        let name_from = |start: usize| pascal_case(&place[start..].join("-"));
        let is_free = |name: &String| {
            !self.scope.is_taken(name)
                && !self.own_names.contains(name)
                && !VAGUE_NAMES.contains(&name.as_str())
        };
        let free = (0..place.len()).rev().map(name_from).find(is_free);
        let name = self
            .scope
            .take_numbered(&free.unwrap_or_else(|| name_from(0)));
        self.definitions.push(Definition {
            name: name.clone(),
            doc: String::new(),
            shape,
        });
        Type::Named(name)
    }
}

fn union(types: Vec<Type>) -> Shape {
    let mut distinct = Vec::new();
    for ty in types {
        if !distinct.contains(&ty) {
            distinct.push(ty);
        }
    }
    // A client reads a value as the first type that fits, and `Number` would round an integer.
    distinct.sort_by_key(|ty| *ty == Type::Number);
    if distinct.len() == 1 {
        Shape::Alias(distinct.remove(0))
    } else {
        Shape::Union(distinct)
    }
}

fn description(schema: &Schema) -> String {
    comment(schema.description.as_deref().unwrap_or_default())
}
