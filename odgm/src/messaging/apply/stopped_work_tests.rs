//! Stopped work is counted by class, and found without reading the work that goes on.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{ClassId, PartitionId};
use oprc_types::wire::JobKind;

use super::job_index;
use super::transaction::MessageTransaction;
use crate::messaging::{Messages, keys};
use crate::records::{DeadLetterKey, DeadLetterRecord, JobAddress, JobRecord, StepFailure};
use crate::storage::PageRange;
use crate::storage::read_meter::bytes_read;
use crate::testing::{TestDataDir, message_entry};

fn add_workflow(messages: &mut MessageTransaction<'_>, class: u64, object: &str, is_paused: bool) {
    let key = keys::job(JobAddress {
        class: ClassId(class),
        kind: JobKind::Workflow,
        object,
        name: object,
    });
    messages.put(key.clone(), &JobRecord::default());
    job_index::update(messages, &key, |job| {
        object.clone_into(&mut job.object);
        job.step_failure = is_paused.then(StepFailure::default);
    })
    .unwrap();
}

/// The bytes that it takes to count and list the paused workflows beside this many that wait.
fn cost_beside(waiting: usize) -> u64 {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    message_entry(&state, 1, 1, |messages| {
        for n in 0..waiting {
            add_workflow(messages, 1, &format!("m{n}"), false);
        }
        for (class, object) in [(1, "a"), (1, "z"), (2, "b")] {
            add_workflow(messages, class, object, true);
        }
    });

    let before = bytes_read();
    let counts = Messages(&state).count_paused_workflows().unwrap();
    assert_eq!(counts, [(ClassId(1), (2, false)), (ClassId(2), (1, false))]);
    let mut after = Vec::new();
    for expected in [("a", true), ("z", false)] {
        let range = PageRange {
            after: &after,
            items: 1,
            bytes: usize::MAX,
        };
        let page = Messages(&state).paused_workflows(ClassId(1), None, range);
        let mut page = page.unwrap();
        let (position, job) = page.items.remove(0);
        assert_eq!((job.object.as_str(), page.more), expected);
        after = position;
    }
    bytes_read() - before
}

#[test]
fn paused_workflows_cost_the_same_beside_many_that_wait() {
    let few = cost_beside(10);
    assert!(few > 0);
    assert_eq!(cost_beside(5_000), few);
}

#[test]
fn many_dead_letters_of_one_class_hide_none_of_the_next() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    message_entry(&state, 1, 1, |messages| {
        for (class, letters) in [("Mail", 1_001), ("Mailer", 2)] {
            for nth in 0..letters {
                let key = keys::dead_letter(class, DeadLetterKey { index: 1, nth });
                messages.put(key, &DeadLetterRecord::default());
            }
        }
    });

    let counts = Messages(&state).count_dead_letters().unwrap();
    let counts: Vec<_> = counts
        .iter()
        .map(|(class, n)| (class.as_str(), *n))
        .collect();
    assert_eq!(counts, [("Mail", (1_000, true)), ("Mailer", (2, false))]);
}
