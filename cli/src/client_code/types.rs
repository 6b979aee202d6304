//! The types of a class, in the terms that the languages of clients have in common.

use serde_json::Value;

/// A type where it is used. Records and unions are [`Definition`]s, because Rust and Python need
/// names for them.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Type {
    /// Any JSON.
    Any,
    Boolean,
    /// The smallest machine integer that holds all values; 128 bits also stand for more.
    Integer {
        is_signed: bool,
        bits: u32,
    },
    Number,
    /// A number whose digits matter.
    Decimal,
    String,
    Bytes,
    /// A local time has no offset from UTC.
    DateTime {
        may_be_local: bool,
    },
    Date,
    Time,
    Uuid,
    /// One string, integer or boolean, or null.
    Literal(Value),
    Nullable(Box<Type>),
    List(Box<Type>),
    Set(Box<Type>),
    Tuple(Vec<Type>),
    /// An object whose members have any names and one type.
    Dictionary(Box<Type>),
    /// Keys and values, which arrive as an object or as an array of pairs.
    Map(Box<Type>, Box<Type>),
    /// The name of a [`Definition`].
    Named(String),
}

impl Type {
    pub(super) const NULL: Self = Self::Literal(Value::Null);

    /// Whether the text of this type has the name of one of `definitions`.
    pub(super) fn mentions(&self, definitions: &[Definition]) -> bool {
        match self {
            Self::Named(name) => definitions.iter().any(|it| it.name == *name),
            Self::Nullable(ty) | Self::List(ty) | Self::Set(ty) | Self::Dictionary(ty) => {
                ty.mentions(definitions)
            }
            Self::Tuple(types) => types.iter().any(|ty| ty.mentions(definitions)),
            Self::Map(key, value) => key.mentions(definitions) || value.mentions(definitions),
            _ => false,
        }
    }
}

/// A type with a name.
#[derive(Debug)]
pub(super) struct Definition {
    pub(super) name: String,
    /// Empty, or one line that begins with a space.
    pub(super) doc: String,
    pub(super) shape: Shape,
}

/// What a [`Definition`] consists of.
#[derive(Debug, PartialEq)]
pub(super) enum Shape {
    /// `others` is the type of the members with other names, if there can be any.
    Record {
        members: Vec<Member>,
        others: Option<Type>,
    },
    /// Cases that are their name as a string, or an object with the payload under their name.
    Variant(Vec<(String, Option<Type>)>),
    Union(Vec<Type>),
    Alias(Type),
}

impl Shape {
    /// Whether this is the record `result`, except that null members may be left out. A record of
    /// WIT that was deployed without its name differs so between arguments and results.
    pub(super) fn is_argument_form_of(&self, result: &Self) -> bool {
        let Self::Record {
            members,
            others: None,
        } = self
        else {
            return false;
        };
        let Self::Record {
            members: returned,
            others: None,
        } = result
        else {
            return false;
        };
        members.len() == returned.len()
            && members.iter().zip(returned).all(|(member, returned)| {
                (&member.name, &member.ty) == (&returned.name, &returned.ty)
                    && member.presence != Presence::Optional
                    && returned.presence == Presence::Required
            })
    }
}

/// A member of a record, or a parameter.
#[derive(Debug, PartialEq)]
pub(super) struct Member {
    /// The name in JSON, which can be any text.
    pub(super) name: String,
    /// As [`Definition::doc`].
    pub(super) doc: String,
    pub(super) ty: Type,
    pub(super) presence: Presence,
}

/// Whether a [`Member`] can be left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Required,
    /// An absent member differs from one that is null.
    Optional,
    /// An absent member means null.
    NullByDefault,
}

/// The types of a method.
#[derive(Debug)]
pub(super) struct Signature {
    pub(super) params: Vec<Member>,
    /// `None` if it returns nothing.
    pub(super) result: Option<Type>,
    /// `None` if its own errors have no certain type, or no value.
    pub(super) error: Option<Type>,
}

impl Signature {
    /// The number of parameters up to the last required one. Callers can omit the others.
    pub(super) fn required_params(&self) -> usize {
        self.params
            .iter()
            .rposition(|param| param.presence == Presence::Required)
            .map_or(0, |last| last + 1)
    }
}
