//! Charges the messages for names that no team can deploy to their senders. Pure.
//!
//! These messages are ordered by receiver, so a measurement finds only their total: [`unowned_names`]. While the total exceeds the
//! quota, a host reads them in the background. Each sender then has an *account* with a quota of its own. So a team can stop only
//! its own messages.
//!
//! A sender is a team, or the caller of asynchronous calls, because a stored call names no team. An account has the form of a team
//! whose only pattern matches no class. So checks, overdrafts, reports and metrics treat it like any other full receiver.

use std::collections::BTreeMap;
use std::ops::Bound;

use oprc_types::access::{ClassPattern, ClassPatterns, Team};

use super::quota_usage::{TeamUsage, unowned_names};
use crate::catalog::ClassTeams;
use crate::state_machine::messaging::Message;

/// Begins the pattern of each account, and the name of no class.
const ACCOUNT_PREFIX: &str = "(none) from ";

/// The uncompressed size of waiting messages and dead letters, by sender.
#[derive(Default)]
pub(crate) struct SenderBytes {
    /// By name, so that a team gains nothing by a purge of its classes.
    by_class: BTreeMap<String, u64>,
    by_caller: BTreeMap<String, u64>,
}

impl SenderBytes {
    /// Counts a record of this size for the sender of its message.
    pub(crate) fn add(&mut self, message: Message, bytes: u64) {
        let counted = match message.async_invocation {
            Some(call) => self.by_caller.entry(call.caller),
            None => self.by_class.entry(message.from_class),
        };
        *counted.or_default() += bytes;
    }

    /// The account of the team that can deploy these classes. `patterns` are the same without those that another one covers.
    pub(crate) fn of_team(
        &self,
        deployable: &ClassPatterns,
        patterns: &[ClassPattern],
    ) -> TeamUsage {
        let mut bytes = 0;
        for pattern in patterns {
            let first = Bound::Included(pattern.as_str().trim_end_matches('*'));
            let names = self.by_class.range::<str, _>((first, Bound::Unbounded));
            let matching = names.take_while(|(name, _)| pattern.matches(name));
            bytes += matching.map(|(_, bytes)| bytes).sum::<u64>();
        }
        TeamUsage {
            deployable: team_account(deployable),
            bytes,
        }
    }

    /// The accounts of all callers.
    pub(crate) fn of_callers(&self) -> impl Iterator<Item = TeamUsage> {
        self.by_caller.iter().map(|(caller, bytes)| TeamUsage {
            deployable: caller_account(caller),
            bytes: *bytes,
        })
    }
}

/// The account of the team that can deploy these classes.
pub(super) fn team_account(deployable: &ClassPatterns) -> ClassPatterns {
    account(&deployable.patterns.join(","))
}

fn caller_account(caller: &str) -> ClassPatterns {
    account(&format!("caller {caller}"))
}

fn account(sender: &str) -> ClassPatterns {
    ClassPatterns {
        patterns: vec![format!("{ACCOUNT_PREFIX}{sender}")],
    }
}

/// Whether these patterns stand for an account, and not for a team.
pub(crate) fn is_account(deployable: &ClassPatterns) -> bool {
    let first = deployable.patterns.first();
    first.is_some_and(|pattern| pattern.starts_with(ACCOUNT_PREFIX))
}

/// The account for the messages of a class; `None` if it has no team. The team of a purged class is unknown, so the total limits
/// its last turns.
pub(super) fn account_of_class(classes: &ClassTeams, class: u64) -> Option<Team> {
    match classes.of(class).and_then(|team| classes.patterns(team)) {
        Some(deployable) => Some(Team::of(&team_account(deployable))),
        None => classes.may_have_team(class).then(unowned_names),
    }
}

/// The account for an asynchronous call; `None` for another message.
pub(crate) fn account_of_call(message: &Message) -> Option<Team> {
    let call = message.async_invocation.as_ref()?;
    Some(Team::of(&caller_account(&call.caller)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn team_pays_for_the_names_that_it_can_deploy() {
        let mut senders = SenderBytes::default();
        for (name, bytes) in [("Pay", 1), ("Shop", 2), ("ShopOrder", 4), ("Stock", 8)] {
            let message = Message {
                from_class: name.into(),
                ..Message::default()
            };
            senders.add(message, bytes);
        }
        let teams: [&[&str]; 4] = [&["Shop"], &["Shop*"], &["Pay", "S*"], &["Sho"]];
        let counted = teams.map(|texts| {
            let patterns = texts.iter().map(|text| ClassPattern::parse(text).unwrap());
            let patterns: Vec<_> = patterns.collect();
            let deployable = ClassPatterns::new(patterns.clone());
            let account = senders.of_team(&deployable, &patterns);
            assert!(is_account(&account.deployable) && !is_account(&deployable));
            account.bytes
        });
        assert_eq!(counted, [2, 6, 15, 0]);
    }
}
