//! The message without fields.

/// No arguments or no result.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Empty {}
