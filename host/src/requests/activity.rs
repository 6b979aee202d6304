//! The stopped work and the recent calls of all classes on this host.
//!
//! Consoles ask for this every few seconds. So it reads what the leader has stored, without the
//! confirmation of a majority, which would wake each idle Raft group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use oprc_odgm::Partition;
use oprc_types::error::Problem;
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::wire::{HostActivity, StoppedWork};

use crate::durable::registry::{LockKey, RecoveryState};
use crate::executor::TurnExecutor;

/// Summarises the calls on this host, and the stopped work in those of `partitions` that it leads.
///
/// # Errors
/// The database cannot be read.
pub(crate) async fn read_activity(
    turns: &TurnExecutor,
    mut partitions: Vec<Arc<Partition>>,
) -> Result<HostActivity, Problem> {
    partitions.retain(|partition| partition.serving_term().is_ok());
    let catalog = turns.locator.catalog();
    let classes = catalog.classes.iter();
    let names = classes
        .map(|class| (class.id, class.name.as_str()))
        .collect();

    let mut stopped = BTreeMap::new();
    for partition in &partitions {
        add_stopped_work(turns, partition, &names, &mut stopped)?;
        tokio::task::yield_now().await;
    }
    let with_class = |(class, work)| StoppedWork { class, ..work };
    Ok(HostActivity {
        partitions: partitions.iter().map(|partition| partition.id()).collect(),
        stopped: stopped.into_iter().map(with_class).collect(),
        calls: turns.metrics.calls.recent_totals(&catalog),
    })
}

/// Adds to the counts by the name of the class. Workflows and locks of a removed class are left
/// out, as in listings.
fn add_stopped_work(
    turns: &TurnExecutor,
    partition: &Partition,
    names: &HashMap<ClassId, &str>,
    stopped: &mut BTreeMap<String, StoppedWork>,
) -> Result<(), Problem> {
    let messages = partition.messages();
    for (class, (count, more)) in messages.count_paused_workflows()? {
        if let Some(&name) = names.get(&class).filter(|_| count > 0) {
            let work = stopped.entry(name.to_owned()).or_default();
            work.paused_workflows += count;
            work.more |= more;
        }
    }

    for (name, (count, more)) in messages.count_dead_letters()? {
        let work = stopped.entry(name.to_string()).or_default();
        work.dead_letters += count;
        work.more |= more;
    }

    for (class, object) in partition.locked_ids(None, usize::MAX) {
        let Some(&name) = names.get(&class) else {
            continue;
        };
        let key = LockKey {
            partition: partition.id(),
            class,
            name: ClassName::parse(name)?,
            object: ObjectId::parse(&object)?,
        };
        let turn = turns.durable.unfinished.get(&key);
        if turn.is_some_and(|turn| turn.runs().state == RecoveryState::Paused) {
            stopped.entry(name.to_owned()).or_default().paused_locks += 1;
        }
    }
    Ok(())
}
