//! Limits the unfinished turns of a class and of its team on this host.
//!
//! A client can start held turns faster than the host finishes them, by leaving each call after its first effect. They would then take
//! any amount of memory, and wait until they are too old to finish. So a full backlog admits no new hold.

use std::collections::HashMap;

use oprc_types::access::Team;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use parking_lot::Mutex;

use crate::wasm::CallContext;

/// Running turns do not count yet, so they can exceed this limit when their clients leave.
const CLASS_TURNS_MAX: usize = 512;
/// A class counts here only up to its own limit, so it cannot stop the other classes of its team.
const TEAM_TURNS_MAX: usize = 1_024;
/// Further turns for the callees of reruns. Without them, a full backlog could not shrink.
const RERUN_RESERVE: usize = 1_024;

/// The classes that have unfinished turns.
#[derive(Default)]
pub(crate) struct Backlog(Mutex<HashMap<ClassName, ClassBacklog>>);

#[derive(Default)]
struct ClassBacklog {
    team: Option<Team>,
    turns: usize,
}

/// Counts one turn until it is dropped.
pub(crate) struct BacklogEntry<'b> {
    backlog: &'b Backlog,
    class: ClassName,
}

impl Backlog {
    /// Counts a turn, also beyond the limits: it has begun, and must be finished.
    pub(crate) fn add(&self, class: &ClassName, team: Option<Team>) -> BacklogEntry<'_> {
        let mut classes = self.0.lock();
        let own = classes.entry(class.clone()).or_default();
        own.team = team;
        own.turns += 1;
        BacklogEntry {
            backlog: self,
            class: class.clone(),
        }
    }

    /// Whether the turn of `call` may begin a hold.
    pub(super) fn admits(&self, call: &CallContext) -> bool {
        let is_for_rerun = call.chain.iter().any(|caller| caller.is_rerun);
        let reserve = if is_for_rerun { RERUN_RESERVE } else { 0 };
        let class_max = CLASS_TURNS_MAX + reserve;
        let classes = self.0.lock();
        let of_class = classes.get(&call.class).map_or(0, |own| own.turns);
        let of_team: usize = classes
            .values()
            .filter(|class| class.team.is_some() && class.team == call.team)
            .map(|class| class.turns.min(class_max))
            .sum();
        of_class < class_max && of_team < TEAM_TURNS_MAX + reserve
    }
}

impl Drop for BacklogEntry<'_> {
    fn drop(&mut self) {
        let mut classes = self.backlog.0.lock();
        match classes.get_mut(&self.class) {
            Some(own) if own.turns > 1 => own.turns -= 1,
            _ => {
                classes.remove(&self.class);
            }
        }
    }
}

/// The problem of a turn that the backlog does not admit.
pub(super) fn backlog_is_full(class: &ClassName) -> Problem {
    let detail = format!(
        "class {class} or its team has too many unfinished turns on this host: the limits are {CLASS_TURNS_MAX} and {TEAM_TURNS_MAX}"
    );
    Problem::new(Code::Overloaded, detail)
        .with_execution(Execution::NotRun)
        .retry_after_ms(1_000)
        .hint(format!("see `oprc held ls {class}`"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::wire::WaitingCaller;

    use super::*;
    use crate::wasm::bench::call;

    #[test]
    fn class_and_team_have_limits_and_reruns_a_reserve() {
        let backlog = Backlog::default();
        let team = ClassSettings::of_team("Red*").team();
        let of = |class| CallContext {
            team,
            ..call(class, "m").unwrap()
        };
        let add = |class, turns| -> Vec<_> {
            let class = of(class).class;
            (0..turns).map(|_| backlog.add(&class, team)).collect()
        };
        let mut entries = add("Red1", CLASS_TURNS_MAX - 1);
        assert!(backlog.admits(&of("Red1")));
        entries.extend(add("Red1", 1));
        assert!(!backlog.admits(&of("Red1")));

        let excess = add("Red1", TEAM_TURNS_MAX);
        assert!(backlog.admits(&of("Red3")));
        drop(excess);

        entries.extend(add("Red2", TEAM_TURNS_MAX - CLASS_TURNS_MAX - 1));
        assert!(backlog.admits(&of("Red3")));
        entries.extend(add("Red2", 1));
        assert!(!backlog.admits(&of("Red3")));
        assert!(backlog.admits(&call("Blue", "m").unwrap()));

        let mut nested = of("Red3");
        nested.chain.push(WaitingCaller {
            is_rerun: true,
            ..WaitingCaller::default()
        });
        entries.extend(add("Red2", RERUN_RESERVE - 1));
        assert!(backlog.admits(&nested));
        entries.extend(add("Red2", 1));
        assert!(!backlog.admits(&nested));
        drop(entries);
        assert!(backlog.0.lock().is_empty());
    }
}
