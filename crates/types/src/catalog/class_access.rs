//! The access rules of a class: which other classes it may call and read, and which may call and
//! read it.

use crate::access::{ClassPatterns, ClassReach};
use crate::error::{Code, Problem};
use crate::loose_names;
use crate::version::{ClusterVersion, Feature};

/// Which classes the code of a class may use, and which may use it. By default, all. A class may
/// always use itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClassAccess {
    /// The classes that it may use, by its manifest; absent for all.
    #[prost(message, optional, tag = "1")]
    pub classes: Option<ClassPatterns>,
    /// The classes that may use it, by its manifest; absent for all.
    #[prost(message, optional, tag = "2")]
    pub callers: Option<ClassPatterns>,
    /// What the key that deployed it may use; absent if that is everything.
    #[prost(message, optional, tag = "3")]
    pub reach: Option<ClassReach>,
    /// The classes of other owners whose atomic methods may call it, by its manifest; absent for
    /// none.
    #[prost(message, optional, tag = "4")]
    pub atomic_callers: Option<ClassPatterns>,
    /// The public methods that it calls with its own rights also for a client, each as
    /// `Class.method`, sorted. `Feature::NestedAuthorization`.
    #[prost(string, repeated, tag = "5")]
    pub as_class: Vec<String>,
}

/// How the code of a class uses another class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClassUse {
    /// Calls a method or function, directly, by a message or by a trigger.
    Call,
    /// Calls a method or function in an atomic method, which can lock the called objects and undo
    /// what the call did.
    AtomicCall,
    /// Reads or lists its objects.
    Read,
}

impl ClassUse {
    /// The scope that a key needs to do the same.
    const fn scope(self) -> &'static str {
        match self {
            Self::Call | Self::AtomicCall => "call",
            Self::Read => "read",
        }
    }
}

impl ClassAccess {
    /// Whether it differs from the default.
    pub const fn has_rules(&self) -> bool {
        self.classes.is_some()
            || self.callers.is_some()
            || self.reach.is_some()
            || self.atomic_callers.is_some()
            || !self.as_class.is_empty()
    }

    /// Whether the manifest lets the class call this method without the consent of `authorize`.
    pub fn calls_as_class(&self, class: &str, method: &str) -> bool {
        let mut listed = self.as_class.iter().filter_map(|it| it.split_once('.'));
        listed.any(|it| it.0 == class && loose_names::compare(it.1, method).is_eq())
    }

    /// Checks that all hosts can store and apply the rules.
    ///
    /// # Errors
    /// `conflict` if they need a later version than the `active` one.
    pub fn check_version(&self, active: ClusterVersion) -> Result<(), Problem> {
        if self.as_class.is_empty() {
            return Ok(());
        }
        active.require(Feature::NestedAuthorization, "`as_class` in [class.allow]")
    }

    /// Whether `own`, whose access this is, has the same owner as `other`: the key that deployed
    /// `own` can deploy `other` too, and so replace its code. A class without limits counts as one
    /// of every owner.
    pub fn has_same_owner(&self, own: &str, other: &str) -> bool {
        let Some(reach) = &self.reach else {
            return true;
        };
        own == other
            || reach
                .deployable
                .as_ref()
                .is_some_and(|classes| classes.contain(other))
    }

    /// Checks that the code of `own`, whose access this is, may use `other`.
    ///
    /// # Errors
    /// `denied`, by the manifest or because of the key that deployed the class.
    pub fn check_use(&self, own: &str, other: &str, kind: ClassUse) -> Result<(), Problem> {
        if own == other {
            return Ok(());
        }
        if self
            .classes
            .as_ref()
            .is_some_and(|classes| !classes.contain(other))
        {
            let detail =
                format!("class {own} may not use class {other}: its manifest does not list it");
            return Err(denied(detail).hint(format!(
                "add {other} to `classes` in [class.allow] of {own}"
            )));
        }
        let reachable = self.reach.as_ref().map(|reach| match kind {
            ClassUse::Call | ClassUse::AtomicCall => &reach.callable,
            ClassUse::Read => &reach.readable,
        });
        if reachable.is_some_and(|classes| !classes.contain(other)) {
            let detail = format!(
                "class {own} may not use class {other}: the key that deployed {own} may not"
            );
            let scope = kind.scope();
            return Err(denied(detail).hint(format!(
                "deploy {own} with a key that has the scope {scope}:{other}"
            )));
        }
        Ok(())
    }

