//! The team of a class, whose quotas of hosts and groups the class uses.

use super::class_access::ClassAccess;
use super::settings::ClassSettings;
use crate::access::{ClassPatterns, ClassReach, Team};

impl ClassAccess {
    /// The classes that the deploying key can deploy. `None` if these are all, or if the cluster
    /// has no authentication.
    pub fn team_classes(&self) -> Option<&ClassPatterns> {
        self.reach.as_ref()?.deployable.as_ref()
    }
}

impl ClassSettings {
    /// See [`ClassAccess::team_classes`].
    pub fn team_classes(&self) -> Option<&ClassPatterns> {
        self.access.as_ref()?.team_classes()
    }

    /// The team that has deployed the class. `None` if the class has quotas of its own.
    pub fn team(&self) -> Option<Team> {
        self.team_classes().map(Team::of)
    }

    /// Default settings of a class that a key with only the scope `deploy:PATTERN` has deployed.
    /// For tests of other crates.
    #[doc(hidden)]
    pub fn of_team(pattern: &str) -> Self {
        let classes = ClassPatterns {
            patterns: vec![pattern.to_owned()],
        };
        let reach = ClassReach {
            callable: classes.clone(),
            readable: classes.clone(),
            deployable: Some(classes),
        };
        let access = ClassAccess {
            reach: Some(reach),
            ..ClassAccess::default()
        };
        Self {
            access: Some(access),
            ..Self::default()
        }
    }
}
