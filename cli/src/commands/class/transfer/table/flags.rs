//! The flags that settle what a table leaves ambiguous.

use clap::{Args, ValueEnum};
use jiff::tz::TimeZone;

/// The flags of `oprc class import` for tables.
#[derive(Debug, Default, Args)]
pub(crate) struct TableFlags {
    /// The column of a table that has the ids of the objects [default: id]
    #[arg(long, value_name = "NAME")]
    pub(super) id_column: Option<String>,
    /// Leave out this column of a table; can be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) skip_column: Vec<String>,
    /// Leave out the row of a table that begins in this line; can be repeated
    #[arg(long, value_name = "NUMBER")]
    pub(super) skip_line: Vec<u64>,
    /// The character between the cells of a table [default: comma, semicolon, tab or |]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    pub(super) delimiter: Option<u8>,
    /// The decimal mark of the numbers in a table
    #[arg(long, value_name = "MARK")]
    pub(super) decimal: Option<DecimalMark>,
    /// The order of day and month in the dates of a table
    #[arg(long, value_name = "ORDER")]
    pub(super) date_order: Option<DateOrder>,
    /// The time zone of the times in a table that have no offset, such as UTC or Europe/Berlin
    #[arg(long, value_name = "ZONE", value_parser = TimeZone::get)]
    pub(super) time_zone: Option<TimeZone>,
}

/// The character before the fraction of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum DecimalMark {
    /// 1,234.5
    Point,
    /// 1.234,5
    Comma,
}

/// The order of a date that ends with its year.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum DateOrder {
    /// 24/12/2026
    Dmy,
    /// 12/24/2026
    Mdy,
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("expected `tab`, or one ASCII character other than a quote"),
    }
}