    /// Checks that the code of `caller` may use `own`, whose access this is.
    ///
    /// # Errors
    /// `denied`.
    pub fn check_caller(&self, own: &str, caller: &str) -> Result<(), Problem> {
        if own == caller
            || self
                .callers
                .as_ref()
                .is_none_or(|callers| callers.contain(caller))
        {
            return Ok(());
        }
        let detail = format!("class {caller} may not use class {own}: {own} does not accept it");
        Err(denied(detail).hint(format!(
            "the owner of {own} can add {caller} to `callers` in [class.allow]"
        )))
    }
}

fn denied(detail: String) -> Problem {
    Problem::new(Code::Denied, detail)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::access::ClassPattern;

    fn patterns(texts: &[&str]) -> ClassPatterns {
        ClassPatterns::new(texts.iter().map(|text| ClassPattern::parse(text).unwrap()))
    }

    #[test]
    fn class_without_rules_uses_all() {
        let access = ClassAccess::default();
        assert!(!access.has_rules());
        assert!(
            access.check_use("A", "B", ClassUse::Read).is_ok()
                && access.check_caller("A", "B").is_ok()
        );
    }

    #[test]
    fn each_rule_limits_the_classes() {
        let access = ClassAccess {
            classes: Some(patterns(&["Shop*", "Audit"])),
            callers: Some(patterns(&[])),
            reach: Some(ClassReach {
                callable: patterns(&["Shop*", "Kv"]),
                readable: patterns(&["Shop*"]),
                deployable: Some(patterns(&["Shop*"])),
            }),
            atomic_callers: None,
            as_class: Vec::new(),
        };
        let check = |other, kind| {
            access
                .check_use("Shop", other, kind)
                .map_err(|problem| problem.to_string())
        };
        assert!(
            check("ShopOrder", ClassUse::Call).is_ok() && check("Shop", ClassUse::Read).is_ok()
        );
        assert!(
            check("Kv", ClassUse::Call)
                .unwrap_err()
                .contains("manifest")
        );
        assert!(
            check("Audit", ClassUse::Call)
                .unwrap_err()
                .contains("key that deployed Shop")
        );
        assert!(
            access.check_caller("Shop", "ShopOrder").is_err(),
            "it accepts no other class"
        );
        assert!(access.check_caller("Shop", "Shop").is_ok());
        let open = ClassAccess {
            classes: None,
            ..access
        };
        assert!(open.check_use("Shop", "Kv", ClassUse::Call).is_ok());
        assert!(
            open.check_use("Shop", "Kv", ClassUse::Read).is_err(),
            "it may call Kv, but not read it"
        );
    }

    #[test]
    fn owner_of_two_classes_can_deploy_both() {
        let deployed_by = |deployable: Option<ClassPatterns>| ClassAccess {
            reach: Some(ClassReach {
                callable: patterns(&["*"]),
                deployable,
                ..ClassReach::default()
            }),
            ..ClassAccess::default()
        };
        let team = deployed_by(Some(patterns(&["Shop*"])));
        assert!(team.has_same_owner("Shop", "ShopOrder") && !team.has_same_owner("Shop", "Kv"));
        let without_patterns = deployed_by(None);
        assert!(without_patterns.has_same_owner("Shop", "Shop"));
        assert!(!without_patterns.has_same_owner("Shop", "ShopOrder"));
        assert!(
            ClassAccess::default().has_same_owner("Shop", "Kv"),
            "it has no limits"
        );
    }
}
