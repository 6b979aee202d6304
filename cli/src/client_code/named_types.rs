//! Names for the types of a class.

use oprc_types::wit_types::WitType;

use super::interface::ClassInterface;
use super::names::{Scope, pascal_case};

/// The records, variants, enums and flags of a class.
///
/// A component's interface has no names of types. So a type gets the name of the parameter, field
/// or case where it occurs first. A type that no parameter has gets the name of the method with
/// `Result` or `Error`. If the name is taken, the names around it come before it.
pub(super) struct NamedTypes {
    types: Vec<(WitType, String)>,
}

impl NamedTypes {
    /// Names all types of the methods in `scope`.
    pub(super) fn new(interface: &ClassInterface, scope: &mut Scope) -> Self {
        let mut named = Self { types: Vec::new() };
        for method in &interface.methods {
            for param in &method.params {
                named.add(&param.ty, &[&method.name, &param.name], scope);
            }
        }
        for method in &interface.methods {
            for (ty, suffix) in [(method.value(), "result"), (method.error(), "error")] {
                if let Some(ty) = ty {
                    named.add(ty, &[&format!("{}-{suffix}", method.name)], scope);
                }
            }
        }
        named
    }

    /// The types with their names. A type comes after those that it consists of.
    pub(super) fn all(&self) -> impl Iterator<Item = (&WitType, &str)> {
        self.types.iter().map(|(ty, name)| (ty, name.as_str()))
    }

    /// The name of a record, variant, enum or flags type of the class.
    pub(super) fn name_of(&self, ty: &WitType) -> &str {
        let name = self.find(ty);
        debug_assert!(name.is_some(), "{ty} has a name");
        name.unwrap_or_default()
    }

    fn find(&self, ty: &WitType) -> Option<&str> {
        self.all()
            .find(|(named, _)| *named == ty)
            .map(|(_, name)| name)
    }

    /// Names `ty` and the types that it consists of. `place` has the names that lead to it.
    fn add(&mut self, ty: &WitType, place: &[&str], scope: &mut Scope) {
        match ty {
            WitType::List(inner) | WitType::Option(inner) => return self.add(inner, place, scope),
            WitType::Tuple(types) => return types.iter().for_each(|ty| self.add(ty, place, scope)),
            WitType::Result(ok, err) => {
                return [ok, err]
                    .into_iter()
                    .flatten()
                    .for_each(|ty| self.add(ty, place, scope));
            }
            WitType::Record(_) | WitType::Variant(_) | WitType::Enum(_) | WitType::Flags(_) => {}
            _ => return,
        }
        if self.find(ty).is_some() {
            return;
        }
        let mut add_member =
            |name: &str, ty: &WitType| self.add(ty, &[place, &[name]].concat(), scope);
        match ty {
            WitType::Record(fields) => fields.iter().for_each(|(name, ty)| add_member(name, ty)),
            WitType::Variant(cases) => {
                cases
                    .iter()
                    .filter_map(|(name, ty)| Some((name, ty.as_ref()?)))
                    .for_each(|(name, ty)| add_member(name, ty));
            }
            _ => {}
        }
        self.types.push((ty.clone(), choose_name(place, scope)));
    }
}

fn choose_name(place: &[&str], scope: &mut Scope) -> String {
    let name_from = |start: usize| pascal_case(&place[start..].join("-"));
    let free = (0..place.len())
        .rev()
        .map(name_from)
        .find(|name| !scope.is_taken(name));
    scope.take(free.unwrap_or_else(|| name_from(0)))
}
