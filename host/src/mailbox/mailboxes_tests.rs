//! The order and the limits of the calls in a mailbox.

#![allow(clippy::unwrap_used)]

use super::*;
use futures::FutureExt as _;
use oprc_types::id::ClassId;

fn object() -> ObjectId {
    ObjectId::parse("alice").unwrap()
}

#[tokio::test]
async fn turns_run_one_at_a_time_in_arrival_order() {
    let mailboxes = Mailboxes::new();
    let first = mailboxes
        .enter(ClassId(1), &object(), QueuedCall::default())
        .await
        .unwrap();
    let second_object = object();
    let mut second = Box::pin(mailboxes.enter(ClassId(1), &second_object, QueuedCall::default()));
    let mut third = Box::pin(mailboxes.enter(ClassId(1), &second_object, QueuedCall::default()));
    assert!((&mut second).now_or_never().is_none());
    assert!((&mut third).now_or_never().is_none());
    drop(first);
    assert!(
        (&mut third).now_or_never().is_none(),
        "the second came first"
    );
    let second = second.await.unwrap();
    drop(second);
    third.await.unwrap();
}

#[tokio::test]
async fn other_objects_and_classes_do_not_wait() {
    let mailboxes = Mailboxes::new();
    let _alice = mailboxes
        .enter(ClassId(1), &object(), QueuedCall::default())
        .await
        .unwrap();
    let _bob = mailboxes
        .enter(
            ClassId(1),
            &ObjectId::parse("bob").unwrap(),
            QueuedCall::default(),
        )
        .await
        .unwrap();
    let _other_class = mailboxes
        .enter(ClassId(2), &object(), QueuedCall::default())
        .await
        .unwrap();
}

#[tokio::test]
async fn released_turn_is_taken_again_behind_the_next_call() {
    let mailboxes = Mailboxes::new();
    let object = object();
    let mut first = mailboxes
        .enter(ClassId(1), &object, QueuedCall::default())
        .await
        .unwrap();
    let pipeline = Arc::downgrade(first.pipeline());
    let guard = first.guard();
    first.release_turn();
    let second = mailboxes
        .enter(ClassId(1), &object, QueuedCall::default())
        .await
        .unwrap();
    let mut again = Box::pin(first.take_turn());
    assert!((&mut again).now_or_never().is_none());
    drop(second);
    again.await.unwrap();
    drop(first);
    // a commit in flight keeps what the next turn starts from
    let next = mailboxes
        .enter(ClassId(1), &object, QueuedCall::default())
        .await
        .unwrap();
    assert!(std::ptr::eq(next.pipeline().as_ref(), guard.pipeline()));
    drop(next);
    drop(guard);
    assert!(
        mailboxes.shards.iter().all(|shard| shard.lock().is_empty())
            && pipeline.upgrade().is_none()
    );
}

#[tokio::test]
async fn exactly_1024_calls_may_wait_and_all_slots_come_back() {
    let mailboxes = Mailboxes::new();
    let object = object();
    let running = mailboxes
        .enter(ClassId(1), &object, QueuedCall::default())
        .await
        .unwrap();
    let mut waiting = Vec::new();
    for _ in 0..MAILBOX_CALLS_MAX {
        let mut call = Box::pin(mailboxes.enter(ClassId(1), &object, QueuedCall::default()));
        assert!((&mut call).now_or_never().is_none());
        waiting.push(call);
    }
    assert_eq!(
        mailboxes.counts(),
        MailboxCounts {
            mailboxes: 1,
            waiting: MAILBOX_CALLS_MAX
        }
    );
    let rejected = mailboxes
        .enter(ClassId(1), &object, QueuedCall::default())
        .await
        .err()
        .unwrap();
    assert_eq!(
        (rejected.kind(), rejected.retry_after_ms),
        (Code::Overloaded, RETRY_AFTER_MS)
    );
    waiting.pop(); // one call is cancelled: its slot is free again
    let mut again = Box::pin(mailboxes.enter(ClassId(1), &object, QueuedCall::default()));
    assert!((&mut again).now_or_never().is_none());
    drop((again, waiting, running));
    assert!(mailboxes.shards.iter().all(|shard| shard.lock().is_empty()));
}
