//! What the engine does to pass values: how often it calls the guest's allocator, and how much memory its copy of a result takes.
//!
//! The engine reports neither. The numbers follow from the canonical ABI of the component model and from the layout of [`Val`].

use wasmtime::component::Val;

use super::wit_types::WitType;

/// Core values that a function takes directly. More are passed in memory (`MAX_FLAT_PARAMS` of the canonical ABI).
const FLAT_PARAMS_MAX: usize = 16;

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
