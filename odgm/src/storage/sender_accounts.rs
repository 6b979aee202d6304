//! Charges the messages for names that no team can deploy to their senders. Pure.
//!
//! These messages are ordered by receiver, so a measurement finds only their total: [`unowned_names`]. While the total exceeds the
//! quota, a host reads them in the background. Each sender then has an *account* with a quota of its own. So a team can stop only
//! its own messages.
//!
//! A sender is a team: its classes, and its keys and tokens that make asynchronous calls. A caller with only the scope `call`
//! is a sender too, whose pattern is its name. An account has the form of a team whose
//! only pattern matches no class. So checks, overdrafts, reports and metrics treat it like any other full receiver.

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
    /// Asynchronous calls, by the patterns of their account. The issuer of tokens decides how many callers a team has.
    calls: BTreeMap<Vec<String>, u64>,
}

impl SenderBytes {
    /// Counts a record of this size for the sender of its message.
    pub(crate) fn add(&mut self, message: Message, bytes: u64) {
        match message.async_invocation.map(|call| call.team) {
            Some(Some(team)) => {
                *self.calls.entry(team_account(&team).patterns).or_default() += bytes;
            }
            Some(None) => {}
            None => *self.by_class.entry(message.from_class).or_default() += bytes,
        }
    }

    /// The account of the team that can deploy these classes, without its asynchronous calls. `patterns` are the same without
    /// those that another one covers.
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

    /// Adds the asynchronous calls to the accounts from [`Self::of_team`]. A team without classes gets an account too.
    pub(crate) fn with_calls(&self, accounts: impl Iterator<Item = TeamUsage>) -> Vec<TeamUsage> {
        let mut sums = self.calls.clone();
        for account in accounts {
            *sums.entry(account.deployable.patterns).or_default() += account.bytes;
        }
        let account = |(patterns, bytes)| TeamUsage {
            deployable: ClassPatterns { patterns },
            bytes,
        };
        sums.into_iter().map(account).collect()
    }
}

/// The account of the team that can deploy these classes.
pub(super) fn team_account(deployable: &ClassPatterns) -> ClassPatterns {
    let sender = deployable.patterns.join(",");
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

/// The account for an asynchronous call of a team. The total limits a call that names no team.
pub(crate) fn account_of_call(message: &Message) -> Team {
    let call = message.async_invocation.as_ref();
    let team = call.and_then(|call| call.team.as_ref());
    team.map_or_else(unowned_names, |team| Team::of(&team_account(team)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::state_machine::messaging::AsyncInvocation;

    #[test]
    fn calls_of_all_callers_of_a_team_add_to_its_messages() {
        let team = |text: &str| ClassPatterns::new(ClassPattern::parse(text));
        let mut senders = SenderBytes::default();
        for (caller, team, bytes) in [
            ("jwt:a", Some(team("Shop*")), 1),
            ("jwt:b", Some(team("Shop*")), 2),
            ("key:pay", Some(team("Pay*")), 4),
            ("key:root", None, 8),
        ] {
            let call = AsyncInvocation {
                caller: caller.into(),
                team,
                ..AsyncInvocation::default()
            };
            let message = Message {
                async_invocation: Some(call),
                ..Message::default()
            };
            senders.add(message, bytes);
        }
        let messages = TeamUsage {
            deployable: team_account(&team("Shop*")),
            bytes: 16,
        };
        let accounts = senders.with_calls(std::iter::once(messages));
        let counted: Vec<_> = accounts
            .iter()
            .map(|used| format!("{}: {}", used.name(), used.bytes))
            .collect();
        assert_eq!(counted, ["(none) from Pay*: 4", "(none) from Shop*: 19"]);
    }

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
