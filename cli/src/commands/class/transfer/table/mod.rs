//! The objects of a class as a table: CSV, or the same with another delimiter.
//!
//! A table is another spelling of the lines in `line.rs`. `write.rs` converts the lines of an
//! export to rows, and `read.rs` converts rows to lines.
//!
//! A cell shows its value as people expect it, so it cannot identify every value: an empty cell can
//! be null, the empty string or a missing field. The writer therefore reads each cell back, and
//! puts each value that would differ into the column [`EXACT`]. The reader takes a value from there
//! as long as its cell is unchanged. Fields without a column are in [`OTHER_FIELDS`], so a value
//! in [`EXACT`] without a column shows that the user has removed that column.

mod cell;
mod declared;
mod flags;
mod header;
mod notation;
mod number;
mod read;
mod records;
#[cfg(test)]
mod tests;
mod time;
mod value;
mod write;

use oprc_types::error::excerpt;

pub(super) use self::declared::DeclaredState;
pub(super) use self::flags::TableFlags;
pub(super) use self::read::Table;
pub(super) use self::write::{OBJECT_BYTES_MAX, write_table};
use crate::failure::Failure;

/// The column of the object's id.
const ID: &str = "id";
/// The name of that column if a field has the name [`ID`].
const RESERVED_ID: &str = "$id";
/// The column of the state version. Every export has it.
const STATE_VERSION: &str = "$state_version";
/// The column of the object's expiry time, in RFC 3339.
const OBJECT_EXPIRY: &str = "$object_expires_at";
/// The column of the fields' expiry times: a JSON object of Unix milliseconds.
const FIELD_EXPIRY: &str = "$expires_at_ms";
/// The column of the values that their cells do not identify: a JSON object, by full keys.
const EXACT: &str = "$exact";
/// The column of the fields that have no column of their own, in the same form as [`EXACT`].
const OTHER_FIELDS: &str = "$other_fields";

/// Why a table cannot be imported.
#[derive(Debug)]
struct Fault {
    reason: String,
    hint: &'static str,
}

impl Fault {
    fn new(reason: impl Into<String>, hint: &'static str) -> Self {
        Self {
            reason: reason.into(),
            hint,
        }
    }

    /// A fault of a cell's text. `predicate` continues the sentence that begins with the text.
    fn of_text(text: &str, predicate: &str, hint: &'static str) -> Self {
        Self::new(format!("{:?} {predicate}", excerpt(text)), hint)
    }

    fn in_column(self, name: &str) -> Self {
        let reason = format!("column {:?}: {}", excerpt(name), self.reason);
        Self::new(reason, self.hint)
    }

    fn at(self, line: u64) -> Failure {
        Failure::Unsuccessful(format!("line {line}: {}", self.reason), self.hint)
    }
}

/// What all spellings of a name have in common: its letters and digits, in lower case.
fn letters(name: &str) -> String {
    let kept = name.chars().filter(|it| it.is_alphanumeric());
    kept.flat_map(char::to_lowercase).collect()
}
