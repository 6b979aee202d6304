//! The timers of objects in the state database.

use std::ops::Range;

use super::apply::{
    Message, MessageStore as _, ReadyKey, TimerNameRecord, TimerRecord, message_keys,
};
use crate::error::OdgmError;
use crate::storage::group_state::{GroupState, decode};

/// A message with a name that is not due yet, or that waits because a turn holds its object.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedTimer {
    /// The name, unique for the object.
    pub name: String,
    /// When it is due, by the partition's clock.
    pub due_ms: u64,
    /// The message.
    pub message: Message,
}

/// A timer without its message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimerEntry {
    pub(crate) key: ReadyKey,
    /// The number of the sender's class.
    pub(crate) class: u64,
}

/// The part of a [`TimerRecord`] that searches need. Decoding skips the message.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct TimerHeader {
    #[prost(uint64, tag = "2")]
    class: u64,
}

impl GroupState {
    /// The first timers in a range of keys: up to `items`, and no more after their size has reached `bytes`.
    pub(crate) fn timer_entries(
        &self,
        keys: Range<ReadyKey>,
        items: usize,
        bytes: usize,
    ) -> Result<Vec<TimerEntry>, OdgmError> {
        let space = self.space();
        let skip = space.message_record(&[]).len();
        let key = |key| space.message_record(&message_keys::timer(key));
        let mut entries = Vec::new();
        let mut stored = self
            .db
            .newest()
            .scan_between(key(keys.start)..key(keys.end));
        let mut total = 0;
        while let Some((key, value)) = stored.item() {
            let key = message_keys::parse_timer(&key[skip..])
                .ok_or_else(|| OdgmError::corrupt("a timer", "its key"))?;
            let TimerHeader { class } = decode(value, "a timer")?;
            entries.push(TimerEntry { key, class });
            total += value.len();
            if entries.len() >= items || total >= bytes {
                break; // A step would read the next timer, which can be large.
            }
            stored.advance();
        }
        stored
            .status()
            .map_err(OdgmError::database("read the state"))?;
        Ok(entries)
    }

    /// The due time of the first timer that is due at `from_ms` or later.
    pub(crate) fn first_timer(&self, from_ms: u64) -> Result<Option<u64>, OdgmError> {
        let first = self.first_timer_in(ReadyKey::first_at(from_ms)..ReadyKey::END)?;
        Ok(first.map(|timer| timer.key.at_ms))
    }

    /// The first timer in a range of keys.
    pub(crate) fn first_timer_in(
        &self,
        keys: Range<ReadyKey>,
    ) -> Result<Option<TimerEntry>, OdgmError> {
        Ok(self.timer_entries(keys, 1, usize::MAX)?.pop())
    }

    /// The size of the record of an object's timer; 0 if it has none of this name. Parked timers can have 0 too: only the end
    /// of their hold changes them.
    pub(crate) fn timer_size(
        &self,
        class: u64,
        object: &str,
        name: &str,
    ) -> Result<usize, OdgmError> {
        let key = message_keys::timer_name(class, object, name);
        let Some(TimerNameRecord {
            at_ms,
            index,
            nth,
            bytes,
        }) = self.message_record(&key, "the name of a timer")?
        else {
            return Ok(0);
        };
        if bytes > 0 {
            return Ok(bytes as usize);
        }
        let at = ReadyKey { at_ms, index, nth };
        let key = self.space().message_record(&message_keys::timer(at));
        Ok(self.db.get(&key)?.map_or(0, |record| record.len()))
    }

