//! Converts the engine's types to [`WitType`], once for each component. The result has a bounded
//! size, does not depend on the engine, and is stored in the catalog.

pub(crate) use oprc_types::wit_types::{DEPTH_MAX, WitType};
use wasmtime::component::Type;

/// Types that one signature may consist of, counted as written out. Types share parts, so a small
/// component could otherwise describe a signature that fills all memory.
const NODES_MAX: usize = 2_000;
/// Bytes of the names in the types of one signature, counted as written out. An enum can have
/// 10,000 names, and count as one type.
pub(crate) const NAMES_BYTES_MAX: usize = 256 * 1024;

/// Why a type cannot be part of a signature. Its `Display` completes "takes or returns ...".
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnsupportedType {
    /// Handles are valid in one instance only, and every turn has its own instance.
    #[error("a resource, and a handle cannot leave its turn")]
    Resource,
    /// A type of the asynchronous component model, or one without a JSON form.
    #[error("{0}, which is not supported")]
    Kind(&'static str),
    /// More than [`DEPTH_MAX`] levels.
    #[error("a type nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    /// More than [`NODES_MAX`] types.
    #[error("types of more than {NODES_MAX} parts")]
    TooLarge,
    /// More than [`NAMES_BYTES_MAX`] bytes of names.
    #[error("types whose names have more than {NAMES_BYTES_MAX} bytes")]
    LongNames,
}

/// What the types of one signature may still consist of.
#[derive(Debug)]
pub(crate) struct TypeBudget {
    nodes: usize,
    names_bytes: usize,
}

impl Default for TypeBudget {
    fn default() -> Self {
        Self {
            nodes: NODES_MAX,
            names_bytes: NAMES_BYTES_MAX,
        }
    }
}

impl TypeBudget {
    /// For a signature that a deployment has accepted.
    pub(crate) fn unlimited() -> Self {
        Self {
            nodes: usize::MAX,
            names_bytes: usize::MAX,
        }
    }

    fn take_node(&mut self) -> Result<(), UnsupportedType> {
        self.nodes = self.nodes.checked_sub(1).ok_or(UnsupportedType::TooLarge)?;
        Ok(())
    }

    /// Copies the name of a field or case.
    fn take_name(&mut self, name: &str) -> Result<String, UnsupportedType> {
        self.names_bytes = self
            .names_bytes
            .checked_sub(name.len())
            .ok_or(UnsupportedType::LongNames)?;
        Ok(name.to_owned())
    }
}

/// Converts `ty`. Reduces the `budget` of its signature.
///
/// # Errors
/// [`UnsupportedType`] with the part that has no JSON form or is too large.
pub(crate) fn convert_type(ty: &Type, budget: &mut TypeBudget) -> Result<WitType, UnsupportedType> {
    convert_at_depth(ty, budget, 0)
}

fn convert_at_depth(
    ty: &Type,
    budget: &mut TypeBudget,
    depth: usize,
) -> Result<WitType, UnsupportedType> {
    if depth == DEPTH_MAX {
        return Err(UnsupportedType::TooDeep);
    }
    budget.take_node()?;
    let depth = depth + 1;
    Ok(match ty {
        Type::Bool => WitType::Bool,
        Type::S8 => WitType::S8,
        Type::U8 => WitType::U8,
        Type::S16 => WitType::S16,
        Type::U16 => WitType::U16,
        Type::S32 => WitType::S32,
        Type::U32 => WitType::U32,
        Type::S64 => WitType::S64,
        Type::U64 => WitType::U64,
        Type::Float32 => WitType::F32,
        Type::Float64 => WitType::F64,
        Type::Char => WitType::Char,
        Type::String => WitType::String,
        Type::List(list) if list.ty() == Type::U8 => WitType::Bytes,
        Type::List(list) => WitType::List(Box::new(convert_at_depth(&list.ty(), budget, depth)?)),
        Type::Record(record) => {
            let fields = record.fields().map(|field| {
                Ok((
                    budget.take_name(field.name)?,
                    convert_at_depth(&field.ty, budget, depth)?,
                ))
            });
            WitType::record(fields.collect::<Result<_, UnsupportedType>>()?)
        }
        Type::Tuple(tuple) => {
            let types = tuple.types().map(|ty| convert_at_depth(&ty, budget, depth));
            WitType::Tuple(types.collect::<Result<_, _>>()?)
        }
        Type::Variant(variant) => {
            let cases = variant.cases().map(|case| {
                let name = budget.take_name(case.name)?;
                Ok((
                    name,
                    case.ty
                        .map(|ty| convert_at_depth(&ty, budget, depth))
                        .transpose()?,
                ))
            });
            WitType::Variant(cases.collect::<Result<_, UnsupportedType>>()?)
        }
        Type::Enum(names) => {
            let names = names.names().map(|name| budget.take_name(name));
            WitType::Enum(names.collect::<Result<_, _>>()?)
        }
        Type::Option(option) => {
            WitType::Option(Box::new(convert_at_depth(&option.ty(), budget, depth)?))
        }
        Type::Result(result) => {
            let mut boxed = |ty: Option<Type>| {
                ty.map(|ty| convert_at_depth(&ty, budget, depth).map(Box::new))
                    .transpose()
            };
            WitType::Result(boxed(result.ok())?, boxed(result.err())?)
        }
        Type::Flags(names) => {
            let names = names.names().map(|name| budget.take_name(name));
            WitType::Flags(names.collect::<Result<_, _>>()?)
        }
        Type::Own(_) | Type::Borrow(_) => return Err(UnsupportedType::Resource),
        Type::Future(_) => return Err(UnsupportedType::Kind("a future")),
        Type::Stream(_) => return Err(UnsupportedType::Kind("a stream")),
        Type::ErrorContext => return Err(UnsupportedType::Kind("an error-context")),
        Type::Map(_) => return Err(UnsupportedType::Kind("a map")),
        Type::FixedLengthList(_) => return Err(UnsupportedType::Kind("a list of fixed length")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budget_ends_after_the_last_type_and_the_last_byte_of_a_name() {
        let mut budget = TypeBudget::default();
        for _ in 0..NODES_MAX {
            assert_eq!(budget.take_node(), Ok(()));
        }
        assert_eq!(budget.take_node(), Err(UnsupportedType::TooLarge));
        let half = "n".repeat(NAMES_BYTES_MAX / 2);
        for _ in 0..2 {
            assert_eq!(budget.take_name(&half).as_ref(), Ok(&half));
        }
        assert_eq!(budget.take_name("n"), Err(UnsupportedType::LongNames));
    }
}
