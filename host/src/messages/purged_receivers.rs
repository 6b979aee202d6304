//! Keeps the messages of a purged class from the next class with its name. Messages and dead
//! letters are stored by name.

use oprc_odgm::Message;
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;

use crate::executor::TurnExecutor;

/// Whether the message was sent to a class that was purged since. A message that was sent while no
/// class had the name is only for the first class with that name.
pub(crate) fn is_for_purged_class(turns: &TurnExecutor, message: &Message) -> bool {
    let is_purged = match message.bound_class() {
        Some(class) => turns.locator.is_purged(class),
        None => turns.locator.is_purged_name(&message.class),
    };
    is_purged && !is_for_successor(message, turns.locator.catalog().class(&message.class))
}

/// Checks that the class that was loaded by its name is the one that the message was sent to.
///
/// # Errors
/// `unavailable` if the class was purged while it loaded, or if this host does not know the
/// receiver yet. This uses no attempt.
pub(super) fn check_receiver(
    turns: &TurnExecutor,
    message: &Message,
    loaded: ClassId,
) -> Result<(), Problem> {
    let is_for_another = match message.class_number {
        Some(class) => {
            class > loaded || turns.locator.is_purged(loaded) || is_for_purged_class(turns, message)
        }
        None => message.async_invocation.is_none() && is_for_purged_class(turns, message),
    };
    if is_for_another {
        let detail = format!("the message is for another class named {}", message.class);
        return Err(Problem::new(Code::Unavailable, detail));
    }
    Ok(())
}

/// Whether another class sent the message after `successor` was deployed with the receiver's name.
/// The sender's host had then missed the purge. An expiry has no other class as its sender, and a
/// reply is for the class that has asked.
fn is_for_successor(message: &Message, successor: Option<&Class>) -> bool {
    message.async_invocation.is_none()
        && message.outcome.is_none()
        && !message.deletes_state()
        && message.from_class != message.class
        && successor.is_some_and(|class| class.deployed_at_ms < message.sent_ms)
}

#[cfg(test)]
mod tests {
    use oprc_odgm::OutgoingMessage;
    use oprc_types::id::PartitionId;

    use super::*;

    #[test]
    fn later_message_of_another_class_is_for_the_successor() {
        let successor = Class {
            deployed_at_ms: 100,
            ..Class::default()
        };
        let message = |from: &str, sent_ms| Message {
            class: "R".into(),
            from_class: from.into(),
            sent_ms,
            ..Message::default()
        };
        let messages = [message("S", 100), message("S", 101), message("R", 101)];
        assert!(!is_for_successor(&messages[1], None));
        let are_for_it = messages.map(|message| is_for_successor(&message, Some(&successor)));
        assert_eq!(are_for_it, [false, true, false]);

        for mut timer in [
            OutgoingMessage::expiry("R", "o", PartitionId(1), 200),
            OutgoingMessage::field_expiry("R", "o", PartitionId(1), "k", 200),
        ] {
            timer.message.sent_ms = 101;
            assert!(!is_for_successor(&timer.message, Some(&successor)));
        }
    }
}