    /// Returns up to `limit` timers of an object whose names follow `after`, ordered by name, and whether more follow. The page
    /// ends when the size of their messages has reached `bytes`. Timers that delete the object or a field are not listed: names
    /// of others do not begin with a zero byte.
    pub(crate) fn timers_of_object(
        &self,
        class: u64,
        object: &str,
        after: &str,
        limit: usize,
        bytes: usize,
    ) -> Result<(Vec<NamedTimer>, bool), OdgmError> {
        let prefix = message_keys::timer_names_prefix(class, object);
        let from = if after.is_empty() {
            [&prefix[..], &[1]].concat()
        } else {
            [&prefix, after.as_bytes(), &[0]].concat()
        };
        let mut timers = Vec::new();
        let mut total = 0;
        // One more than requested: only then it is known whether others follow.
        for (position, (key, value)) in self
            .scan(&from, &prefix, limit + 1)?
            .into_iter()
            .enumerate()
        {
            if position == limit || total >= bytes {
                return Ok((timers, true));
            }
            let name = String::from_utf8(key[prefix.len()..].to_vec())
                .map_err(|error| OdgmError::corrupt("the name of a timer", error))?;
            let at: ReadyKey = decode(&value, "the name of a timer")?;
            let waiting: Option<TimerRecord> =
                self.message_record(&message_keys::timer(at), "a timer")?;
            let parked = message_keys::parked_timer(class, object, at);
            let timer = match waiting {
                Some(timer) => Some(timer),
                None => self.message_record(&parked, "a timer")?,
            };
            let Some(timer) = timer else {
                continue; // It has fired since its name was read.
            };
            total += timer.outgoing.message.bytes();
            timers.push(NamedTimer {
                name,
                due_ms: at.at_ms,
                message: timer.outgoing.message,
            });
        }
        Ok((timers, false))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::ObjectId;

    use super::*;
    use crate::messaging::apply::{EXPIRY_TIMER, OutgoingMessage, field_timer, send};
    use crate::objects::reader::Reader;
    use crate::testing::{TestDataDir, message_entry};

    /// A message from an object to object `o`, which waits or runs at once.
    fn outgoing(from: &str, due_ms: u64, key: Option<&str>) -> OutgoingMessage {
        let message = Message {
            from_class: "C".into(),
            from_object: from.into(),
            class: "C".into(),
            object: "o".into(),
            method: "m".into(),
            ..Message::default()
        };
        OutgoingMessage {
            message,
            to_group: 1,
            due_ms,
            key: key.map(str::to_owned),
        }
    }

    #[test]
    fn timers_that_delete_the_object_or_a_field_are_not_listed() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        message_entry(&group, 1, 1_000, |messages| {
            send(messages, 1, &OutgoingMessage::expiry("C", "o", 1, 7_000)).unwrap();
            send(
                messages,
                1,
                &OutgoingMessage::field_expiry("C", "o", 1, "k", 8_000),
            )
            .unwrap();
            send(messages, 1, &outgoing("o", 9_000, Some("k"))).unwrap();
        });
        let (timers, _) = group.timers_of_object(1, "o", "", 9, usize::MAX).unwrap();
        assert_eq!(
            timers
                .iter()
                .map(|timer| timer.name.as_str())
                .collect::<Vec<_>>(),
            ["k"]
        );
        let reader = Reader::newest(group.clone());
        let due_ms = |name: &str| {
            reader
                .timer_due_ms(1, &ObjectId::parse("o").unwrap(), name)
                .unwrap()
        };
        assert_eq!(
            (due_ms(EXPIRY_TIMER), due_ms(&field_timer("k"))),
            (Some(7_000), Some(8_000))
        );
    }

    #[test]
    fn size_of_a_large_timer_is_known_without_its_record() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let mut timer = outgoing("o", 9_000, Some("k"));
        timer.message.payload = vec![0; 5_000].into();
        message_entry(&group, 1, 1_000, |messages| {
            send(messages, 1, &timer).unwrap();
        });
        let all = ReadyKey::default()..ReadyKey::END;
        let stored = group.first_timer_in(all).unwrap().unwrap();
        let size = || group.timer_size(1, "o", "k").unwrap();
        assert!(size() > 5_000);
        let mut batch = rocksdb::WriteBatch::default();
        batch.delete(
            group
                .space()
                .message_record(&message_keys::timer(stored.key)),
        );
        group.db().write(batch).unwrap();
        assert!(size() > 5_000);
    }

    #[test]
    fn senders_of_waiting_messages_are_counted() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        message_entry(&group, 1, 1_000, |messages| {
            for (from, due_ms) in [("a", 0), ("a", 0), ("b", 0), ("c", 9_000)] {
                send(messages, 1, &outgoing(from, due_ms, None)).unwrap();
            }
        });
        assert_eq!(
            group.waiting_senders("C", "o", 9).unwrap(),
            2,
            "one timer is not due"
        );
        assert_eq!(group.waiting_senders("C", "o", 1).unwrap(), 1);
        assert_eq!(group.waiting_senders("C", "other", 9).unwrap(), 0);
    }

    #[test]
    fn page_of_an_objects_timers_ends_at_its_number_or_size() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        message_entry(&group, 1, 1_000, |messages| {
            for name in ["a", "b", "c"] {
                send(messages, 1, &outgoing("o", 9_000, Some(name))).unwrap();
            }
        });
        let page = |after, limit, bytes| {
            let (timers, more) = group.timers_of_object(1, "o", after, limit, bytes).unwrap();
            (timers.len(), more)
        };
        assert_eq!(page("", 3, usize::MAX), (3, false));
        assert_eq!(page("", 2, usize::MAX), (2, true));
        assert_eq!(page("", 3, 1), (1, true));
        assert_eq!(page("b", 3, 1), (1, false));
    }
}
