//! Finds the packs that contain a partition's short-lived outcomes, without the database.
//!
//! The outcomes of a class that expire at about the same time form a *window*. Its packs and its
//! part of the index expire together, so expiry costs nothing for each outcome. The number of a
//! pack is the number of outcomes before it in its window.
//!
//! `apply` decides by this index, so it must equal the stored packs before each entry. It is loaded
//! whenever a replica generation comes into use. An entry changes it before the database: a reader
//! in between gets the key of a pack that does not exist yet, and so finds no outcome.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use oprc_types::id::ClassId;
use parking_lot::Mutex;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::error::OdgmError;
use crate::records::PackedOutcome;
use crate::storage::key_encoding::last_number;
use crate::storage::key_layout::{KeySpace, pack_end_ms};
use crate::storage::scan::ScanSource;

/// The length of a window; a power of two. A search visits each window of its class. This number is
/// part of the log's meaning.
const WINDOW_MS: u64 = 1 << 14;
/// A window with this many outcomes gets no further pack, which bounds its memory to 4.5 MiB. This
/// number is part of the log's meaning. Unit tests can reach theirs.
const WINDOW_OUTCOMES_MAX: usize = if cfg!(test) { 500 } else { 450_000 };

/// Names the outcomes of a class that expire shortly before `end_ms`, or at that time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WindowId {
    pub(crate) class: ClassId,
    pub(crate) end_ms: u64,
}

impl WindowId {
    /// The window of an outcome that expires at this time.
    pub(crate) fn of(class: ClassId, expires_ms: u64) -> Self {
        let end_ms = expires_ms | (WINDOW_MS - 1);
        Self { class, end_ms }
    }
}

/// The number of each outcome's pack, by the hash of its call. If another call has taken the hash,
/// the outcome is under the next free number.
#[derive(Default)]
struct Window(HashMap<u32, u32>);

impl Window {
    fn add_pack(&mut self, number: u64, mut pack: &[u8]) -> Result<(), OdgmError> {
        while let Some(outcome) = PackedOutcome::take(&mut pack)? {
            self.insert(call_hash(outcome.object, outcome.invocation), number as u32);
        }
        Ok(())
    }

    fn insert(&mut self, mut hash: u32, pack: u32) {
        loop {
            if let Entry::Vacant(free) = self.0.entry(hash) {
                free.insert(pack);
                return;
            }
            hash = hash.wrapping_add(1);
        }
    }

    /// The packs that may have a call with this hash.
    fn packs(&self, hash: u32) -> impl Iterator<Item = u32> {
        (0..u32::MAX).map_while(move |step| self.0.get(&hash.wrapping_add(step)).copied())
    }
}

/// Gateways choose the ids of these calls at random, so no client can cause collisions.
fn call_hash(object: &[u8], invocation: &[u8]) -> u32 {
    xxh3_64_with_seed(invocation, xxh3_64(object)) as u32
}

/// The windows of a partition that have not expired.
#[derive(Default)]
pub(crate) struct PackIndex(Mutex<BTreeMap<WindowId, Window>>);

impl PackIndex {
    /// Reads the packs of a replica generation that comes into use.
    pub(crate) fn load(&self, source: ScanSource<'_>, space: KeySpace) -> Result<(), OdgmError> {
        let clock_ms = source.number(&space.retention())?;
        let classes = source.numbers_after(&space.packs_prefix())?;
        let damaged = || OdgmError::corrupt("a pack of outcomes", "its key");

        let mut windows = BTreeMap::<WindowId, Window>::new();
        for class in classes.into_iter().map(ClassId) {
            let mut packs = source.range(space.live_packs(class, clock_ms)).uncached();
            while let Some((key, pack)) = packs.next_record()? {
                let end_ms = pack_end_ms(key).ok_or_else(damaged)?;
                let window = windows.entry(WindowId { class, end_ms }).or_default();
                window.add_pack(last_number(key)?, pack)?;
            }
        }

        *self.0.lock() = windows;
        Ok(())
    }

    /// Whether the window may get another pack.
    pub(crate) fn has_capacity(&self, id: WindowId) -> bool {
        let windows = self.0.lock();
        windows
            .get(&id)
            .is_none_or(|window| window.0.len() < WINDOW_OUTCOMES_MAX)
    }

    /// Adds a pack to a window, and returns its number. Fails if the pack is damaged.
    pub(crate) fn add(&self, id: WindowId, pack: &[u8]) -> Result<u64, OdgmError> {
        let mut windows = self.0.lock();
        let window = windows.entry(id).or_default();
        let number = window.0.len() as u64;
        window.add_pack(number, pack)?;
        Ok(number)
    }

    /// The keys of the packs that may have the outcome of a call. A new call rarely has any.
    pub(crate) fn find(
        &self,
        space: KeySpace,
        class: ClassId,
        object: &str,
        invocation: &str,
    ) -> Vec<Vec<u8>> {
        let hash = call_hash(object.as_bytes(), invocation.as_bytes());
        let of_class = WindowId::of(class, 0)..=WindowId::of(class, u64::MAX);

        let mut keys = Vec::new();
        for (id, window) in self.0.lock().range(of_class) {
            for number in window.packs(hash) {
                keys.push(space.pack(class, id.end_ms, number.into()));
            }
        }
        keys
    }

    /// Removes the windows that the clock has passed.
    pub(crate) fn expire(&self, clock_ms: u64) {
        self.0.lock().retain(|id, _| id.end_ms >= clock_ms);
    }

    /// Removes the windows of a class whose packs are deleted.
    pub(crate) fn purge(&self, class: ClassId) {
        self.0.lock().retain(|id, _| id.class != class);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_with_the_same_hash_are_all_found_and_counted() {
        let calls = [(u32::MAX, 1), (u32::MAX, 2), (0, 3), (u32::MAX, 4)];
        let mut window = Window::default();
        for (hash, pack) in calls {
            window.insert(hash, pack);
        }

        assert_eq!(window.0.len(), calls.len());
        for (hash, pack) in calls {
            assert!(window.packs(hash).any(|found| found == pack));
        }
        assert_eq!(window.packs(3).count(), 0);
    }
}
