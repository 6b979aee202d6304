//! Writes a whole object as one line of an export, straight from its stored bytes.
//! `docs/operate/export.md` describes the format.
//!
//! The command line's `Line` defines the format. It reads all lines, and writes those of the
//! objects that it reads page by page. Both write the same bytes for the same object.

use std::collections::BTreeMap;

use crate::catalog::{STATE_VERSION_FIELD, stored_state_version};
use crate::json::{write_name, write_string};
use crate::portable_json::{is_portable, write_exact};

/// One version of an object. Times are milliseconds since the Unix epoch.
pub struct ExportLine<'a> {
    /// The id of the object.
    pub id: &'a str,
    /// The keys and the stored values of all its fields, in key order.
    pub fields: &'a [(&'a str, &'a [u8])],
    /// When those of `fields` expire that have a time.
    pub expires_at_ms: &'a BTreeMap<String, u64>,
    /// When the object expires.
    pub object_expires_at_ms: Option<u64>,
}

impl ExportLine<'_> {
    /// Appends the line, without a line break.
    pub fn write(&self, out: &mut Vec<u8>) {
        let version = self.state_version();
        let is_field = |key: &str| version.is_none() || key != STATE_VERSION_FIELD;

        out.extend_from_slice(b"{\"id\":");
        write_string(out, self.id);
        out.extend_from_slice(b",\"state_version\":");
        write_number(out, version.unwrap_or(1).into());
        if let Some(at_ms) = self.object_expires_at_ms {
            out.extend_from_slice(b",\"object_expires_at_ms\":");
            write_number(out, at_ms);
        }

        let mut entries = Vec::new();
        out.extend_from_slice(b",\"fields\":{");
        for &(key, value) in self.fields.iter().filter(|(key, _)| is_field(key)) {
            if let Some((collection, entry)) = key.split_once('/') {
                entries.push((collection, entry, value));
            } else {
                write_name(out, key);
                write_exact(out, value);
            }
        }
        out.push(b'}');
        if !entries.is_empty() {
            out.extend_from_slice(b",\"collections\":");
            write_collections(out, entries);
        }

        let times = self.expires_at_ms.iter();
        let mut times = times.filter(|(key, _)| is_field(key)).peekable();
        if times.peek().is_some() {
            out.extend_from_slice(b",\"expires_at_ms\":{");
            for (key, at_ms) in times {
                write_name(out, key);
                write_number(out, *at_ms);
            }
            out.push(b'}');
        }
        out.push(b'}');
    }

    /// `None` if the object has no valid [`STATE_VERSION_FIELD`]. An invalid value stays a field.
    fn state_version(&self) -> Option<u32> {
        let mut fields = self.fields.iter();
        let &(_, value) = fields.find(|(key, _)| *key == STATE_VERSION_FIELD)?;
        let version = stored_state_version(Some(value)).ok();
        version.filter(|_| str::from_utf8(value).is_ok_and(is_portable))
    }
}

/// Writes entries, each with the name of its collection and its own key, as an object of objects.
fn write_collections(out: &mut Vec<u8>, mut entries: Vec<(&str, &str, &[u8])>) {
    // The name `a` precedes `a-b`, although the key `a/x` follows `a-b/x`.
    entries.sort_by_key(|entry| entry.0);
    out.push(b'{');
    for collection in entries.chunk_by(|a, b| a.0 == b.0) {
        write_name(out, collection[0].0);
        out.push(b'{');
        for &(_, key, value) in collection {
            write_name(out, key);
            write_exact(out, value);
        }
        out.push(b'}');
    }
    out.push(b'}');
}

fn write_number(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(number.to_string().as_bytes());
}
