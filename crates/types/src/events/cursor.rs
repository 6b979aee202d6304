//! Event ids: positions in the event logs of partitions.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::id::{ClassId, PartitionId};
use crate::limits::GRID_PARTITIONS_MAX;

const VERSION: u8 = 1;
/// The length of the longest id: all partitions of the largest grid, with the largest numbers.
const ID_BYTES_MAX: usize = (GRID_PARTITIONS_MAX as usize * 20 + 16) * 4 / 3;

/// A position in the event logs of some partitions.
///
/// Its text is the id of an event, which is opaque to clients. It is the base64url form of a
/// version, the number of the class, and two numbers for each partition: the difference of its id
/// to the previous one, and the number of its last event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EventCursor {
    /// The number of the class. A class that is deployed after a purge has the same name but other
    /// events.
    pub class: ClassId,
    /// The number of the last event, by partition.
    pub positions: BTreeMap<PartitionId, u64>,
}

/// The text is not the id of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is not the id of an event")]
pub struct InvalidCursor;

impl EventCursor {
    /// A position in one partition.
    pub fn single(class: ClassId, partition: PartitionId, seq: u64) -> Self {
        Self {
            class,
            positions: BTreeMap::from([(partition, seq)]),
        }
    }

    /// The position as the id of an event.
    pub fn id(&self) -> String {
        let mut bytes = vec![VERSION];
        write_varint(&mut bytes, self.class.0);
        let mut before = 0;
        for (partition, seq) in &self.positions {
            write_varint(&mut bytes, partition.0 - before);
            write_varint(&mut bytes, *seq);
            before = partition.0;
        }
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Parses the id of an event.
    ///
    /// # Errors
    /// [`InvalidCursor`] for any other text.
    pub fn parse(id: &str) -> Result<Self, InvalidCursor> {
        if id.len() > ID_BYTES_MAX {
            return Err(InvalidCursor);
        }
        let bytes = URL_SAFE_NO_PAD.decode(id).map_err(|_| InvalidCursor)?;
        let mut rest = bytes.strip_prefix(&[VERSION]).ok_or(InvalidCursor)?;
        let class = ClassId(read_varint(&mut rest)?);
        let mut positions = BTreeMap::new();
        let mut before: u64 = 0;
        while !rest.is_empty() {
            let partition = before
                .checked_add(read_varint(&mut rest)?)
                .ok_or(InvalidCursor)?;
            if positions
                .insert(PartitionId(partition), read_varint(&mut rest)?)
                .is_some()
            {
                return Err(InvalidCursor);
            }
            before = partition;
        }
        if positions.is_empty() {
            Err(InvalidCursor)
        } else {
            Ok(Self { class, positions })
        }
    }
}

/// Appends a number in LEB128: seven bits per byte, the lowest first.
fn write_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn read_varint(rest: &mut &[u8]) -> Result<u64, InvalidCursor> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let (&byte, tail) = rest.split_first().ok_or(InvalidCursor)?;
        *rest = tail;
        let bits = u64::from(byte & 0x7f);
        if shift == 63 && bits > 1 {
            return Err(InvalidCursor);
        }
        number |= bits << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(InvalidCursor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn ids_are_short_and_never_change() {
        assert_eq!(
            EventCursor::single(ClassId(1), PartitionId(3), 300).id(),
            "AQEDrAI"
        );
        let positions: BTreeMap<PartitionId, u64> = (1..=16)
            .map(|partition| (PartitionId(partition), 1_000_000))
            .collect();
        assert!(
            EventCursor {
                class: ClassId(1),
                positions
            }
            .id()
            .len()
                < 100
        );
        let positions = (0..u64::from(GRID_PARTITIONS_MAX))
            .map(|n| (PartitionId(u64::MAX - 300 + n), u64::MAX))
            .collect();
        let largest = EventCursor {
            class: ClassId(u64::MAX),
            positions,
        };
        assert_eq!(EventCursor::parse(&largest.id()), Ok(largest));
    }

    #[test]
    fn invalid_event_ids_are_rejected() {
        let long = "A".repeat(ID_BYTES_MAX + 1);
        for bad in [
            "",
            "AQ",
            "AQE",
            "AQED",
            "x y",
            "AgEDrAI",
            "AQEDrA",
            "AQH_____________fwE",
            &long,
        ] {
            assert_eq!(EventCursor::parse(bad), Err(InvalidCursor), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn cursor_survives_round_trip(class: u64, positions: BTreeMap<u64, u64>) {
            prop_assume!(!positions.is_empty());
            let positions = positions.into_iter().map(|(id, seq)| (PartitionId(id), seq));
            let cursor = EventCursor { class: ClassId(class), positions: positions.collect() };
            prop_assert_eq!(EventCursor::parse(&cursor.id()), Ok(cursor));
        }
    }
}
