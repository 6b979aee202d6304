//! The format of an export. `docs/operate/export.md` describes it for users.
//!
//! Files outlive the version that wrote them, so no member may change its meaning. A later version
//! can add members: this one refuses such a line, and does not import half of it.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader, Seek as _, Write};
use std::ops::Not;

use oprc_gateway::documents::FieldDocument;
use oprc_types::catalog::{IMPORT_FIELD, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::error::excerpt;
use oprc_types::id::{FieldKey, ObjectId};
use oprc_types::limits::{FIELD_VALUE_BYTES_MAX, KIB, MIB};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tempfile::SpooledTempFile;

use crate::commands::objects::set::value_bytes;
use crate::failure::{Failure, Result};

/// The size of a line. It bounds the memory also for a file that has no line breaks.
pub(super) const LINE_BYTES_MAX: usize = 16 * MIB;
/// The lines of an object move from memory to a temporary file at this size.
const MEMORY_BYTES_MAX: usize = 256 * KIB;

/// Values by their keys. They stay JSON text, so that numbers keep all their digits.
pub(super) type Values = BTreeMap<String, Box<RawValue>>;

/// An object, or a part of a large one.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with id and fields")]
pub(super) struct Line {
    pub(super) id: String,
    /// The number of lines of the same object before this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) part: Option<u64>,
    /// The next line continues the object.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(super) more: bool,
    pub(super) state_version: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) object_expires_at_ms: Option<u64>,
    pub(super) fields: Values,
    /// The fields with keys of the form `NAME/KEY`, by name. With these apart, `fields` has the
    /// same members in all objects, and a database can make columns of them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) collections: BTreeMap<String, Values>,
    /// The times of fields, by their whole keys.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) expires_at_ms: BTreeMap<String, u64>,
}

/// A field as the cluster stores it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct StoredField {
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    pub(super) expires_at_ms: Option<u64>,
}

impl Line {
    /// Parses a line, without a check of its id and fields. The error says what is wrong.
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(text.trim_ascii_end()).map_err(|error| {
            // The parser sees one line, so its line number would mislead.
            error
                .to_string()
                .replace(" at line 1 column ", " at column ")
        })
    }

    /// Adds a field that the gateway has listed.
    pub(super) fn add(&mut self, field: FieldDocument) {
        let key = field.key;
        let value = field.value.0;
        if key == STATE_VERSION_FIELD
            && let Ok(version) = stored_state_version(Some(value.get().as_bytes()))
        {
            self.state_version = Some(version);
            return;
        }

        if let Some(at_ms) = field.expires_at_ms {
            self.expires_at_ms.insert(key.clone(), at_ms);
        }
        if let Some((name, entry)) = key.split_once('/') {
            let collection = self.collections.entry(name.to_owned()).or_default();
            collection.insert(entry.to_owned(), value);
        } else {
            self.fields.insert(key, value);
        }
    }

    /// All fields, with those of collections. The error names one that cannot be stored.
    pub(super) fn stored_fields(&self) -> Result<Vec<StoredField>, String> {
        let plain = self.fields.iter().map(|(key, json)| (key.clone(), json));
        let mut values: BTreeMap<_, _> = plain.collect();
        for (name, entries) in &self.collections {
            for (entry, json) in entries {
                if values.insert(format!("{name}/{entry}"), json).is_some() {
                    return Err(format!("the field {name}/{entry} appears twice"));
                }
            }
        }
        if let Some(key) = self
            .expires_at_ms
            .keys()
            .find(|key| !values.contains_key(*key))
        {
            return Err(format!(
                "expires_at_ms names {:?}, which is no field",
                excerpt(key)
            ));
        }
        values
            .into_iter()
            .map(|(key, json)| self.stored_field(key, json))
            .collect()
    }

    fn stored_field(&self, key: String, json: &RawValue) -> Result<StoredField, String> {
        FieldKey::parse(&key).map_err(|error| error.to_string())?;
        if key == STATE_VERSION_FIELD {
            return Err(format!(
                "use the member state_version in place of the field {key}"
            ));
        }
        let value = value_bytes(json).ok_or_else(|| {
            format!("the field {key} has a single member with $, but no valid $text or $base64")
        })?;
        if value.len() > FIELD_VALUE_BYTES_MAX {
            return Err(format!(
                "the field {key} has more than {FIELD_VALUE_BYTES_MAX} bytes"
            ));
        }
        Ok(StoredField {
            expires_at_ms: self.expires_at_ms.get(&key).copied(),
            key,
            value,
        })
    }
}

/// The lines of one object. Nothing is written to the file or the cluster before all of them are
/// here, and an object can be larger than the memory.
///
/// All methods fail if the temporary file cannot be used.
pub(super) struct ObjectLines {
    pub(super) id: ObjectId,
    pub(super) state_version: Option<u32>,
    pub(super) expires_at_ms: Option<u64>,
    /// The values come from an export, so the server checks them leniently.
    pub(super) was_stored: bool,
    /// The object has the [`IMPORT_FIELD`].
    pub(super) is_unfinished: bool,
    /// The number of lines.
    pub(super) count: u64,
    /// Their size.
    pub(super) bytes: usize,
    text: SpooledTempFile,
}

impl ObjectLines {
    pub(super) fn new(id: ObjectId) -> Self {
        Self {
            id,
            state_version: None,
            expires_at_ms: None,
            was_stored: false,
            is_unfinished: false,
            count: 0,
            bytes: 0,
            text: SpooledTempFile::new(MEMORY_BYTES_MAX),
        }
    }

    /// Appends a line.
    pub(super) fn push(&mut self, line: &Line) -> Result<()> {
        let mut text = serde_json::to_vec(line).map_err(io::Error::from)?;
        text.push(b'\n');
        self.text.write_all(&text).map_err(temporary_file)?;

        self.state_version = line.state_version.or(self.state_version);
        // An export states the version of each object.
        self.was_stored |= line.state_version.is_some();
        self.expires_at_ms = line.object_expires_at_ms.or(self.expires_at_ms);
        self.is_unfinished |= line.fields.contains_key(IMPORT_FIELD);
        self.count += 1;
        self.bytes += text.len();
        Ok(())
    }

    /// Writes all lines to `out`.
    pub(super) fn copy_to(mut self, out: &mut impl Write) -> Result<()> {
        self.text.rewind().map_err(temporary_file)?;
        io::copy(&mut self.text, out)?;
        Ok(())
    }

    /// Reads the fields, those of one line at a time.
    pub(super) fn fields(&mut self) -> Result<impl Iterator<Item = Result<Vec<StoredField>>>> {
        self.text.rewind().map_err(temporary_file)?;
        Ok(BufReader::new(&mut self.text).split(b'\n').map(|text| {
            let line = Line::parse(&text.map_err(temporary_file)?);
            line.and_then(|line| line.stored_fields())
                .map_err(|reason| Failure::operation("reading an object", reason))
        }))
    }
}

fn temporary_file(error: io::Error) -> Failure {
    Failure::operation("keeping a large object in a temporary file", error)
}
