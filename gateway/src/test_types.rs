//! Builds WIT types for tests.

use oprc_types::wit_types::{NamedItems, WitType};

pub(crate) fn list(item: WitType) -> WitType {
    WitType::List(Box::new(item))
}

pub(crate) fn option(some: WitType) -> WitType {
    WitType::Option(Box::new(some))
}

pub(crate) fn result(ok: Option<WitType>, err: Option<WitType>) -> WitType {
    WitType::Result(ok.map(Box::new), err.map(Box::new))
}

pub(crate) fn record<const N: usize>(fields: [(&str, WitType); N]) -> WitType {
    WitType::Record(named(fields))
}

pub(crate) fn variant<const N: usize>(cases: [(&str, Option<WitType>); N]) -> WitType {
    WitType::Variant(named(cases))
}

pub(crate) fn names<const N: usize>(names: [&str; N]) -> NamedItems<String> {
    names.into_iter().map(str::to_owned).collect()
}

/// Fields, cases or parameters.
pub(crate) fn named<T, const N: usize>(items: [(&str, T); N]) -> NamedItems<(String, T)> {
    items
        .into_iter()
        .map(|(name, item)| (name.to_owned(), item))
        .collect()
}
