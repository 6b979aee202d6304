//! The leader's part of the checks of unique indexes: see [`crate::atomic::unique_keys`].

use oprc_odgm::{Partition, Read, Span, conflict};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::wire::{QueryObjects, QueryPurpose};
use tokio::time::{Instant, timeout_at};

use crate::durable::lock_record::decode_prepared;

/// Waits until the rows of a unique index show the commits that a probe or a listing of its keys
/// depends on. A commit that is published later makes a probe of its own.
///
/// # Errors
/// `yield` if a probe meets the intent of an older run; `not-leader`; `deadline`.
pub(super) async fn await_intents(
    partition: &Partition,
    class: ClassId,
    query: &QueryObjects,
    deadline: Instant,
) -> Result<(), Problem> {
    let conflicts = partition.conflicts(decode_prepared);
    let ended = async {
        if let QueryPurpose::Probe(probe) = query.purpose() {
            let read = Read {
                class,
                objects: Vec::new(),
                span: Some(Span::of_keys(&query.index, &probe.keys)),
            };
            let own_rank = (probe.age, &probe.owner);
            // A younger run that withdraws its intent can publish it again at any time.
            loop {
                let intents = conflicts.intents(Some(read.clone()), &probe.owner)?;
                if intents.is_empty() {
                    return Ok(());
                }
                let mut owners = intents.iter().filter_map(|intent| intent.owner());
                if owners.any(|owner| (owner.age, &owner.id) < own_rank) {
                    return Err(conflict());
                }
                conflicts.wait_for(&intents).await?;
            }
        }
        if query.after.is_empty() {
            // An intent can lead to another intent: a submitted lock to a prepared change.
            for _ in 0..2 {
                conflicts.wait_for(&conflicts.intents(None, "")?).await?;
            }
        }
        Ok(())
    };
    let late = |_| Problem::not_run(Code::Deadline, "another write of the value is not decided");
    timeout_at(deadline, ended).await.map_err(late)?
}
