//! How an index reads and orders one of its fields.

/// What a deployment has taken from the state schema for one field of an index.
/// `Feature::IndexRules`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FieldRule {
    /// The JSON of the value that methods see where nothing is stored. The first item applies if
    /// the field is missing, and item `n` if member `n` of the JSON pointer is missing. An empty or
    /// absent item stands for `null`.
    #[prost(string, repeated, tag = "1")]
    pub defaults: Vec<String>,
    /// Only the class's code can tell the initial value of the field. An object without the field
    /// has no rows until an upgrade has stored that value.
    #[prost(bool, tag = "2")]
    pub is_computed: bool,
    /// How the strings in the field are ordered.
    #[prost(enumeration = "Collation", tag = "3")]
    pub collation: i32,
    /// The strings of [`Collation::Cases`] in ascending order.
    #[prost(string, repeated, tag = "4")]
    pub cases: Vec<String>,
    /// The [paths](crate::indexes::ComputedPath) of the computed members on the way to the value.
    /// An object that lacks such a member has no rows until an upgrade has stored the member.
    #[prost(string, repeated, tag = "5")]
    pub computed_members: Vec<String>,
}

/// An order of strings. `Feature::IndexRules`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Collation {
    /// By their UTF-8 bytes, which is the order of code points.
    Utf8 = 0,
    /// By their UTF-16 code units, as JavaScript compares them.
    Utf16 = 1,
    /// As the decimal numbers that they hold.
    Decimal = 2,
    /// By their position in [`FieldRule::cases`].
    Cases = 3,
}

impl FieldRule {
    /// Whether the value can be unknown until an upgrade has stored it.
    pub fn needs_code(&self) -> bool {
        self.is_computed || !self.computed_members.is_empty()
    }

    /// Whether the index has the strings of the field as numbers.
    pub fn has_numbers(&self) -> bool {
        matches!(self.collation(), Collation::Decimal | Collation::Cases)
    }
}
