//! Commands in the log, with any numbers: each is applied, and the partition works afterwards.

use oprc_types::id::{ClassId, PartitionId};
use proptest::prelude::*;

use super::test_partition::{TestPartition, outgoing};
use super::*;

/// A number, often one at the end of the range.
fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..4_u64, Just(u64::MAX - 1), Just(u64::MAX), any::<u64>()]
}

fn message() -> impl Strategy<Value = Message> {
    prop::sample::select(&["", "r", "q"][..])
        .prop_map(|to| outgoing("s", to, PartitionId(1), "x").message)
}

fn key_list() -> impl Strategy<Value = KeyList> {
    let key = (prop_oneof![number(), Just(50)], number(), 0..2_u32)
        .prop_map(|(at_ms, index, nth)| ReadyKey { at_ms, index, nth });
    prop::collection::vec(key, 0..4).prop_map(|keys| KeyList { keys })
}

fn trim() -> impl Strategy<Value = TrimOutbox> {
    (1..4_u64, number()).prop_map(|(to_partition, through)| TrimOutbox {
        to_partition: PartitionId(to_partition),
        through,
    })
}

fn asynchronous_call() -> impl Strategy<Value = Message> {
    let fields = (message(), number(), "[ab]");
    fields.prop_map(|(message, class, invocation)| Message {
        from_class: String::new(),
        async_invocation: Some(AsyncInvocation {
            class: ClassId(class),
            invocation,
            ..AsyncInvocation::default()
        }),
        ..message
    })
}

fn operation() -> impl Strategy<Value = MessageOperation> {
    let from_partition = prop::sample::select(&[9, u64::MAX][..]).prop_map(PartitionId);
    let accept = (
        from_partition,
        number(),
        prop::collection::vec(message(), 0..4),
        number(),
    )
        .prop_map(
            |(from_partition, first, messages, trimmed)| AcceptMessages {
                from_partition,
                first,
                messages,
                trimmed,
            },
        );
    let fire = (number(), any::<u32>()).prop_map(|(from_ms, limit)| FireTimers { from_ms, limit });
    let listed = key_list().prop_map(|list| PurgeQueues {
        class: ClassId(1),
        queues: list.keys,
    });
    let letter = (number(), 0..2_u32).prop_map(|(index, nth)| DeadLetterKey { index, nth });
    let change = (prop::collection::vec(letter, 0..4), 0..3).prop_map(|(letters, action)| {
        ChangeDeadLetters {
            class: "R".into(),
            letters,
            action,
        }
    });
    let enqueue =
        (asynchronous_call(), number(), number()).prop_map(|(message, calls_max, bytes_max)| {
            EnqueueInvocation {
                message,
                calls_max,
                bytes_max,
            }
        });
    let run = (message(), number(), number(), any::<bool>()).prop_map(
        |(message, through_ms, waiting_max, runs)| RunSchedule {
            class: ClassId(1),
            name: "s".into(),
            through_ms,
            message: runs.then_some(message),
            waiting_max,
        },
    );
    prop_oneof![
        accept.prop_map(MessageOperation::Accept),
        trim().prop_map(MessageOperation::TrimOutbox),
        trim().prop_map(MessageOperation::ReturnOutbox),
        fire.prop_map(MessageOperation::FireTimers),
        listed.prop_map(MessageOperation::PurgeQueues),
        change.prop_map(MessageOperation::ChangeDeadLetters),
        enqueue.prop_map(MessageOperation::Enqueue),
        run.prop_map(MessageOperation::RunSchedule),
        key_list().prop_map(MessageOperation::RunNow),
        key_list().prop_map(MessageOperation::ForgetWorkflows),
    ]
}

/// A partition with a message in its outbox, a timer, a dead letter and a message that waits to
/// run.
fn partition() -> TestPartition {
    let mut partition = TestPartition::new(PartitionId(1));
    for (to_partition, due_ms) in [(2, 0), (1, 50), (1, 0), (1, 0)] {
        partition.send(
            1,
            &OutgoingMessage {
                due_ms,
                ..outgoing("s", "r", PartitionId(to_partition), "x")
            },
        );
    }
    partition
}

proptest! {
    #[test]
    fn commands_with_any_numbers_are_applied(
        commands in prop::collection::vec((number(), operation()), 0..8),
    ) {
        let mut partition = partition();
        for (now_ms, operation) in commands {
            let command = MessageCommand { term: 1, operation: Some(operation) };
            let applied = partition.entry(now_ms, |messages| apply_command(messages, &command, 1));
            prop_assert!(applied.is_ok(), "{:?}", applied);
        }
        let messages = vec![outgoing("s", "r", PartitionId(1), "x").message];
        let batch = AcceptMessages { from_partition: PartitionId(42), first: 1, messages, trimmed: 0 };
        let accepted = partition.command(1, MessageOperation::Accept(batch));
        prop_assert_eq!(accepted, MessageReply::Done(1));
    }
}
