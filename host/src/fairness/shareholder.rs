//! The party that a share belongs to.

use std::fmt;

use oprc_types::access::Team;
use oprc_types::catalog::CatalogView;
use oprc_types::id::ClassName;
use oprc_types::wire::WaitingCaller;

/// Has one share of each pool. A key with `deploy` for some classes cannot create further shareholders.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Shareholder {
    /// A class without a team.
    Class(ClassName),
    /// All classes of a team.
    Team(Team),
    /// All classes that are not deployed. A sender of messages can invent any number of them.
    Undeployed,
}

impl Shareholder {
    /// The shareholder of a class with this team.
    pub(crate) fn new(class: &ClassName, team: Option<Team>) -> Self {
        team.map_or_else(|| Self::Class(class.clone()), Self::Team)
    }

    /// The shareholder of the turn that has sent a nested call, if there is one. The request counts for it.
    pub(crate) fn of_chain(chain: &[WaitingCaller]) -> Option<Self> {
        let caller = WaitingCaller::shareholder(chain)?;
        let class = ClassName::parse(&caller.class).ok()?;
        Some(Self::new(&class, Team::from_number(caller.team)))
    }

    /// The shareholder of a run with these callers, if `self` is that of its class. A team always uses its own shares. Otherwise
    /// a caller could keep its held turns from finishing, and its code could use up the shares of a caller.
    pub(crate) fn called_by(self, chain: &[WaitingCaller]) -> Self {
        match self {
            Self::Team(_) => self,
            _ => Self::of_chain(chain).unwrap_or(self),
        }
    }

    /// The shareholder of a class by the catalog.
    pub(crate) fn find(catalog: &CatalogView, class: &ClassName) -> Self {
        match catalog.class(class.as_str()) {
            Some(deployed) => Self::new(class, deployed.settings.team()),
            None => Self::Undeployed,
        }
    }

    pub(crate) fn team(&self) -> Option<Team> {
        match self {
            Self::Team(team) => Some(*team),
            Self::Class(_) | Self::Undeployed => None,
        }
    }

    /// A class without a team.
    #[cfg(test)]
    #[allow(clippy::unwrap_used)]
    pub(crate) fn class(name: &str) -> Self {
        Self::Class(ClassName::parse(name).unwrap())
    }
}

impl fmt::Display for Shareholder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Class(class) => write!(f, "class {class}"),
            Self::Team(_) => f.write_str("the team of the class"),
            Self::Undeployed => f.write_str("a class that is not deployed"),
        }
    }
}
