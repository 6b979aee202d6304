//! Changes the journals of workflows. Their size counts for the quota of their class.

use oprc_types::id::ClassId;

use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{JournalEntry, JournalIndex};

/// The index of a journal, which may be empty.
pub(super) fn index(
    messages: &MessageTransaction<'_>,
    workflow: &str,
) -> Result<JournalIndex, OdgmError> {
    let index = messages.get(&keys::JOURNAL_INDEX.raw(workflow))?;
    Ok(index.unwrap_or_default())
}

/// Deletes the entries at the positions `obsolete`, and appends `entries`. Returns the new index.
pub(super) fn write(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    workflow: &str,
    obsolete: &[u64],
    entries: &[JournalEntry],
) -> Result<JournalIndex, OdgmError> {
    let mut index = index(messages, workflow)?;
    let bytes_before = index.bytes.cast_signed();

    for &position in obsolete {
        let key = keys::journal_entry(workflow, position);
        if let Some(entry) = messages.get::<JournalEntry>(&key)? {
            index.remove(position, entry.bytes());
            messages.delete(key);
        }
    }
    for entry in entries {
        let position = index.push(entry.bytes());
        messages.put(keys::journal_entry(workflow, position), entry);
    }

    messages.count_bytes(class, index.bytes.cast_signed() - bytes_before);
    messages.put(keys::JOURNAL_INDEX.raw(workflow), &index);
    Ok(index)
}

/// Deletes a journal.
pub(super) fn delete(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
    workflow: &str,
) -> Result<(), OdgmError> {
    let index = index(messages, workflow)?;
    for position in index.positions() {
        messages.delete(keys::journal_entry(workflow, position));
    }
    messages.count_bytes(class, -index.bytes.cast_signed());
    messages.delete(keys::JOURNAL_INDEX.raw(workflow));
    Ok(())
}
