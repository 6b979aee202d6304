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
    /// choose any number of earlier ones.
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
        Self {
            path: [client, first_class.to_owned(), caller.to_owned()],
            is_nested: chain.iter().any(|caller| caller.object.is_some()),
            depth: chain
                .iter()
                .rev()
                .take_while(|caller| caller.team == own_team || caller.team == 0)
                .filter(|caller| caller.team == own_team)
                .count(),
        }
    }
}

/// The name of another team as a client.
pub(super) fn team_client(team: u64) -> String {
    format!("team:{team}")
}
