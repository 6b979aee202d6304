//! The names of the types that the exported functions of a component use.
//!
//! The engine identifies a type by its structure, so it cannot tell `point` from `size` if both
//! have the same fields. The validator can. The compiler process therefore finds the names, under
//! its limits, and stores them with the machine code.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::iter;

use oprc_types::loose_names::pascal_case;
use oprc_types::wit_types::{DEPTH_MAX, JSON_MEMBER};
use serde::{Deserialize, Serialize};
use wasmparser::component_types::{
    ComponentAnyTypeId, ComponentDefinedType, ComponentDefinedTypeId, ComponentEntityType,
    ComponentValType, RecordType,
};
use wasmparser::types::Types;
use wasmparser::{Parser, Payload, PrimitiveValType, ValidPayload, Validator, WasmFeatures};

/// A type with a longer name stays anonymous. Generators make file names of the names of types.
const NAME_BYTES_MAX: usize = 100;
/// The size of the stored names. A component with more has none. The limits of signatures keep
/// the functions of a class well below this size.
const STORED_BYTES_MAX: usize = 1024 * 1024;

/// Each record, variant, enum and flags type in some types, in the order of
/// [`oprc_types::wit_types::WitType::name_all`], as an index into [`TypeNames::types`].
type Uses = Vec<Option<usize>>;

/// The names of the types in the exported functions of a component.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct TypeNames {
    /// The interface and the name of each type, in Pascal case. The world is the empty interface.
    types: Vec<(String, String)>,
    /// The functions that use named types, by their interface and their name.
    functions: BTreeMap<String, BTreeMap<String, FunctionTypes>>,
}

/// The named types of one function.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FunctionTypes {
    pub(crate) params: Uses,
    pub(crate) result: Uses,
}

impl TypeNames {
    /// Finds the names in a component, and returns them in the form that [`Self::decode`] reads.
    ///
    /// # Errors
    /// The reason why the component is not valid with these `features`.
    pub(crate) fn extract(component: &[u8], features: WasmFeatures) -> wasmtime::Result<Vec<u8>> {
        let outline = Outline::read(component, features)?;
        let types = &outline.types;
        let imports = outline.imports.iter();
        let imports = imports.filter_map(|&it| Some((it, types.component_item_for_import(it)?.ty)));
        let exports = outline.exports.iter();
        let exports = exports.filter_map(|&it| Some((it, types.component_item_for_export(it)?.ty)));

        let mut finder = Finder {
            types,
            by_id: HashMap::new(),
            by_name: HashMap::new(),
            names: Self::default(),
        };
        for (interface, name, item) in imports.flat_map(|it| items(types, it)) {
            finder.add_type(interface, name, item);
        }
        for (interface, name, item) in exports.flat_map(|it| items(types, it)) {
            finder.add_type(interface, name, item);
            finder.add_function(interface, name, item);
        }

        let mut encoded = serde_json::to_vec(&finder.names)?;
        if encoded.len() > STORED_BYTES_MAX {
            encoded = serde_json::to_vec(&Self::default())?;
        }
        Ok(encoded)
    }

    /// Reads the result of [`Self::extract`].
    ///
    /// # Errors
    /// For any other bytes.
    pub(crate) fn decode(bytes: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(bytes)
    }

    /// The named types of an exported function. `interface` is empty for a function of the world.
    pub(crate) fn of_function(&self, interface: &str, name: &str) -> Option<&FunctionTypes> {
        self.functions.get(interface)?.get(name)
    }

