//! Events as clients see them: their ids and JSON documents.

mod cursor;
mod document;

pub use cursor::{EventCursor, InvalidCursor};
pub use document::{document, write_members};
