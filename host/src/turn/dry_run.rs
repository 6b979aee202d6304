//! What the dry run of a state migration leaves with an object's prepared index rows, so that the
//! migration gives the same rows.
//!
//! The result of an upgrade hook depends on these inputs:
//!
//! - The fields of the object. A write discards the prepared rows.
//! - The code, the settings and the configuration. A deployment repeats the dry run unless the rows
//!   have the same [`DryRun::hook`]. After any other change, queries wait for the migration.
//! - The clock and the random numbers. The migration gets those of the dry run.
//! - Other objects and servers. A hook that reads these prepares no rows.

use bytes::Bytes;
use oprc_odgm::Partition;
use oprc_types::catalog::Class;
use oprc_types::error::Problem;
use oprc_types::id::{Digest, ObjectId};
use oprc_types::wire::Consistency;
use oprc_wasm::journal::UpgradeInputs;
use uuid::Uuid;

/// One dry run of an upgrade hook on several objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DryRun {
    /// The digest of the code, the settings and the configuration.
    pub(crate) hook: [u8; 32],
    /// In milliseconds since the Unix epoch.
    start_ms: u64,
    /// The secret from which the random numbers of each object are derived.
    seed: [u8; 32],
}

impl DryRun {
    /// A dry run with new random numbers.
    pub(crate) fn new(hook: &Digest, start_ms: u64) -> Self {
        let random = [Uuid::new_v4(), Uuid::new_v4()].map(Uuid::into_bytes);
        Self {
            hook: *hook.as_bytes(),
            start_ms,
            seed: *Digest::of(random.as_flattened()).as_bytes(),
        }
    }

    /// The dry run that has prepared rows for `object` in the indexes of `class`, if there is one.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn of_object(
        partition: &Partition,
        class: &Class,
        object: &ObjectId,
    ) -> Result<Option<Self>, Problem> {
        if class.state_version() <= 1 {
            return Ok(None);
        }
        let reader = partition.query_reader(class.id, &[], Consistency::Stale);
        let stored = reader.prepared_by(&class.stored_indexes(), object)?;
        Ok(stored.and_then(|stored| Self::decode(&stored)))
    }

    /// The form in [`oprc_odgm::PrepareRows::hook`].
    pub(crate) fn encode(&self) -> Bytes {
        let start = self.start_ms.to_be_bytes();
        [&self.hook[..], &start, &self.seed].concat().into()
    }

    /// `None` for other bytes, such as the plain digest that version 32 stores.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (hook, rest) = bytes.split_first_chunk()?;
        let (start, seed) = rest.split_first_chunk()?;
        Some(Self {
            hook: *hook,
            start_ms: u64::from_be_bytes(*start),
            seed: seed.try_into().ok()?,
        })
    }

    /// The clock and the random numbers of the hook on one object.
    pub(crate) fn inputs(&self, object: &ObjectId) -> UpgradeInputs {
        let seed = Digest::of(&[&self.seed[..], object.as_str().as_bytes()].concat());
        UpgradeInputs {
            start_ms: self.start_ms,
            seed: *seed.as_bytes(),
        }
    }
}
