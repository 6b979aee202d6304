//! The client for whose limits a held turn counts.

use oprc_types::access::{JWT_CALLER_PREFIX, Team};
use oprc_types::id::ClassName;
use oprc_types::wire::WaitingCaller;

use crate::fairness::Shareholder;

/// Where a turn counts.
pub(super) struct TurnCause {
    /// The client, the class in which the chain of calls began, and the caller.
    ///
    /// A client is a key or another team. All subjects of JWTs are one client, because one person can have many. So are all
    /// messages and anonymous calls.
    pub(super) path: [String; 3],
    /// A method waits for the turn.
    pub(super) is_nested: bool,
    /// The number of methods and functions of its own team that wait for it, since the last call from another team. That team could
    /// choose any number of earlier ones, so these count as one at most.
    pub(super) depth: usize,
}

impl TurnCause {
    /// The cause of a turn of `class`, which belongs to `holder`.
    pub(super) fn new(
        holder: &Shareholder,
        class: &ClassName,
        caller: &str,
        chain: &[WaitingCaller],
    ) -> Self {
        let first_class = chain.first().map_or(class.as_str(), |first| &first.class);
        let own_team = holder.team().map_or(0, Team::number);
        let mut teams = chain.iter().map(|caller| caller.team);
        let client = match teams.rfind(|team| *team != 0 && *team != own_team) {
            Some(team) => team_client(team),
            None if caller.starts_with(JWT_CALLER_PREFIX) => JWT_CALLER_PREFIX.to_owned(),
            None => caller.to_owned(),
        };
        let is_own = |caller: &WaitingCaller| caller.team == own_team;
        let own_callers = chain
            .iter()
            .rev()
            .take_while(|caller| is_own(caller) || caller.team == 0)
            .filter(|caller| is_own(caller))
            .count();
        Self {
            path: [client, first_class.to_owned(), caller.to_owned()],
            is_nested: chain.iter().any(|caller| caller.object.is_some()),
            depth: own_callers.max(usize::from(chain.iter().any(is_own))),
        }
    }
}

/// The name of another team as a client.
pub(super) fn team_client(team: u64) -> String {
    format!("team:{team}")
}
