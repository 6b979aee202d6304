//! Reads the input that an argument names.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use bytes::Bytes;
use oprc_text::TextReader;
use oprc_types::error::{Code, Problem};

use super::address::Source;
use crate::failure::{Failure, Result, cannot_read};

/// Reads all text of a source.
pub(crate) fn text(source: Source) -> Result<String> {
    match source {
        Source::Text(text) => Ok(text),
        Source::File(path) => oprc_text::read(&path).map_err(cannot_read(path.display())),
        Source::Stdin => {
            io::read_to_string(TextReader::new(io::stdin())).map_err(cannot_read("standard input"))
        }
    }
}

/// Reads all bytes of a source that need not be text.
pub(crate) fn read(source: Source) -> Result<Bytes> {
    match source {
        Source::Text(text) => Ok(text.into()),
        Source::File(path) => Ok(fs::read(&path).map_err(cannot_read(path.display()))?.into()),
        Source::Stdin => {
            let mut bytes = Vec::new();
            let read = io::stdin().lock().read_to_end(&mut bytes);
            read.map_err(cannot_read("standard input"))?;
            Ok(bytes.into())
        }
    }
}

/// Reads a whole file of at most `bytes_max`. A file of a foreign project can be a link to a device
/// that has no end.
pub(crate) fn bounded_file(path: &Path, bytes_max: usize) -> Result<Bytes> {
    let what = path.display().to_string();
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(bytes_max as u64 + 1).read_to_end(&mut bytes));
    if let Err(source) = read {
        return Err(Failure::Read { what, source });
    }
    if bytes.len() > bytes_max {
        let detail = format!("the file has more than {bytes_max} bytes");
        let problem = Problem::new(Code::PayloadTooLarge, detail).on("read", what);
        return Err(Failure::Problem(Box::new(problem.into())));
    }
    Ok(bytes.into())
}

/// Reads the text of a [bounded file](bounded_file).
pub(crate) fn bounded_text(path: &Path, bytes_max: usize) -> Result<String> {
    oprc_text::decode(&bounded_file(path, bytes_max)?).map_err(cannot_read(path.display()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn file_is_read_only_up_to_its_limit() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, "four").unwrap();
        assert_eq!(bounded_file(&path, 4).unwrap(), "four");
        for path in [&path, Path::new("/dev/zero")] {
            assert!(matches!(bounded_file(path, 3), Err(Failure::Problem(_))));
        }
    }
}
