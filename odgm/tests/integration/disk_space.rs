//! Without space on the disk, messages drain and durable turns end, and neither stores much.

use oprc_odgm::{
    BeginLock, Change, Commit, LockChange, NewInputs, Odgm, OdgmConfig, Partition, ReadyKey,
    SettleAction, SettleMessage,
};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Tag;
use tokio::time::timeout;

use crate::common::hosts::TIMEOUT;
use crate::common::messages::{outgoing, sending, with};
use crate::common::{commit, committed, open};

const ERROR_BYTES: usize = 4_000;

/// Sends a message to each of two objects of class `R`.
async fn send_two(partition: &Partition) {
    let sends = ["a", "b"].map(|to| outgoing("s", to, partition.id(), ""));
    committed(partition, with(partition, "s", sending(sends.into()))).await;
}

/// Makes a dead letter of a message with a large error. Returns how much of the error is stored.
async fn stored_error_bytes(partition: &Partition) -> usize {
    let ready = partition.ready_entries(ReadyKey::default(), 1).unwrap();
    let settle = SettleMessage {
        key: ready[0].key,
        action: SettleAction::Dead as i32,
        problem: Some(Problem {
            error: "1".repeat(ERROR_BYTES),
            ..Problem::new(Code::FunctionError, "failed")
        }),
        ..SettleMessage::default()
    };
    let term = partition.leader_term().unwrap();
    partition.settle(term, settle).await.unwrap();
    let (letters, _) = partition
        .messages()
        .dead_letters("R", None, 9, usize::MAX)
        .unwrap();
    let problem = &letters.last().unwrap().1.problem;
    assert_eq!(problem.kind(), Code::FunctionError);
    problem.error.len()
}

fn holding(partition: &Partition, change: LockChange) -> Commit {
    Commit {
        lock_change: Some(change),
        ..commit(partition, "held", Tag::default(), Change::Keep, Vec::new())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stores_no_errors_inputs_or_empty_objects() {
    let dir = tempfile::tempdir().unwrap();
    let host = open(dir.path()).await;
    let partition = host.partitions().remove(0);
    send_two(&partition).await;
    assert_eq!(stored_error_bytes(&partition).await, ERROR_BYTES);
    let begin = LockChange::Begin(BeginLock::default());
    committed(&partition, holding(&partition, begin)).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
    drop((partition, host));

    let config = OdgmConfig {
        disk_reserve_bytes: Some(u64::MAX),
        ..OdgmConfig::new(dir.path())
    };
    let host = Odgm::open(config).await.unwrap();
    let partition = host.partitions().remove(0);
    assert_eq!(stored_error_bytes(&partition).await, "null".len());
    let inputs = holding(&partition, LockChange::AddInputs(NewInputs::default()));
    let empty = commit(&partition, "new", Tag::default(), Change::Merge, Vec::new());
    for refused in [inputs, empty] {
        let problem = partition.commit(refused).await.unwrap_err();
        assert_eq!(problem.kind(), Code::DiskFull);
    }
    committed(&partition, holding(&partition, LockChange::End(0))).await;
    timeout(TIMEOUT, host.shutdown()).await.unwrap();
}
