//! Gives each `HashMap` and `HashSet` of a workflow the same order in each replay.
//!
//! The order follows from the map's keys. The standard library asks the host for the first keys,
//! which are the same in all turns of a workflow, and then counts up for each new map. A replay
//! skips the bodies of local steps, and with them the maps that those have created. So each local
//! step records the counter, and a replay advances the counter to the recorded value.
//!
//! The record follows the JSON of the step's value, as one space or tab for each of the counter's
//! lowest bits. That leaves the JSON as it is for all other readers of the journal. A value without
//! a record leaves the counter alone.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};

/// The recorded bits of the counter. A step cannot create half of that many maps.
const COUNTER_BITS: usize = 24;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;
/// Each step leaves this number of keys unused. So a replay still reaches the step's record if it
/// creates a few more maps on the way, or if its code has one more step.
const SPARE_KEYS: u64 = 64;
/// What stands for the bits 0 and 1.
const DIGITS: [u8; 2] = *b" \t";

/// The counter of the standard library, as one turn of a workflow sees it.
pub(super) struct HashKeys {
    /// The counter after the last step, if it was beyond the record of that step. The counter
    /// cannot go back, so the maps that follow have another order than in the recording turn.
    overrun: Cell<Option<u64>>,
}

impl HashKeys {
    /// Must precede all steps.
    pub(super) fn new() -> Self {
        // On WASI 0.1, the first keys are random bytes, which are replayed only outside steps.
        if cfg!(target_env = "p1") {
            skip(1);
        }
        Self {
            overrun: Cell::new(None),
        }
    }

    /// Appends the counter to the value of a step whose body has just run.
    pub(super) fn record(&self, json: &mut Vec<u8>) {
        self.overrun.set(None);
        skip(SPARE_KEYS);
        let counter = next_counter();
        let bits = (0..COUNTER_BITS).rev().map(|bit| counter >> bit & 1);
        json.extend(bits.map(|bit| DIGITS[usize::from(bit == 1)]));
    }

    /// Advances the counter to the record in the value of a step whose body is skipped.
    ///
    /// # Errors
    /// If changed code has created a map with another order on its way to this step.
    pub(super) fn restore(&self, json: &[u8]) -> Result<(), String> {
        let Some(recorded) = recorded_counter(json) else {
            return Ok(());
        };
        let counter = next_counter();
        let overrun = self.overrun.take();
        if overrun.is_some_and(|last| counter != last.wrapping_add(1)) {
            return Err(
                "a HashMap or HashSet before this step has another order than in earlier turns, \
                 because this code has added local steps or maps before that map"
                    .to_owned(),
            );
        }

        let skipped = recorded.wrapping_sub(counter) & COUNTER_MASK;
        if skipped > COUNTER_MASK / 2 {
            self.overrun.set(Some(counter));
        } else {
            skip(skipped);
        }
        Ok(())
    }
}

/// Takes the keys for this number of maps.
fn skip(maps: u64) {
    for _ in 0..maps {
        _ = RandomState::new();
    }
}

/// Takes the keys for one map, and returns the key that counts. Only the `Debug` text of a hasher
/// shows that key.
fn next_counter() -> u64 {
    let text = format!("{:?}", RandomState::new().build_hasher());
    let after_name = text.split_once("k0: ").map(|(_, rest)| rest);
    let counter = after_name.and_then(|rest| rest.split_once(',')?.0.parse().ok());
    counter.expect("this version of Rust hides the keys of its hash maps; run `oprc update-sdk`")
}

fn recorded_counter(json: &[u8]) -> Option<u64> {
    let mut digits = json.last_chunk::<COUNTER_BITS>()?.iter();
    digits.try_fold(0, |counter, digit| {
        Some(counter << 1 | DIGITS.iter().position(|it| it == digit)? as u64)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value whose record is this number of maps ahead of the counter's next value.
    fn value_with_record(maps: i64) -> Vec<u8> {
        let counter = next_counter().wrapping_add_signed(1 + maps) & COUNTER_MASK;
        let bits = format!("{counter:0COUNTER_BITS$b}");
        let record = bits.replace('0', " ").replace('1', "\t");
        format!("7{record}").into_bytes()
    }

    #[test]
    fn record_is_white_space_with_the_counter() {
        let mut json = b"7".to_vec();
        HashKeys::new().record(&mut json);
        let last = next_counter().wrapping_sub(1);
        assert_eq!(recorded_counter(&json), Some(last & COUNTER_MASK));
        assert_eq!(serde_json::from_slice::<u8>(&json).unwrap(), 7);
        assert_eq!(
            recorded_counter(format!("{:?}", " ".repeat(30)).as_bytes()),
            None
        );
    }

    #[test]
    fn replay_counts_the_maps_of_a_skipped_step() {
        let json = value_with_record(1000);
        HashKeys::new().restore(&json).unwrap();
        let last = next_counter().wrapping_sub(1);
        assert_eq!(recorded_counter(&json), Some(last & COUNTER_MASK));
    }

    #[test]
    fn overrun_is_an_error_only_if_a_map_follows_it() {
        for has_map in [false, true] {
            let (keys, json) = (HashKeys::new(), value_with_record(-1));
            keys.restore(&json).unwrap();
            skip(has_map.into());
            assert_eq!(keys.restore(&json).is_err(), has_map);
        }
    }
}
