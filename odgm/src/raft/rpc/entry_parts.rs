//! Transfers a large log entry to a follower in parts.
//!
//! All groups share one queue to a host, and the mesh delivers its messages in order. With parts,
//! the requests of other groups pass in between, and each part has its own timeout. The follower
//! keeps the parts in memory, so the leader's next attempt continues where the last one has failed.

use bytes::Bytes;
use oprc_types::limits::MIB;
use parking_lot::Mutex;

use super::messages::{Append, AppendParts, Body, DISK_FULL, EntryPart};

const PART_BYTES: usize = MIB;
/// Entries up to this size are sent in one message. This includes all entries with several commits.
const WHOLE_ENTRY_BYTES_MAX: usize = 2 * PART_BYTES;
/// The most that a follower collects. The largest commit has less than half of this.
const ENTRY_BYTES_MAX: usize = 256 * MIB;

/// Whether a request has an entry to be sent in parts. The log reader never combines such an entry
/// with others.
pub(crate) fn is_large(append: &Append) -> bool {
    matches!(&append.entries[..], [entry] if entry.len() > WHOLE_ENTRY_BYTES_MAX)
}

/// Sends the entry of a [large](is_large) request with `exchange`, which returns the reply to a
/// part. Returns the request that makes the follower append the entry.
///
/// # Errors
/// The reason as text: a part got no reply in time, or the follower has lost earlier parts.
pub(crate) async fn send<Reply: Future<Output = Result<Body, String>>>(
    append: Append,
    mut exchange: impl FnMut(EntryPart) -> Reply,
) -> Result<Body, String> {
    let entry = append.entries.first().cloned().unwrap_or_default();
    // The first part is empty: it asks what the follower has.
    let mut range = 0..0;
    while range.start < entry.len() {
        let part = EntryPart {
            term: append.vote.term,
            index: append.first(),
            offset: range.start as u64,
            data: entry.slice(range.clone()),
            needs_space: append.needs_space(),
        };
        let received = match exchange(part).await? {
            Body::Received(received) => usize::try_from(received).unwrap_or(usize::MAX),
            other => return Err(format!("unexpected reply {other:?}")),
        };
        if !(range.end..=entry.len()).contains(&received) {
            let first = append.first();
            return Err(format!(
                "it has {received} bytes of entry {first} after part {range:?}"
            ));
        }
        range = received..entry.len().min(received + PART_BYTES);
    }
    Ok(Body::AppendParts(AppendParts {
        append: Append {
            entries: Vec::new(),
            ..append
        },
        bytes: entry.len() as u64,
    }))
}

/// The parts that a replica has received of one entry.
pub(crate) struct PartBuffer {
    entry: Mutex<Option<PartialEntry>>,
    bytes_max: usize,
}

struct PartialEntry {
    id: EntryId,
    bytes: Vec<u8>,
}

/// A leader never changes an entry during its term, and begins a new term after a restart.
#[derive(Clone, Copy, PartialEq, Eq)]
struct EntryId {
    leader: u64,
    term: u64,
    index: u64,
}

impl Default for PartBuffer {
    fn default() -> Self {
        Self {
            entry: Mutex::default(),
            bytes_max: ENTRY_BYTES_MAX,
        }
    }
}

impl PartBuffer {
    /// Adds a part if it follows the earlier ones. Drops the parts of another entry. Returns the
    /// size of all parts.
    ///
    /// # Errors
    /// The reason as text: the entry is too large, or it needs space on the disk and `has_space` is
    /// false.
    pub(crate) fn add(
        &self,
        leader: u64,
        part: &EntryPart,
        has_space: bool,
    ) -> Result<u64, String> {
        if part.needs_space && !has_space {
            self.clear();
            return Err(DISK_FULL.to_owned());
        }
        let id = EntryId {
            leader,
            term: part.term,
            index: part.index,
        };
        let mut entry = self.entry.lock();
        let known = entry.take().filter(|known| known.id == id);
        let mut bytes = known.map(|known| known.bytes).unwrap_or_default();
        if part.offset == bytes.len() as u64 {
            if bytes.len() + part.data.len() > self.bytes_max {
                return Err(format!(
                    "entry {} has more than {} bytes",
                    id.index, self.bytes_max
                ));
            }
            bytes.extend_from_slice(&part.data);
        }
        let received = bytes.len() as u64;
        *entry = Some(PartialEntry { id, bytes });
        Ok(received)
    }