    /// Gives each of the `used` types a name that none of the others has.
    ///
    /// Types that share a name get the name of their interface as a prefix. If that is not enough,
    /// they also get a number.
    pub(crate) fn distinct(&self, used: &BTreeSet<usize>) -> BTreeMap<usize, String> {
        let mut by_name: BTreeMap<&str, Vec<(usize, &str)>> = BTreeMap::new();
        for &index in used {
            if let Some((interface, name)) = self.types.get(index) {
                let namesakes = by_name.entry(name.as_str()).or_default();
                namesakes.push((index, interface.as_str()));
            }
        }
        // A type whose name is its own keeps it, so these types come first.
        let mut by_name: Vec<_> = by_name.into_iter().collect();
        by_name.sort_by_key(|(_, namesakes)| namesakes.len() > 1);

        let mut names = BTreeMap::new();
        let mut taken = BTreeSet::new();
        let mut last_numbers: HashMap<String, usize> = HashMap::new();
        for (name, namesakes) in by_name {
            for &(index, interface) in &namesakes {
                let prefix = if namesakes.len() > 1 { interface } else { "" };
                let mut free = format!("{prefix}{name}");
                let number = last_numbers.entry(free.clone()).or_insert(1);
                while !taken.insert(free.clone()) {
                    *number += 1;
                    free = format!("{prefix}{name}{number}");
                }
                names.insert(index, free);
            }
        }
        names
    }
}

/// The types of a component, and the names of its imports and exports in their order.
struct Outline<'a> {
    types: Types,
    imports: Vec<&'a str>,
    exports: Vec<&'a str>,
}

impl<'a> Outline<'a> {
    /// Validates all but the bodies of functions.
    fn read(component: &'a [u8], features: WasmFeatures) -> wasmtime::Result<Self> {
        let mut validator = Validator::new_with_features(features);
        let mut parser = Parser::new(0);
        parser.set_features(features);
        let (mut imports, mut exports) = (Vec::new(), Vec::new());
        let mut depth = 0;
        for payload in parser.parse_all(component) {
            let payload = payload?;
            if let ValidPayload::End(types) = validator.payload(&payload)? {
                depth -= 1;
                if depth == 0 {
                    return Ok(Self {
                        types,
                        imports,
                        exports,
                    });
                }
            }
            match payload {
                Payload::Version { .. } => depth += 1,
                Payload::ComponentImportSection(section) if depth == 1 => {
                    imports.extend(section.into_iter().flatten().map(|it| it.name.name));
                }
                Payload::ComponentExportSection(section) if depth == 1 => {
                    exports.extend(section.into_iter().flatten().map(|it| it.name.name));
                }
                _ => {}
            }
        }
        wasmtime::bail!("the component has no end")
    }
}

/// Lists the items of an imported or exported interface, each with the name of the interface and
/// its own. Any other import or export is an item of the world.
fn items<'a>(
    types: &'a Types,
    (name, item): (&'a str, ComponentEntityType),
) -> Vec<(&'a str, &'a str, ComponentEntityType)> {
    let ComponentEntityType::Instance(instance) = item else {
        return vec![("", name, item)];
    };
    let exports = types[instance].exports.iter();
    exports
        .map(|(own, it)| (name, own.as_str(), it.ty))
        .collect()
}

struct Finder<'a> {
    types: &'a Types,
    /// The index in `names.types` of each named type and of each of its aliases.
    by_id: HashMap<ComponentDefinedTypeId, usize>,
    /// The same by the interface and the name in WIT. An interface that is both imported and
    /// exported defines each of its types twice.
    by_name: HashMap<(&'a str, &'a str), usize>,
    names: TypeNames,
}

impl<'a> Finder<'a> {
    /// Records the name of `item` if it is a type. An alias gets the name of its definition.
    fn add_type(&mut self, interface: &'a str, name: &'a str, item: ComponentEntityType) {
        let ComponentEntityType::Type {
            referenced: ComponentAnyTypeId::Defined(referenced),
            created: ComponentAnyTypeId::Defined(created),
        } = item
        else {
            return;
        };
        if let Some(index) = self.index_of(referenced) {
            self.by_id.insert(created, index);
        } else if name.len() <= NAME_BYTES_MAX && self.can_have_name(created) {
            let all = &mut self.names.types;
            let index = self.by_name.entry((interface, name)).or_insert_with(|| {
                all.push((pascal_case(short_name(interface)), pascal_case(name)));
                all.len() - 1
            });
            self.by_id.insert(created, *index);
        }
    }

