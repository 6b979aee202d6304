//! Says when an object is free for a turn that aborted there, and reserves it if necessary.
//!
//! The turn queues up by its age, so it is the first one after some time. But it has to run again
//! until its call arrives, and the next turn begins meanwhile. Usually the call can wait behind
//! that one. If it has to abort once more, the object is reserved from then on: no other turn
//! begins until the call arrives, or the time is over. An older call is let through, so that two
//! turns never wait for each other's reservations.

use std::time::Duration;

use oprc_types::Backoff;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{AwaitObject, TurnAge};
use tokio::time::timeout;

use super::TurnExecutor;
use crate::durable::registry::LockKey;
use crate::mailbox::turn_queue::TransactionRole;
use crate::mailbox::wait_die::WAIT_MAX;
use crate::mailbox::{MailboxTicket, QueuedCall};

/// How long an object is reserved for a turn that aborted twice. The time doubles with each further
/// one.
const RESERVATION: Backoff = Backoff::from_millis(40, 640);
/// Otherwise the call that the object is reserved for would abort for its own reservation.
const _: () = assert!(RESERVATION.max().as_millis() < WAIT_MAX.as_millis());

/// Waits until an object is free for a turn that aborted there.
///
/// # Errors
/// `not-found` for the class; `not-leader`, `no-quorum` or `unavailable`; `conflict` for
/// [`AwaitObject::can_postpone`].
pub(crate) async fn await_object(
    turns: &TurnExecutor,
    request: AwaitObject,
) -> Result<(), Problem> {
    let class = ClassName::parse(&request.class)?;
    let object = ObjectId::parse(&request.object)?;
    let location = turns.locator.locate(&class, &object)?;
    location.partition.leader_term()?; // otherwise the turn would wait for nothing

    if request.can_postpone && location.partition.has_lock_on(location.class, &object) {
        let key = LockKey::at(&location, &class, &object);
        let unfinished = turns.durable.unfinished.get(&key);
        if let Some(turn) = unfinished.filter(|turn| turn.runs().failed > 0) {
            let detail = format!("{}/{object} is held by an unfinished turn", key.name);
            return Err(Problem::new(Code::Conflict, detail).retry_after_ms(turn.postponement_ms()));
        }
    }

    let call = QueuedCall {
        role: TransactionRole::Beginning,
        ..QueuedCall::by_age(request.age)
    };
    let entering = turns.mailboxes.enter(location.class, &object, call);
    let ticket = location.while_serving(entering).await??;
    if let Some(time) = reservation_time(request.yields) {
        let reservation = reserve(ticket, request.age, time);
        turns.durable.tasks.spawn(reservation);
    }
    Ok(())
}

/// Keeps the turn of an object for a call of this age.
async fn reserve(ticket: MailboxTicket, age: TurnAge, time: Duration) {
    // Younger nested calls abort, as if a turn of this age called others.
    ticket.pipeline().calling_turn.set(0, age, true);
    let _ = timeout(time, ticket.older_call()).await; // either way the next call begins
}

/// How long an object is reserved for a turn that has aborted this often. `None` if it is not.
fn reservation_time(yields: u32) -> Option<Duration> {
    Some(RESERVATION.delay(yields.checked_sub(2)?))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use oprc_types::id::ClassId;

    use super::*;
    use crate::mailbox::turn_queue::QueuePosition;
    use crate::mailbox::{Mailboxes, QueuedCall};

    fn nested(begun_ms: u64) -> QueuedCall {
        let age = TurnAge {
            begun_ms,
            number: 0,
        };
        QueuedCall {
            age,
            position: QueuePosition::ByAge,
            may_yield: true,
            ..QueuedCall::default()
        }
    }

    #[test]
    fn object_is_reserved_from_the_second_time_on_and_up_to_a_limit() {
        let ms = |yields| reservation_time(yields).map(|time| time.as_millis());
        assert_eq!(
            [0, 1, 2, 3, 5, 6, 7].map(ms),
            [
                None,
                None,
                Some(40),
                Some(80),
                Some(320),
                Some(640),
                Some(640)
            ]
        );
        assert_eq!(reservation_time(u32::MAX), Some(RESERVATION.max()));
    }

    #[tokio::test]
    async fn reserved_object_is_free_for_its_call_and_older_ones_only() {
        let mailboxes = Mailboxes::new();
        let object = ObjectId::parse("o").unwrap();
        for (begun_ms, is_admitted) in [(5, true), (4, true), (6, false)] {
            let age = nested(5).age;
            let ticket = mailboxes
                .enter(ClassId(1), &object, QueuedCall::by_age(age))
                .await
                .unwrap();
            let mut reservation = Box::pin(reserve(ticket, age, Duration::from_mins(1)));
            assert!((&mut reservation).now_or_never().is_none());
            let outside = QueuedCall {
                may_yield: false,
                position: QueuePosition::Last,
                ..nested(9)
            };
            let mut outside = Box::pin(mailboxes.enter(ClassId(1), &object, outside));
            assert!((&mut outside).now_or_never().is_none());
            assert!((&mut reservation).now_or_never().is_none());
            let mut call = Box::pin(mailboxes.enter(ClassId(1), &object, nested(begun_ms)));
            assert_eq!(
                (&mut call).now_or_never().is_some(),
                !is_admitted,
                "a younger call aborts at once"
            );
            assert_eq!((&mut reservation).now_or_never().is_some(), is_admitted);
            drop(reservation);
            if is_admitted {
                drop(call.await.unwrap());
            }
            outside.await.unwrap();
        }
    }
}