    /// Returns the request with its entry, and empties the buffer.
    ///
    /// # Errors
    /// The reason as text: parts are missing.
    pub(crate) fn take(&self, leader: u64, parts: AppendParts) -> Result<Append, String> {
        let AppendParts { append, bytes } = parts;
        let id = EntryId {
            leader,
            term: append.vote.term,
            index: append.first(),
        };
        let entry = self.entry.lock().take();
        let entry = entry
            .filter(|entry| entry.id == id && entry.bytes.len() as u64 == bytes)
            .ok_or_else(|| format!("parts of entry {} are missing", id.index))?;
        Ok(Append {
            entries: vec![Bytes::from(entry.bytes)],
            ..append
        })
    }

    /// Drops all parts.
    pub(crate) fn clear(&self) {
        *self.entry.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::ready;

    use super::*;
    use crate::records::LogIdRecord;

    const LEADER: u64 = 1;
    const LARGE_BYTES: usize = WHOLE_ENTRY_BYTES_MAX + 1;

    fn append(bytes: usize) -> Append {
        let mut entry = b"abc".repeat(bytes.div_ceil(3));
        entry.truncate(bytes);
        Append {
            entries: vec![entry.into()],
            ..Append::default()
        }
    }

    /// Sends a large entry over a link that delivers `parts_max` parts, but not the reply to the
    /// last one.
    async fn attempt(buffer: &PartBuffer, parts_max: usize) -> Result<AppendParts, String> {
        let mut parts = 0;
        let exchange = |part| {
            parts += 1;
            let reply = buffer.add(LEADER, &part, true).map(Body::Received);
            ready(if parts < parts_max {
                reply
            } else {
                Err("lost".to_owned())
            })
        };
        match send(append(LARGE_BYTES), exchange).await? {
            Body::AppendParts(parts) => Ok(parts),
            _ => panic!("the follower knows parts"),
        }
    }

    #[test]
    fn only_entries_past_the_limit_are_sent_in_parts() {
        assert!(!is_large(&append(WHOLE_ENTRY_BYTES_MAX)));
        assert!(is_large(&append(LARGE_BYTES)));
    }

    #[tokio::test]
    async fn next_attempt_continues_the_transfer() {
        let buffer = PartBuffer::default();
        assert!(attempt(&buffer, 3).await.is_err());
        let parts = attempt(&buffer, 3).await.unwrap();
        assert!(buffer.take(LEADER, parts).unwrap() == append(LARGE_BYTES));
    }

    #[tokio::test]
    async fn incomplete_or_other_entry_is_not_appended() {
        let changes: [fn(&mut AppendParts); 3] = [
            |parts| parts.bytes += 1,
            |parts| parts.append.prev = Some(LogIdRecord::default()),
            |parts| parts.append.vote.term += 1,
        ];
        let buffer = PartBuffer::default();
        for change in changes {
            let mut parts = attempt(&buffer, usize::MAX).await.unwrap();
            change(&mut parts);
            assert!(buffer.take(LEADER, parts).is_err());
        }
        let parts = attempt(&buffer, usize::MAX).await.unwrap();
        assert!(buffer.take(LEADER + 1, parts).is_err());
    }

    #[tokio::test]
    async fn follower_collects_up_to_its_limit() {
        for (bytes_max, is_accepted) in [(LARGE_BYTES, true), (LARGE_BYTES - 1, false)] {
            let buffer = PartBuffer {
                bytes_max,
                ..PartBuffer::default()
            };
            assert_eq!(attempt(&buffer, usize::MAX).await.is_ok(), is_accepted);
        }
    }

    #[tokio::test]
    async fn transfer_ends_if_the_follower_reports_an_impossible_size() {
        for bytes in [0, LARGE_BYTES as u64 + 1] {
            let exchange = |_| ready(Ok(Body::Received(bytes)));
            assert!(send(append(LARGE_BYTES), exchange).await.is_err());
        }
    }

    #[tokio::test]
    async fn full_disk_rejects_the_first_part_unless_the_majority_is_full() {
        for (majority_is_full, expected) in [(false, (Some(DISK_FULL), 1)), (true, (None, 4))] {
            let buffer = PartBuffer::default();
            let mut parts = 0;
            let exchange = |part| {
                parts += 1;
                ready(buffer.add(LEADER, &part, false).map(Body::Received))
            };
            let append = Append {
                majority_is_full,
                ..append(LARGE_BYTES)
            };
            let refusal = send(append, exchange).await.err();
            assert_eq!((refusal.as_deref(), parts), expected);
        }
    }
}
