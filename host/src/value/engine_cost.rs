//! What the engine does to pass values: how often it calls the guest's allocator, and how much memory and time its copy of a result takes.
//!
//! The engine reports none of these. The numbers follow from the canonical ABI of the component model and from the layout of [`Val`].

use wasmtime::component::Val;

use super::wit_types::WitType;

/// Core values that a function takes directly. More are passed in memory (`MAX_FLAT_PARAMS` of the canonical ABI).
const FLAT_PARAMS_MAX: usize = 16;
/// The cases that the engine may visit in one copy, which takes about half a second. For each value of an enum or variant, it
/// visits all cases up to that of the value. This costs no fuel, and nothing interrupts it.
const CASE_VISITS_MAX: usize = 250_000_000;
/// The engine allocates a string for each flag that is set, for as little as one unit of fuel. That takes as long as this many visits.
const FLAG_VISITS: usize = 32;

/// Returns how often the engine calls `realloc` to pass these arguments. For a guest that uses UTF-16 it can be more often.
pub(crate) fn allocations<'t>(
    arguments: &[Val],
    types: impl Iterator<Item = &'t WitType>,
) -> usize {
    let is_in_memory = types.map(flat_values).sum::<usize>() > FLAT_PARAMS_MAX;
    usize::from(is_in_memory) + arguments.iter().map(allocations_of).sum::<usize>()
}

/// Each string and each list takes one, also an empty one.
fn allocations_of(value: &Val) -> usize {
    match value {
        Val::String(_) => 1,
        Val::List(items) if matches!(items.first(), Some(Val::U8(_))) => 1,
        Val::List(items) => 1 + items.iter().map(allocations_of).sum::<usize>(),
        Val::Tuple(items) => items.iter().map(allocations_of).sum(),
        Val::Record(fields) => fields.iter().map(|(_, value)| allocations_of(value)).sum(),
        Val::Variant(_, value) | Val::Option(value) | Val::Result(Ok(value) | Err(value)) => {
            value.as_deref().map_or(0, allocations_of)
        }
        _ => 0,
    }
}

/// The number of core values of a type.
fn flat_values(ty: &WitType) -> usize {
    let parts = || parts(ty).map(flat_values);
    match ty {
        WitType::String | WitType::Bytes | WitType::List(_) => 2,
        WitType::Record(_) | WitType::Tuple(_) => parts().sum(),
        // a discriminant and the largest case, or a single value
        _ => 1 + parts().max().unwrap_or_default(),
    }
}

/// Returns the bytes that the lists in a value of this type take for each byte that the engine counts. `None` if it has no lists.
pub(crate) fn list_overhead(ty: &WitType) -> Option<usize> {
    match ty {
        WitType::Bytes => Some(1),
        WitType::List(item) => Some(item_overhead(item)),
        _ => parts(ty).filter_map(list_overhead).max(),
    }
}

/// The engine counts 48 bytes for each value, and the bytes of strings and names.
fn item_overhead(ty: &WitType) -> usize {
    let own = match ty {
        // each flag that is set is a string
        WitType::Flags(_) => 16,
        // their vectors have room for at least four values, and a field has a string for its name
        WitType::Record(_) | WitType::Tuple(_) | WitType::List(_) | WitType::Bytes => 6,
        // a small allocation, or text that is longer in UTF-8
        WitType::String
        | WitType::Enum(_)
        | WitType::Variant(_)
        | WitType::Option(_)
        | WitType::Result(..) => 2,
        _ => 1,
    };
    parts(ty).map(item_overhead).fold(own, usize::max)
}

/// Returns the most fuel for a copy in which each group of `values` can make the engine visit `cases`.
pub(crate) fn fuel_for_cases(cases: usize, values: usize) -> usize {
    let groups = CASE_VISITS_MAX.checked_div(cases).unwrap_or(usize::MAX);
    groups.saturating_mul(values * size_of::<Val>())
}

