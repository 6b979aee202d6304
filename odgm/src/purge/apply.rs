//! Deletes the data of purged classes, as their log entries demand.
//!
//! Replicas may apply an entry again after a crash, on the state as it was before the entry. So
//! nothing but entries may delete this data: a commit that is replayed without it would have
//! another result.

use prost::Message as _;
use rocksdb::WriteBatch;

use crate::error::OdgmError;
use crate::locks::{LockWrite, ObjectLocks as _, put_lock};
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{ClassRevisionRecord, ClassUsage, PurgeClass, PurgeState};
use crate::storage::ReplicaState;

/// Adds the changes of a purge to the batch of its entry, except for timers.
///
/// The buckets of the class's outcomes remain, and with them the number of stored outcomes that
/// they account for. They are deleted when they are due.
pub(crate) fn put_purge(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    purge: &PurgeClass,
) -> Result<(), OdgmError> {
    state.cached.stage_purge();

    let space = state.space();
    let class = purge.class;
    let key = space.class_revision(class);
    let before: ClassRevisionRecord = state.db.newest().get(&key)?.unwrap_or_default();

    // The last entry deletes all objects once more, because a durable turn may have ended since the
    // first.
    if before.purge() == PurgeState::None || purge.is_last {
        for prefix in [
            space.class_prefix(class),
            space.class_orphans_prefix(class),
            space.class_outcomes_prefix(class),
            space.class_packs_prefix(class),
            space.class_indexes(class),
            space.class_index_rows_prefix(class),
            space.message_record(&keys::ERASURE_TIME.class(class)),
        ] {
            state.db.delete_all(batch, prefix);
        }
        state.packs.purge(class);

        let objects = ClassUsage {
            object_bytes: state.usage().of(class).object_bytes,
            ..ClassUsage::default()
        };
        state.usage.put(batch, space, [(class, objects.negated())]);
    }

    for object in &purge.locked_objects {
        let ended = LockWrite {
            class,
            object,
            before: state.object_lock(class, object)?,
            after: None,
            inputs: None,
        };
        put_lock(state, batch, &ended);
    }

    let reached = if purge.is_last {
        PurgeState::Complete
    } else {
        PurgeState::Begun
    };
    let after = ClassRevisionRecord {
        revision: purge.revision.max(before.revision),
        purge: before.purge.max(reached as i32),
    };
    batch.put(key, after.encode_to_vec());
    Ok(())
}

#[cfg(test)]
#[path = "apply_tests.rs"]
mod tests;
