//! Reads the text files that users hand to the program: manifests, settings, keys and imports.
//!
//! A file is UTF-8, unless it begins with a byte order mark or the caller names an encoding. The
//! mark selects UTF-8 or UTF-16, and is not part of the text. Invalid bytes are an error, because
//! a replacement character would silently change a password or a name. Nothing is guessed, and
//! line ends stay as they are.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::path::Path;
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult};

/// Size of the buffer for decoded text.
const BUFFER_BYTES: usize = 16 * 1024;

/// Returns the whole text of a file.
///
/// # Errors
/// The file cannot be read, or has [`InvalidText`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    io::read_to_string(TextReader::new(File::open(path)?))
}

/// Returns the content of a PEM file. Only its ASCII sections count, and the comments between them
/// can have any encoding. So the file is read in an encoding that accepts every byte.
///
/// # Errors
/// The file cannot be read, or is not valid in the encoding of its byte order mark.
pub fn read_pem(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let any_bytes = Encoding(encoding_rs::WINDOWS_1252);
    let text = io::read_to_string(TextReader::with_encoding(File::open(path)?, any_bytes));
    text.map(String::into_bytes)
}

/// Returns the text in the bytes of a whole file.
///
/// # Errors
/// [`InvalidText`].
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    io::read_to_string(TextReader::new(bytes))
}

/// A character encoding of the WHATWG Encoding Standard. The default is UTF-8.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

/// A name that no [`Encoding`] has.
#[derive(Debug, thiserror::Error)]
#[error("expected an encoding such as utf-8, utf-16le, windows-1252 or shift_jis")]
pub struct UnknownEncoding;

impl Default for Encoding {
    fn default() -> Self {
        Self(encoding_rs::UTF_8)
    }
}

impl FromStr for Encoding {
    type Err = UnknownEncoding;

    fn from_str(name: &str) -> Result<Self, UnknownEncoding> {
        let encoding = encoding_rs::Encoding::for_label_no_replacement(name.as_bytes());
        encoding.map(Self).ok_or(UnknownEncoding)
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

/// Bytes that are not valid in the encoding of their file. The error does not contain them, because
/// the file can be a secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct InvalidText {
    /// The line of the first invalid byte, counted from 1.
    pub line: u64,
    /// The encoding in which the file was read.
    pub encoding: Encoding,
}

impl InvalidText {
    /// Returns the cause of an error of [`TextReader`], or `None` if its source has failed.
    pub fn of(error: &io::Error) -> Option<Self> {
        error.get_ref()?.downcast_ref().copied()
    }
}

/// Turns a file of any size into UTF-8. It yields all text before the first invalid byte, and then
/// fails with [`InvalidText`].
pub struct TextReader<R> {
    source: BufReader<R>,
    decoder: Decoder,
    buffer: Box<[u8]>,
    /// The part of `buffer` that is decoded and not yet consumed.
    unread: Range<usize>,
    /// The line in which the decoded text ends.
    line: u64,
    rest: Rest,
    /// Whether reading continues after invalid bytes.
    resumes: bool,
}

/// What follows the decoded text.
#[derive(Clone, Copy)]
enum Rest {
    Undecoded,
    Invalid,
    End,
}

impl<R: Read> TextReader<R> {
    /// Reads UTF-8, or the encoding that a byte order mark names.
    pub fn new(source: R) -> Self {
        Self::with_encoding(source, Encoding::default())
    }

    /// Reads `encoding`, or the encoding that a byte order mark names.
    pub fn with_encoding(source: R, encoding: Encoding) -> Self {
        Self {
            source: BufReader::new(source),
            decoder: encoding.0.new_decoder(),
            buffer: vec![0; BUFFER_BYTES].into(),
            unread: 0..0,
            line: 1,
            rest: Rest::Undecoded,
            resumes: false,
        }
    }

    /// Makes the reader fail once for each invalid sequence, and then continue after that sequence.
    #[must_use]
    pub fn resuming(mut self) -> Self {
        self.resumes = true;
        self
    }

