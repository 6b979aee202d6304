//! What the teams use on one host, and whether they may use more. Pure.

use std::collections::BTreeMap;

use oprc_types::access::{ClassPatterns, Team};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::TeamStorage;

use super::commit_growth::Growth;

/// Beyond this multiple of the quota, a host refuses every [`Growth`].
const CLEANUP_FACTOR: u64 = 2;

/// Stands for the names that no team can deploy. Only their messages count. See also `sender_accounts.rs`.
pub(crate) fn unowned_names() -> Team {
    Team::of(&ClassPatterns::default())
}

/// The disk space that a team uses.
#[derive(Debug)]
pub(crate) struct TeamUsage {
    /// The classes that its keys can deploy.
    pub(crate) deployable: ClassPatterns,
    pub(crate) bytes: u64,
}

impl TeamUsage {
    /// How errors, logs and metrics name the team.
    pub(super) fn name(&self) -> String {
        match self.deployable.patterns.as_slice() {
            [] => "(none)".to_owned(),
            patterns => patterns.join(","),
        }
    }
}

/// The last measurement of a host.
#[derive(Default)]
pub(super) struct Usage {
    /// `None` for this host.
    pub(super) host: Option<NodeId>,
    /// `None` before the first measurement.
    pub(super) quota_bytes: Option<u64>,
    pub(super) by_team: BTreeMap<Team, TeamUsage>,
}

impl Usage {
    pub(super) fn get(&self, team: Team) -> Option<TeamStorage> {
        let used = self.by_team.get(&team)?;
        Some(TeamStorage {
            used_bytes: used.bytes,
            quota_bytes: self.quota_bytes?,
            team: used.name(),
        })
    }

    pub(super) fn is_exceeded(&self, team: Team) -> bool {
        self.get(team).is_some_and(|storage| storage.is_exceeded())
    }

    /// What a team uses beyond [`CLEANUP_FACTOR`] quotas.
    pub(super) fn excess_bytes(&self, team: Team) -> u64 {
        let measured = self.by_team.get(&team).zip(self.quota_bytes);
        measured.map_or(0, |(used, quota_bytes)| {
            let bytes_max = quota_bytes.saturating_mul(CLEANUP_FACTOR);
            used.bytes.saturating_sub(bytes_max)
        })
    }

    pub(super) fn is_any_exceeded(&self) -> bool {
        let mut teams = self.by_team.values();
        self.quota_bytes
            .is_some_and(|quota_bytes| teams.any(|used| used.bytes > quota_bytes))
    }

    /// How errors name the host.
    fn host_name(&self) -> String {
        self.host
            .map_or_else(|| "this host".to_owned(), |host| format!("host {host}"))
    }

    /// The teams that the messages for a name count for, if no class of a team has this name. If no team can deploy it, they
    /// count for the `account` of their sender.
    pub(super) fn owners(&self, name: &str, account: Team) -> Vec<Team> {
        let teams = self.by_team.iter();
        let owners = teams.filter(|(_, used)| used.deployable.contain(name));
        let mut owners: Vec<Team> = owners.map(|(team, _)| *team).collect();
        if owners.is_empty() {
            owners.push(account);
        }
        owners
    }

    /// Checks the quotas of the [`Self::owners`] of a name.
    pub(super) fn check_name(
        &self,
        name: &str,
        account: Team,
        growth: Growth,
    ) -> Result<(), Problem> {
        let mut owners = self.owners(name, account).into_iter();
        if owners.as_slice() != [account] {
            return owners.try_for_each(|team| self.check_team(team, growth));
        }
        self.check_team(account, growth).map_err(|problem| {
            let senders = if account == unowned_names() {
                "all senders together"
            } else {
                "this sender"
            };
            let detail = format!(
                "class {name} has no team, and the waiting messages and dead letters of {senders} for such classes exceed \
                 their storage quota on {}",
                self.host_name()
            );
            Problem { detail, ..problem }.hint(
                "an administrator can delete dead letters (oprc dead-letters purge CLASS), or raise --team-quota-mib on the hosts",
            )
        })
    }

    pub(super) fn check_team(&self, team: Team, growth: Growth) -> Result<(), Problem> {
        let Some(storage) = self.get(team).filter(TeamStorage::is_exceeded) else {
            return Ok(());
        };
        let accepted = if self.excess_bytes(team) > 0 {
            "reads, and deletions of whole objects and classes"
        } else if growth == Growth::Data {
            "reads and deletions"
        } else {
            return Ok(());
        };
        let host = self.host_name();
        let detail = format!("{storage} on {host}, which accepts only {accepted} from it");
        Err(Problem::new(Code::DiskFull, detail)
            .with_execution(Execution::NotRun)
            .hint(
                "delete objects, dead letters or classes of the team (oprc rm CLASS --purge); unused components count for \
                 about an hour; an operator can raise --team-quota-mib on the hosts",
            ))
    }
}

pub(super) fn by_team(teams: impl IntoIterator<Item = TeamUsage>) -> BTreeMap<Team, TeamUsage> {
    let with_id = |used: TeamUsage| (Team::of(&used.deployable), used);
    teams.into_iter().map(with_id).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn refusal_says_whether_the_account_or_the_total_is_full() {
        let detail = |patterns: Vec<String>| {
            let deployable = ClassPatterns { patterns };
            let account = Team::of(&deployable);
            let usage = Usage {
                host: None,
                quota_bytes: Some(1),
                by_team: by_team([TeamUsage {
                    deployable,
                    bytes: 2,
                }]),
            };
            let checked = usage.check_name("Audit", account, Growth::Data);
            checked.unwrap_err().detail
        };
        assert!(detail(Vec::new()).contains("of all senders together"));
        assert!(detail(vec!["(none) from Shop*".into()]).contains("of this sender"));
    }
}