/// Returns the most fuel with which the lists in a value of this type stay within [`CASE_VISITS_MAX`]. Outside lists, the limit
/// on the names of a signature is enough.
pub(crate) fn list_fuel_max(ty: &WitType) -> usize {
    match ty {
        WitType::List(item) => ValueGroup::fuel_max_of(item),
        _ => parts(ty).map(list_fuel_max).fold(usize::MAX, usize::min),
    }
}

/// The values that always occur together: an item of a list or the payload of a case, with its fields. The guest decides how
/// often each group occurs, so the one with the most cases for each value sets the limit.
struct ValueGroup {
    values: usize,
    cases: usize,
    /// The lowest limit of the groups inside this one.
    inner_fuel_max: usize,
}

impl ValueGroup {
    fn fuel_max_of(ty: &WitType) -> usize {
        let mut group = Self {
            values: 0,
            cases: 0,
            inner_fuel_max: usize::MAX,
        };
        group.add(ty);
        fuel_for_cases(group.cases, group.values).min(group.inner_fuel_max)
    }

    fn add(&mut self, ty: &WitType) {
        self.values += 1;
        self.cases += match ty {
            WitType::Enum(names) => names.len(),
            WitType::Variant(cases) => cases.len(),
            WitType::Flags(names) => names.len() * FLAG_VISITS,
            _ => 0,
        };
        for part in parts(ty) {
            if matches!(ty, WitType::Record(_) | WitType::Tuple(_)) {
                self.add(part);
            } else {
                self.inner_fuel_max = self.inner_fuel_max.min(Self::fuel_max_of(part));
            }
        }
    }
}

/// The types that `ty` consists of. Allocates nothing.
fn parts(ty: &WitType) -> impl Iterator<Item = &WitType> {
    let mut fields: &[(String, WitType)] = &[];
    let mut items: &[WitType] = &[];
    let mut cases: &[(String, Option<WitType>)] = &[];
    let mut boxed = [None, None];
    match ty {
        WitType::Record(all) => fields = all,
        WitType::Tuple(all) => items = all,
        WitType::Variant(all) => cases = all,
        WitType::List(part) | WitType::Option(part) => boxed[0] = Some(&**part),
        WitType::Result(ok, err) => boxed = [ok.as_deref(), err.as_deref()],
        _ => {}
    }
    let fields = fields.iter().map(|(_, ty)| ty);
    let cases = cases.iter().filter_map(|(_, ty)| ty.as_ref());
    let boxed = boxed.into_iter().flatten();
    fields.chain(items).chain(cases).chain(boxed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn fuel_is_that_of_the_group_with_the_most_cases_for_each_value() {
        let fuel_max = |ty: &str| {
            let ty = ty.replace('E', "enum { a, b, c, d, e }");
            list_fuel_max(&WitType::parse(&ty).unwrap())
        };
        assert_eq!(fuel_max("tuple<E, list<string>, list<u8>>"), usize::MAX);
        for (ty, cases, values) in [
            ("list<E>", 5, 1),
            ("result<list<u32>, option<list<list<E>>>>", 5, 1),
            ("list<variant { a, b(u8) }>", 2, 1),
            ("list<variant { a, b(E) }>", 5, 1),
            ("list<record { a: E, b: tuple<E, u8> }>", 10, 5),
            ("list<tuple<u8, u8, list<E>>>", 5, 1),
            ("list<option<tuple<E, E>>>", 10, 3),
            ("list<flags { a, b }>", 2 * FLAG_VISITS, 1),
        ] {
            let expected = CASE_VISITS_MAX / cases * values * size_of::<Val>();
            assert_eq!(fuel_max(ty), expected, "{ty}");
        }
    }

    #[test]
    fn overhead_is_that_of_the_most_expensive_item() {
        for (ty, overhead) in [
            ("tuple<string, flags { a }>", None),
            ("result<list<u8>, record { a: string }>", Some(1)),
            ("tuple<list<u32>, list<option<string>>>", Some(2)),
            ("option<list<record { a: u8 }>>", Some(6)),
            ("list<tuple<u8, flags { a }>>", Some(16)),
        ] {
            assert_eq!(
                list_overhead(&WitType::parse(ty).unwrap()),
                overhead,
                "{ty}"
            );
        }
    }
}
