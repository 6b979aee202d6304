//! Merges the named types of all methods of a class, so that each type has one schema.
//!
//! Each method has its own `$defs`, and a name can have several forms there. An SDK accepts more
//! forms of a type than it returns: an argument can omit a member with a default, or use an alias.
//! The form that covers the others becomes the schema of the name. A form that it does not cover
//! is another type with the same name, and gets the name of its method as a prefix.

use std::collections::{BTreeMap, BTreeSet};

use oprc_types::schema::{Additional, Definitions, MethodSchema, Schema};

use super::names::{Names, name_of_part};

/// New names of definitions, by their old names.
type Renaming = BTreeMap<String, String>;

/// Moves the definitions out of the `methods`, and makes the methods refer to the returned ones.
pub(super) fn share_types(methods: &mut [MethodSchema], names: &mut Names) -> Definitions {
    let forms: Vec<_> = methods.iter().map(forms_of).collect();
    let mut widest = BTreeMap::new();
    for form in forms.iter().flat_map(BTreeMap::values) {
        let known = widest.entry(&form.type_name).or_insert(&form.schema);
        if **known != form.schema && covers(&form.schema, known) {
            *known = &form.schema;
        }
    }

    let shared = widest.keys().map(|&name| (name.clone(), names.take(name)));
    let shared: Renaming = shared.collect();
    let mut definitions = Definitions::new();
    for (&name, &schema) in &widest {
        definitions.insert(shared[name].clone(), renamed(schema.clone(), &shared));
    }

    for (method, forms) in methods.iter_mut().zip(&forms) {
        let different = different_types(method, |key| {
            !covers(widest[&forms[key].type_name], &forms[key].schema)
        });
        let renaming = forms.iter().map(|(key, form)| {
            let name = if different.contains(key) {
                names.take(&name_of_part(&method.name, key))
            } else {
                shared[&form.type_name].clone()
            };
            (key.clone(), name)
        });
        let renaming: Renaming = renaming.collect();

        for (key, schema) in std::mem::take(&mut method.definitions) {
            if different.contains(&key) {
                definitions.insert(renaming[&key].clone(), renamed(schema, &renaming));
            }
        }
        let params = method.params.iter_mut().map(|param| &mut param.schema);
        for schema in params.chain(&mut method.result).chain(&mut method.error) {
            *schema = renamed(std::mem::take(schema), &renaming);
        }
    }
    definitions
}

/// A definition of one method.
struct TypeForm {
    /// The name of the type in the source of the class.
    type_name: String,
    /// The definition, with references to such names.
    schema: Schema,
}

/// The definitions of a method by their keys. The Python SDK defines the argument form of `Line`
/// as `LineInput`, with the title `Line`.
fn forms_of(method: &MethodSchema) -> BTreeMap<String, TypeForm> {
    let type_names = method.definitions.iter().map(|(key, schema)| {
        let title = schema.title.as_ref();
        let title =
            title.filter(|title| !title.is_empty() && key.starts_with(&format!("{title}Input")));
        (key.clone(), title.unwrap_or(key).clone())
    });
    let type_names: Renaming = type_names.collect();
    let forms = method.definitions.iter().map(|(key, schema)| {
        let form = TypeForm {
            type_name: type_names[key].clone(),
            schema: renamed(schema.clone(), &type_names),
        };
        (key.clone(), form)
    });
    forms.collect()
}

/// The keys of the definitions for which `differs` holds, and of all that refer to one of them.
fn different_types(method: &MethodSchema, differs: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut referrers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (key, schema) in &method.definitions {
        let mut open = vec![schema];
        while let Some(part) = open.pop() {
            if let Some(name) = part.referenced_name() {
                referrers.entry(name).or_default().push(key);
            }
            open.extend(part.parts());
        }
    }

    let keys = method.definitions.keys().map(String::as_str);
    let mut open: Vec<_> = keys.filter(|key| differs(key)).collect();
    let mut different = BTreeSet::new();
    while let Some(key) = open.pop() {
        different.insert(key.to_owned());
        open.extend(referrers.remove(key).unwrap_or_default());
    }
    different
}

fn renamed(mut schema: Schema, renaming: &Renaming) -> Schema {
    let mut open = vec![&mut schema];
    while let Some(part) = open.pop() {
        if let Some(name) = part.referenced_name().and_then(|name| renaming.get(name)) {
            part.reference = Schema::named(name).reference;
        }
        open.extend(part.parts_mut());
    }
    schema
}

/// Whether `wide` is `narrow`, perhaps with more cases, more members or fewer required members.
/// References are compared by name.
fn covers(wide: &Schema, narrow: &Schema) -> bool {
    if wide == narrow {
        return true;
    }
    if !narrow.any_of.is_empty() {
        return narrow.any_of.iter().all(|branch| covers(wide, branch));
    }
    if !wide.any_of.is_empty() {
        return wide.any_of.iter().any(|branch| covers(branch, narrow));
    }

    let covers_constants = match (wide.constants(), narrow.constants()) {
        ([], _) => true,
        (_, []) => false,
        (all, some) => some.iter().all(|constant| all.contains(constant)),
    };
    let positions = wide.prefix_items.len().max(narrow.prefix_items.len());
    covers_constants
        && have_same_constraints(wide, narrow)
        && covers_members(wide, narrow)
        && (0..=positions).all(|index| covers(wide.item(index), narrow.item(index)))
}

fn covers_members(wide: &Schema, narrow: &Schema) -> bool {
    let covers_others = match (&wide.additional_properties, &narrow.additional_properties) {
        (Some(Additional::Typed(all)), Some(Additional::Typed(some))) => covers(all, some),
        (all, some) => all == some || *all == Some(Additional::Allowed(true)),
    };
    let covers_member = |(name, some): (&String, &Schema)| {
        let all = wide.properties.get(name);
        all.is_some_and(|all| covers(all, some))
    };
    covers_others
        && wide.required.iter().all(|name| narrow.requires(name))
        && narrow.properties.iter().all(covers_member)
}

fn have_same_constraints(one: &Schema, other: &Schema) -> bool {
    let [one, other] = [one, other].map(|it| {
        (
            (&it.reference, it.ty, &it.format, &it.content_encoding),
            (&it.minimum, &it.maximum, it.min_length, it.max_length),
            (it.min_items, it.max_items, it.unique_items),
            (&it.pattern, &it.property_names),
        )
    });
    one == other
}
