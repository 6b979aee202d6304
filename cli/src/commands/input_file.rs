//! Reads the input that an argument names.

use std::io::{self, Read as _};
use std::path::Path;

use bytes::Bytes;

use crate::failure::Failure;
use crate::object_address::Source;

/// Reads all bytes of a source.
pub(crate) fn read(source: Source) -> Result<Bytes, Failure> {
    match source {
        Source::Text(text) => Ok(text.into()),
        Source::File(path) => file(&path),
        Source::Stdin => {
            let mut bytes = Vec::new();
            let read = io::stdin().lock().read_to_end(&mut bytes);
            read.map_err(|source| Failure::Read {
                what: "standard input".to_owned(),
                source,
            })?;
            Ok(bytes.into())
        }
    }
}

/// Reads a whole file.
pub(crate) fn file(path: &Path) -> Result<Bytes, Failure> {
    let read = std::fs::read(path);
    read.map(Bytes::from).map_err(|source| Failure::Read {
        what: path.display().to_string(),
        source,
    })
}