    /// Overwrites `buffer` with the next piece of text, which can be empty.
    fn decode_next(&mut self) -> io::Result<()> {
        let bytes = self.source.fill_buf()?;
        let is_last = bytes.is_empty();
        let (result, read, written) =
            self.decoder
                .decode_to_utf8_without_replacement(bytes, &mut self.buffer, is_last);
        self.source.consume(read);

        self.unread = 0..written;
        for &byte in &self.buffer[..written] {
            self.line += u64::from(byte == b'\n');
        }
        self.rest = match result {
            DecoderResult::Malformed(..) => Rest::Invalid,
            DecoderResult::InputEmpty if is_last => Rest::End,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => Rest::Undecoded,
        };
        Ok(())
    }
}

impl<R: Read> BufRead for TextReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.rest {
                Rest::Undecoded => self.decode_next()?,
                Rest::End => break,
                Rest::Invalid => {
                    if self.resumes {
                        self.rest = Rest::Undecoded;
                    }
                    let invalid = InvalidText {
                        line: self.line,
                        encoding: Encoding(self.decoder.encoding()),
                    };
                    return Err(io::Error::new(io::ErrorKind::InvalidData, invalid));
                }
            }
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    fn consume(&mut self, amount: usize) {
        self.unread.start = (self.unread.start + amount).min(self.unread.end);
    }
}

impl<R: Read> Read for TextReader<R> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(target)?;
        self.consume(read);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The text in UTF-8 and in both kinds of UTF-16, each with its byte order mark.
    fn with_marks(text: &str) -> [Vec<u8>; 3] {
        let marked = format!("\u{feff}{text}");
        [
            marked.clone().into_bytes(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn byte_order_mark_selects_the_encoding_and_is_dropped() {
        let long = "é€😀\r\n".repeat(BUFFER_BYTES);
        for text in ["", "a", "a\u{feff}\u{fffd}", &long] {
            assert_eq!(decode(text.as_bytes()).unwrap(), text);
            for bytes in with_marks(text) {
                assert_eq!(decode(&bytes).unwrap(), text);
            }
        }
    }

    #[test]
    fn source_can_pause_inside_a_mark_or_a_character() {
        for bytes in with_marks("é😀") {
            for at in 0..bytes.len() {
                let (first, second) = bytes.split_at(at);
                let text = io::read_to_string(TextReader::new(first.chain(second)));
                assert_eq!(text.unwrap(), "é😀");
            }
        }
    }

    #[test]
    fn pem_file_can_have_a_mark_and_any_comment() {
        let section = "-----BEGIN CERTIFICATE-----\n";
        let latin1 = [b"friendlyName: M\xfcller\n", section.as_bytes()].concat();
        for bytes in with_marks(section).into_iter().chain([latin1]) {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            assert!(read_pem(&file).unwrap().ends_with(section.as_bytes()));
        }
    }

    #[test]
    fn invalid_bytes_are_an_error_with_their_line() {
        for (bytes, expected) in [
            (&b"a\nb\ncaf\xe9\n"[..], "line 3 is not valid UTF-8"),
            (b"cut \xe2\x82", "line 1 is not valid UTF-8"),
            (b"\xff\xfe\n\0\0\xd8a\0", "line 2 is not valid UTF-16LE"),
            (b"\xfe\xff\0a\0", "line 1 is not valid UTF-16BE"),
        ] {
            let error = InvalidText::of(&decode(bytes).unwrap_err()).unwrap();
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn text_before_an_invalid_byte_is_read_and_none_after_it() {
        let mut lines = TextReader::new(&b"a\n\xff\nb\n"[..]).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "a");
        assert!(lines.next().unwrap().is_err());
        assert!(lines.next().unwrap().is_err());
    }

    #[test]
    fn named_encoding_applies_unless_there_is_a_mark() {
        let encoding: Encoding = "Windows-1252".parse().unwrap();
        for bytes in [&b"\x80 caf\xe9"[..], "\u{feff}€ café".as_bytes()] {
            let text = io::read_to_string(TextReader::with_encoding(bytes, encoding));
            assert_eq!(text.unwrap(), "€ café");
        }
        assert!("ansi".parse::<Encoding>().is_err());
    }
}
