//! Decides what the writes of a run do to the expiry times of their fields.
//!
//! A time belongs to a value:
//!
//! | the run | the time |
//! | --- | --- |
//! | deletes the field | is removed |
//! | sets the field without having read it, which replaces the value | is removed |
//! | sets the field after reading it, which changes the value | stays |
//! | calls `expire`, before or after it sets the field | is the new one |
//! | is an upgrade hook, and [renames](super::renames) the field | moves to the new key |
//!
//! An SDK can tell an assignment from a change also after a read. It then removes the time itself.
//!
//! A cleared collection keeps the records of its times until they are due, because its cost must
//! not grow with their number. No new value gets such a time: no run can have read its field.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use oprc_types::error::Problem;
use oprc_types::id::FieldKey;

use super::renames::Renames;
use crate::changes::buffered_changes::BufferedChanges;
use crate::changes::write_buffer::Lookup;
use crate::turn::snapshot::TurnSnapshot;

/// Why a write of a field keeps its time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    /// The run has read the value.
    Read,
    /// The run has set the time.
    Timed,
}

/// What a run has done with the fields of its object.
#[derive(Default)]
pub(super) struct ValueExpiry {
    /// By the hash of the key, so that a long scan needs little memory.
    uses: HashMap<u64, Use>,
    hasher: RandomState,
    /// Only during the upgrade of an object with expiring fields.
    renames: Option<Box<Renames>>,
}

impl ValueExpiry {
    /// Begins or ends the run of an upgrade hook.
    pub(super) fn set_upgrading(&mut self, snapshot: &TurnSnapshot, is_upgrading: bool) {
        // If the database cannot be read, the hook fails at its first read.
        let follows_renames = is_upgrading && snapshot.has_field_times().unwrap_or(true);
        self.renames = follows_renames.then(Box::default);
    }

    /// Checks the renames of an upgrade hook that has returned.
    ///
    /// # Errors
    /// `conflict` if it is uncertain which field an expiry time belongs to.
    pub(super) fn check_renames(&self) -> Result<(), Problem> {
        let is_timed = |key: &FieldKey| self.use_of(key) == Some(Use::Timed);
        let renames = self.renames.as_ref();
        renames.map_or(Ok(()), |renames| renames.check(is_timed))
    }

    /// Notes that the guest has got the value of a field.
    pub(super) fn read(&mut self, key: &str, value: &[u8]) {
        let hash = self.hasher.hash_one(key);
        self.uses.entry(hash).or_insert(Use::Read);
        if let Some(renames) = &mut self.renames {
            renames.read(key, value);
        }
    }

    /// Notes that the guest has set the time of a field.
    pub(super) fn timed(&mut self, key: &FieldKey) {
        let hash = self.hasher.hash_one(key.as_str());
        self.uses.insert(hash, Use::Timed);
    }

    /// Whether the guest has read a field, or set its time.
    pub(super) fn has_used(&self, key: &FieldKey) -> bool {
        self.use_of(key).is_some()
    }

    fn use_of(&self, key: &FieldKey) -> Option<Use> {
        self.uses.get(&self.hasher.hash_one(key.as_str())).copied()
    }

    /// Precedes the write of `value` to a field.
    ///
    /// # Errors
    /// `write-limit`. The database cannot be read.
    pub(super) fn before_set(
        &mut self,
        snapshot: &TurnSnapshot,
        changes: &mut BufferedChanges,
        key: &FieldKey,
        value: &[u8],
    ) -> Result<(), Problem> {
        let keeps_time = match self.use_of(key) {
            Some(Use::Timed) => true,
            Some(Use::Read) => changes.fields.get(key) != Lookup::Buffered(None),
            None => false,
        };
        if keeps_time || !snapshot.location.has_value_expiry {
            return Ok(());
        }

        let renames = self.renames.as_mut();
        let at_ms = renames.and_then(|renames| renames.set(key, value));
        change_time(snapshot, changes, key, at_ms)
    }

    /// Precedes the deletion of a field that has `value`. `was_used` is [`Self::has_used`] from
    /// before the deletion has looked the field up.
    ///
    /// # Errors
    /// `write-limit`. The database cannot be read.
    pub(super) fn before_delete(
        &mut self,
        snapshot: &TurnSnapshot,
        changes: &mut BufferedChanges,
        key: &FieldKey,
        value: &[u8],
        was_used: bool,
    ) -> Result<(), Problem> {
        if !snapshot.location.has_value_expiry {
            return Ok(());
        }
        self.uses.remove(&self.hasher.hash_one(key.as_str()));

        if let Some(renames) = self.renames.as_mut().filter(|_| was_used) {
            let at_ms = time_of(snapshot, changes, key)?;
            if let Some(new_key) = renames.delete(key, value, at_ms)
                && self.use_of(&new_key) != Some(Use::Timed)
            {
                change_time(snapshot, changes, &new_key, at_ms)?;
            }
        }
        change_time(snapshot, changes, key, None)
    }

    /// Precedes the clearing of a collection. In an upgrade hook, this deletes the old keys of the
    /// entries that the hook renames.
    ///
    /// # Errors
    /// `write-limit`. The database cannot be read.
    pub(super) fn before_clear(
        &mut self,
        snapshot: &TurnSnapshot,
        changes: &mut BufferedChanges,
        name: &str,
    ) -> Result<(), Problem> {
        let renames = self.renames.as_mut();
        let Some(renames) = renames.filter(|_| snapshot.location.has_value_expiry) else {
            return Ok(());
        };
        for (key, step) in renames.take_read_entries(name) {
            let hash = self.hasher.hash_one(key.as_str());
            if self.uses.remove(&hash).is_none() {
                continue; // The hook has deleted this entry before.
            }
            let key = FieldKey::parse(&key)?;
            let at_ms = time_of(snapshot, changes, &key)?;
            if let Some(new_key) = renames.delete_read(&key, step, at_ms)
                && self.uses.get(&self.hasher.hash_one(new_key.as_str())) != Some(&Use::Timed)
            {
                change_time(snapshot, changes, &new_key, at_ms)?;
            }
        }
        Ok(())
    }
}

/// When a field expires, with the changes of the run.
///
/// # Errors
/// The database cannot be read.
pub(super) fn time_of(
    snapshot: &TurnSnapshot,
    changes: &BufferedChanges,
    key: &FieldKey,
) -> Result<Option<u64>, Problem> {
    changes.expirations.get_or(key, || {
        if !changes.fields.shows_committed() {
            return Ok(None);
        }
        snapshot.field_time(key.as_str())
    })
}

/// Most fields have no time and get none. They must not count for the limits of the turn.
fn change_time(
    snapshot: &TurnSnapshot,
    changes: &mut BufferedChanges,
    key: &FieldKey,
    at_ms: Option<u64>,
) -> Result<(), Problem> {
    if time_of(snapshot, changes, key)? == at_ms {
        return Ok(());
    }
    let limits = &snapshot.location.limits;
    changes.expirations.set(key.clone(), at_ms, limits)
}
