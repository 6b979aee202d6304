//! The errors of reading the file of an import.

use std::io::{self, Read};

use oprc_text::InvalidText;

use crate::failure::{Failure, cannot_read};

pub(super) const ENCODING_HINT: &str =
    "save the file as UTF-8, or name its encoding, such as --encoding windows-1252";

/// A reader without bytes. It returns an earlier error once, if there was one.
pub(super) struct PendingError(pub(super) Option<io::Error>);

impl Read for PendingError {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        self.0.take().map_or(Ok(0), Err)
    }
}

/// The failure for an error of the input's reader.
pub(super) fn unreadable(error: io::Error) -> Failure {
    match InvalidText::of(&error) {
        Some(InvalidText { line, encoding }) => Failure::Unsuccessful(
            format!("line {line}: the text is not valid {encoding}"),
            ENCODING_HINT,
        ),
        None => cannot_read("the input")(error),
    }
}
