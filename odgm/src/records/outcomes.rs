//! The stored outcomes of calls, and when they expire.

use oprc_types::wire::Tag;
use prost::encoding::{decode_varint, encode_varint};

use super::commit::{CommitOutcome, StoredOutcome};
use crate::error::OdgmError;

/// The outcome of a committed call, stored under its class, object and invocation id.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredOutcomeRecord {
    /// The last time at which it exists, by the partition's clock. The compaction filter expects
    /// this in the first field.
    #[prost(uint64, tag = "1")]
    pub(crate) expires_ms: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) outcome: CommitOutcome,
    /// The object's version after the commit; none if the object does not exist then.
    #[prost(message, optional, tag = "3")]
    pub(crate) tag: Option<Tag>,
    /// The number of the commit, which grows with its position in the log.
    #[prost(uint64, tag = "4")]
    pub(crate) commit: u64,
}

impl From<StoredOutcomeRecord> for StoredOutcome {
    fn from(record: StoredOutcomeRecord) -> Self {
        Self {
            outcome: record.outcome,
            tag: record.tag,
        }
    }
}

/// One of the short-lived outcomes that share a record, which is called a *pack*. Each of its three
/// parts has its length before it, as a varint. So a search decodes only the outcome that it finds.
#[derive(Clone, Copy)]
pub(crate) struct PackedOutcome<'p> {
    pub(crate) object: &'p [u8],
    pub(crate) invocation: &'p [u8],
    /// An encoded [`StoredOutcomeRecord`].
    pub(crate) record: &'p [u8],
}

impl<'p> PackedOutcome<'p> {
    /// Adds the outcome to the end of a pack.
    pub(crate) fn append_to(self, pack: &mut Vec<u8>) {
        for part in [self.object, self.invocation, self.record] {
            encode_varint(part.len() as u64, pack);
            pack.extend_from_slice(part);
        }
    }

    /// Removes the first outcome of a pack. Returns `None` at its end, and fails if it is damaged.
    pub(crate) fn take(pack: &mut &'p [u8]) -> Result<Option<Self>, OdgmError> {
        if pack.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            object: take_part(pack)?,
            invocation: take_part(pack)?,
            record: take_part(pack)?,
        }))
    }
}

fn take_part<'p>(pack: &mut &'p [u8]) -> Result<&'p [u8], OdgmError> {
    let damaged = || OdgmError::corrupt("a pack of outcomes", "its lengths");
    let bytes = decode_varint(pack).map_err(|_| damaged())? as usize;
    pack.split_off(..bytes).ok_or_else(damaged)
}