    /// Records the named types of `item` if it is a function.
    fn add_function(&mut self, interface: &str, name: &str, item: ComponentEntityType) {
        let ComponentEntityType::Func(id) = item else {
            return;
        };
        let func = &self.types[id];
        let (mut params, mut result) = (Uses::new(), Uses::new());
        for (_, ty) in &func.params {
            self.add_uses(*ty, 0, &mut params);
        }
        if let Some(ty) = func.result {
            self.add_uses(ty, 0, &mut result);
        }
        if !params.is_empty() || !result.is_empty() {
            let functions = self.names.functions.entry(interface.to_owned());
            let types = FunctionTypes { params, result };
            functions.or_default().insert(name.to_owned(), types);
        }
    }

    /// The validator limits the written-out size of all exported types, which bounds this walk. A
    /// deployment refuses the types that it skips.
    fn add_uses(&self, ty: ComponentValType, depth: usize, uses: &mut Uses) {
        let ComponentValType::Type(id) = ty else {
            return;
        };
        if depth == DEPTH_MAX {
            return;
        }
        if self.can_have_name(id) {
            uses.push(self.index_of(id));
        }
        let parts: Vec<ComponentValType> = match &self.types[id] {
            ComponentDefinedType::Record(record) => record.fields.values().copied().collect(),
            ComponentDefinedType::Variant(variant) => {
                variant.cases.values().filter_map(|case| case.ty).collect()
            }
            ComponentDefinedType::List { element: ty, .. }
            | ComponentDefinedType::Option { ty, .. } => vec![*ty],
            ComponentDefinedType::Tuple(tuple) => tuple.types.to_vec(),
            ComponentDefinedType::Result { ok, err, .. } => ok.iter().chain(err).copied().collect(),
            _ => Vec::new(),
        };
        for part in parts {
            self.add_uses(part, depth + 1, uses);
        }
    }

    fn index_of(&self, id: ComponentDefinedTypeId) -> Option<usize> {
        let mut aliases = iter::successors(Some(id), |&id| self.types.peel_alias(id));
        aliases.find_map(|id| self.by_id.get(&id).copied())
    }

    fn can_have_name(&self, id: ComponentDefinedTypeId) -> bool {
        match &self.types[id] {
            ComponentDefinedType::Record(record) => !self.is_json(record),
            ComponentDefinedType::Variant(_)
            | ComponentDefinedType::Enum(_)
            | ComponentDefinedType::Flags(_) => true,
            _ => false,
        }
    }

    /// Whether a record stands for any JSON value, so that callers never see it.
    fn is_json(&self, record: &RecordType) -> bool {
        let is_string = |ty: &ComponentValType| match *ty {
            ComponentValType::Primitive(primitive) => primitive == PrimitiveValType::String,
            ComponentValType::Type(id) => matches!(
                self.types[id],
                ComponentDefinedType::Primitive(PrimitiveValType::String)
            ),
        };
        let mut fields = record.fields.iter();
        fields.len() == 1 && fields.all(|(name, ty)| name.as_str() == JSON_MEMBER && is_string(ty))
    }
}

/// `acme:shop/stock@1.0.0` as `stock`. Empty if that is too long for a name.
fn short_name(interface: &str) -> &str {
    let unversioned = interface.split('@').next().unwrap_or_default();
    let name = unversioned.rsplit('/').next();
    name.filter(|it| it.len() <= NAME_BYTES_MAX).unwrap_or("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_used_types_of_one_name_get_a_prefix_or_a_number() {
        let types = [
            ("Billing", "Status"),
            ("Shipping", "Status"),
            ("Shipping", "Status"),
            ("", "Status"),
            ("Types", "BillingStatus"),
        ];
        let names = TypeNames {
            types: types.map(|(a, b)| (a.to_owned(), b.to_owned())).to_vec(),
            functions: BTreeMap::new(),
        };
        let distinct = |used: &[usize]| {
            let distinct = names.distinct(&used.iter().copied().collect());
            distinct.into_values().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(distinct(&[1]), "Status");
        assert_eq!(distinct(&[0, 1]), "BillingStatus ShippingStatus");
        assert_eq!(
            distinct(&[0, 1, 2, 3, 4]),
            "BillingStatus2 ShippingStatus ShippingStatus2 Status BillingStatus"
        );
    }
}
