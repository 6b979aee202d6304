//! Counts the triggers that led to a message, so that loops of triggers end.
//!
//! The count begins anew in each team. Otherwise the sender of a message could turn the triggers of its receiver into dead
//! letters. Loops between teams end because the restarts are counted too.

use oprc_odgm::Message;
use oprc_types::catalog::{CatalogView, Class};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::CALL_DEPTH;

/// How often a chain of triggers can pass to another team. Beyond it, the message becomes a dead letter.
const RESTARTS_MAX: u32 = CALL_DEPTH.cap as u32;

/// The chain of triggers that led to a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TriggerDepth {
    /// The triggers since the last restart.
    pub(super) triggers: u32,
    /// How often the chain passed to another team.
    pub(super) restarts: u32,
}

impl TriggerDepth {
    /// The depth after one more trigger.
    pub(super) fn next(self) -> Self {
        Self {
            triggers: self.triggers + 1,
            ..self
        }
    }
}

/// The depth that a message runs with. The retry of a dead letter begins a new chain.
pub(super) fn of(message: &Message) -> TriggerDepth {
    if message.dead_letter_retries > 0 {
        return TriggerDepth::default();
    }
    TriggerDepth {
        triggers: message.depth,
        restarts: message.restarts,
    }
}

/// The depth of a message that `sender` sends to `receiver` at `depth`.
pub(super) fn on_arrival(
    depth: TriggerDepth,
    sender: &Class,
    receiver: &ClassName,
    catalog: &CatalogView,
) -> TriggerDepth {
    if depth.triggers == 0 {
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
        TriggerDepth {
            triggers: 0,
            restarts: depth.restarts + 1,
        }
    } else {
        depth
    }
}

/// Checks that a class with this `call_depth` may run the message.
///
/// # Errors
/// `invalid`
pub(crate) fn check(message: &Message, call_depth: u64) -> Result<(), Problem> {
    let TriggerDepth { triggers, restarts } = of(message);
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

    /// The depth of a message of the team `Red*`.
    fn sent(depth: TriggerDepth, to: &str) -> TriggerDepth {
        let [blue, red] = ["Blue", "Red"].map(|name| Class {
            name: name.into(),
            settings: ClassSettings::of_team(&format!("{name}*")),
            ..Class::default()
        });
        let catalog = CatalogView {
            classes: [blue, red.clone()].into(),
            ..CatalogView::default()
        };
        on_arrival(depth, &red, &ClassName::parse(to).unwrap(), &catalog)
    }

    const DEEPEST: TriggerDepth = TriggerDepth {
        triggers: 16,
        restarts: 0,
    };

    #[test]
    fn each_team_gets_its_depth_and_loops_between_teams_end() {
        let runs = |depth: TriggerDepth| {
            let message = Message {
                depth: depth.triggers,
                restarts: depth.restarts,
                ..Message::default()
            };
            check(&message, 16).is_ok()
        };
        for own in ["Red", "RedAbsent"] {
            assert_eq!(sent(DEEPEST, own), DEEPEST);
        }
        for other in ["Blue", "BlueAbsent"] {
            let depth = sent(DEEPEST, other);
            let deepest = (0..16).fold(depth, |depth, _| depth.next());
            assert!(runs(deepest) && !runs(deepest.next()));
            assert_eq!(sent(depth, other), depth);
        }
        let first = Some(TriggerDepth::default());
        let hops = std::iter::successors(first, |depth| Some(sent(depth.next(), "Blue")));
        let delivered = hops.skip(1).take_while(|depth| runs(*depth)).count();
        assert_eq!(delivered, RESTARTS_MAX as usize);
    }
}
