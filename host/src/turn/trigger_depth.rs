//! Counts the triggers that led to a message, so that loops of triggers end.
//!
//! The count begins anew in each team. Otherwise the sender of a message could turn the triggers of its receiver into dead
//! letters. Loops between teams end because the restarts are counted too.
//!
//! [`Message::depth`] is `restarts * RESTART + triggers`. Hosts that do not know restarts do not know teams either.

use oprc_odgm::Message;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::CALL_DEPTH;

const RESTART: u32 = 1 << 16;
/// How often a chain of triggers can pass to another team. Beyond it, the message becomes a dead letter.
const RESTARTS_MAX: u32 = CALL_DEPTH.cap as u32;

/// The depth that a message runs with. The retry of a dead letter begins a new chain.
pub(super) fn of(message: &Message) -> u32 {
    if message.dead_letter_retries > 0 {
        0
    } else {
        message.depth
    }
}

/// The depth of a message that `sender` sends to `receiver` at `depth`.
pub(super) fn on_arrival(
    depth: u32,
    sender: &Class,
    receiver: &ClassName,
    catalog: &CatalogView,
) -> u32 {
    if depth.is_multiple_of(RESTART) {
        return depth; // messages without triggers may go back and forth forever
    }
    let team = sender.settings.team_classes();
    let leaves_team = match catalog.class(receiver.as_str()) {
        Some(class) => class
            .variants()
            .any(|version| version.settings.team_classes() != team),
        None => team.is_some_and(|classes| !classes.contain(receiver.as_str())),
    };
    if leaves_team {
        depth.next_multiple_of(RESTART)
    } else {
        depth
    }
}

/// Checks that a class with this `call_depth` may run the message.
///
/// # Errors
/// `invalid`
pub(crate) fn check(message: &Message, call_depth: u64) -> Result<(), Problem> {
    let triggers = of(message) % RESTART;
    let restarts = of(message) / RESTART;
    let detail = if u64::from(triggers) > call_depth {
        format!(
            "a chain of {triggers} triggers led to this message; the class allows call_depth = {call_depth}"
        )
    } else if restarts > RESTARTS_MAX {
        format!("a chain of triggers passed between teams more than {RESTARTS_MAX} times")
    } else {
        return Ok(());
    };
    Err(Problem::new(Code::Invalid, detail)
        .with_execution(Execution::NotRun)
        .hint("make sure that the changes of a triggered method do not fire its own trigger"))
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::ClassSettings;

    use super::*;

    #[test]
    fn each_team_gets_its_depth_and_loops_between_teams_end() {
        let [blue, red] = ["Blue", "Red"].map(|name| Class {
            name: name.into(),
            settings: ClassSettings::of_team(&format!("{name}*")),
            ..Class::default()
        });
        let catalog = CatalogView {
            classes: [blue, red.clone()].into(),
            ..CatalogView::default()
        };
        let sent = |depth, to| on_arrival(depth, &red, &ClassName::parse(to).unwrap(), &catalog);
        let runs = |depth| {
            let message = Message {
                depth,
                ..Message::default()
            };
            check(&message, 16).is_ok()
        };
        for own in ["Red", "RedAbsent"] {
            assert_eq!(sent(16, own), 16);
        }
        for other in ["Blue", "BlueAbsent"] {
            let depth = sent(16, other);
            assert!(runs(depth + 16) && !runs(depth + 17));
            assert_eq!(sent(depth, other), depth);
        }
        let hops = std::iter::successors(Some(0), |depth| Some(sent(depth + 1, "Blue")));
        let delivered = hops.skip(1).take_while(|depth| runs(*depth)).count();
        assert_eq!(delivered, RESTARTS_MAX as usize);
    }
}
