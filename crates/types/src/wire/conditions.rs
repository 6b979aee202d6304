//! The conditions of queries.

/// Compares a field of an object with a value.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Condition {
    /// The field, in the form of [`crate::indexes::IndexField::path`].
    #[prost(string, tag = "1")]
    pub field: String,
    /// How it compares.
    #[prost(enumeration = "ConditionOperator", tag = "2")]
    pub operator: i32,
    /// The value, written like that of a field. Up to [`crate::limits::INDEX_VALUE_BYTES_MAX`]
    /// bytes.
    #[prost(string, tag = "3")]
    pub value: String,
    /// The field has times, which compare by their instants.
    #[prost(bool, tag = "4")]
    pub is_time: bool,
}

/// How a condition compares. Only values of the same type are in order with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ConditionOperator {
    /// The field has this value.
    Equal = 0,
    /// The field is less than the value.
    Less = 1,
    /// The field is less than the value, or equal.
    AtMost = 2,
    /// The field is greater than the value.
    Greater = 3,
    /// The field is greater than the value, or equal.
    AtLeast = 4,
    /// The field is a text that begins with the value.
    Prefix = 5,
    /// The field has another value, of any type, or none.
    NotEqual = 6,
    /// The field is a list with this element.
    Has = 7,
    /// Each word of the value begins a word of the field: see [`crate::indexes::search_terms`].
    /// `Feature::WordSearch`.
    Search = 8,
    /// The field has one of the values in a JSON array. `Feature::QueryOperators`.
    In = 9,
    /// The field is a list with one of the elements in a JSON array. `Feature::QueryOperators`.
    HasAny = 10,
}

impl ConditionOperator {
    /// Whether the matching rows of an index all have the same value in the field, so that the next
    /// field orders them.
    pub fn selects_one_value(self) -> bool {
        matches!(self, Self::Equal | Self::Has | Self::Search)
    }

    /// Whether its value is an array of [alternatives](Condition::alternatives).
    pub fn has_alternatives(self) -> bool {
        matches!(self, Self::In | Self::HasAny)
    }

    /// Whether its value is always a text, which a [`Condition`] then has without quotes.
    pub fn takes_text(self) -> bool {
        matches!(self, Self::Prefix | Self::Search)
    }
}
