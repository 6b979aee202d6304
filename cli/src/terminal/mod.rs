//! Standard input, output and error, and the forms in which values are shown there.

pub(crate) mod message;
pub(crate) mod output;
pub(crate) mod relative_time;
pub(crate) mod standard_input;
