//! The notation of the numbers and times in a table.

use jiff::tz::TimeZone;

use super::flags::{DateOrder, DecimalMark};

/// How a table spells its values, as far as the flags and its cells tell.
#[derive(Default)]
pub(super) struct Notation {
    pub(super) decimal: Option<DecimalMark>,
    /// Without a known decimal mark, `1.234` has a fraction.
    pub(super) prefers_point: bool,
    pub(super) date_order: Option<DateOrder>,
    pub(super) time_zone: Option<TimeZone>,
    /// The table has the column of state versions, so an export has written it.
    pub(super) is_export: bool,
}

impl Notation {
    /// How an import without flags reads an export.
    pub(super) fn of_export() -> Self {
        Self {
            prefers_point: true,
            is_export: true,
            ..Self::default()
        }
    }
}
