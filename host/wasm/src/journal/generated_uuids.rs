//! The UUIDs that a run has generated. They differ between the attempts of a task.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use regex::bytes::Regex;
use uuid::{Builder, Uuid};

/// The UUIDs that are remembered of one run.
const GENERATED_UUIDS_MAX: usize = 10_000;

/// A UUID of version 4, with or without hyphens.
#[allow(clippy::expect_used, reason = "the pattern is a constant")]
static UUID: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("(?i-u)[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}")
        .expect("the pattern is valid")
});

/// The UUIDs of version 4 that a run can have made of its random bytes. Clones share them.
#[derive(Clone, Default)]
pub struct GeneratedUuids(Arc<Mutex<HashSet<Uuid>>>);

impl GeneratedUuids {
    /// Notes that the guest has asked for exactly as many random bytes as a UUID has.
    pub(crate) fn add(&self, random: [u8; 16]) {
        let mut uuids = self.0.lock();
        if uuids.len() < GENERATED_UUIDS_MAX {
            uuids.insert(Builder::from_random_bytes(random).into_uuid());
        }
    }

    /// Whether `text` contains one of the UUIDs.
    pub fn occur_in(&self, text: &[u8]) -> bool {
        let is_empty = self.0.lock().is_empty();
        !is_empty && self.find_in(text).next().is_some()
    }

    /// The places in `text` that have one of the UUIDs.
    pub(crate) fn find_in(&self, text: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let all = UUID.find_iter(text);
        let generated = all.filter(|uuid| self.contains(uuid.as_bytes()));
        generated.map(|uuid| uuid.range())
    }

    fn contains(&self, text: &[u8]) -> bool {
        Uuid::try_parse_ascii(text).is_ok_and(|uuid| self.0.lock().contains(&uuid))
    }
}
