//! Scopes: which actions a key or JWT permits, in which classes.

use std::fmt;

use super::class_pattern::{ClassPattern, ClassPatterns};
use super::class_reach::ClassReach;
use crate::egress::{EgressScope, Network, Origin, Scheme};
use crate::id::ClassName;

/// Most scopes that one key or caller can have.
pub const SCOPES_MAX: usize = 64;
/// The first word of a scope for destinations. Unless it names an origin, it covers sockets too.
const HTTP: &str = "http";
/// The first word of a scope for one address of sockets.
const TCP: &str = "tcp";
const METRICS: &str = "metrics";

/// What a scope permits. The catalog parses scopes when it applies its log, so a new action needs a
/// new cluster version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// Read classes, objects, fields and events.
    Read,
    /// Call public methods and functions, and HTTP handlers; read the results of asynchronous
    /// calls.
    Call,
    /// Call all methods without the consent of `authorize`, and write and delete objects, fields
    /// and timers without a method. Includes [`Self::Call`].
    Write,
    /// Deploy and remove classes.
    Deploy,
    /// Everything in all classes, and management of hosts, keys and dead letters.
    Admin,
}

impl Action {
    const ALL: [Self; 5] = [
        Self::Read,
        Self::Call,
        Self::Write,
        Self::Deploy,
        Self::Admin,
    ];

    /// The action's name in a scope.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Call => "call",
            Self::Write => "write",
            Self::Deploy => "deploy",
            Self::Admin => "admin",
        }
    }

    /// Whether a scope for this action also permits `other`.
    fn includes(self, other: Self) -> bool {
        self == other || self == Self::Admin || (self == Self::Write && other == Self::Call)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A permission: an action in all classes or in some, such as `read`, `write:Counter` or
/// `deploy:Pay*`, or a destination that deployed classes may connect to, such as
/// `http:https://api.example.com`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// An action in the classes that match.
    Classes(Action, ClassPattern),
    /// Destinations for the classes that the holder deploys.
    Egress(EgressScope),
    /// Reading `/metrics`, and nothing else.
    Metrics,
}

/// The text is not a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{given:?} is not a scope: allowed is read, call, write or deploy, alone or with :CLASS or :PREFIX*; admin; metrics; \
     tcp:HOST:PORT; and http, alone or with :public, :ORIGIN or :NETWORK"
)]
pub struct ScopeError {
    given: String,
}

impl Scope {
    /// Parses `ACTION`, `ACTION:*`, `ACTION:CLASS`, `ACTION:PREFIX*`, `metrics`, `http`,
    /// `http:DESTINATION` or `tcp:HOST:PORT`.
    ///
    /// # Errors
    /// [`ScopeError`] for any other text. `admin` cannot be limited to classes.
    pub fn parse(text: &str) -> Result<Self, ScopeError> {
        Self::parse_known(text).ok_or_else(|| ScopeError {
            given: text.chars().take(80).collect(),
        })
    }

    fn parse_known(text: &str) -> Option<Self> {
        if text == METRICS {
            return Some(Self::Metrics);
        }
        let (word, subject) = match text.split_once(':') {
            Some((word, subject)) => (word, Some(subject)),
            None => (text, None),
        };
        if word == HTTP {
            return EgressScope::parse(subject).map(Self::Egress);
        }
        if word == TCP {
            let origin = Origin::parse_tcp(subject?).ok()?;
            return Some(Self::Egress(EgressScope::Origin(origin)));
        }
        let action = Action::ALL
            .into_iter()
            .find(|action| action.as_str() == word)?;
        if action == Action::Admin && subject.is_some() {
            return None;
        }
        let classes = subject.map_or_else(|| Some(ClassPattern::all()), ClassPattern::parse)?;
        Some(Self::Classes(action, classes))
    }

    fn allows(&self, action: Action, class: Option<&ClassName>) -> bool {
        let Self::Classes(own, classes) = self else {
            return false;
        };
        own.includes(action)
            && class.map_or_else(|| classes.is_all(), |class| classes.matches(class.as_str()))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Classes(action, classes) if classes.is_all() => write!(f, "{action}"),
            Self::Classes(action, classes) => write!(f, "{action}:{classes}"),
            Self::Egress(EgressScope::All) => f.write_str(HTTP),
            Self::Egress(EgressScope::Origin(origin)) if origin.scheme == Scheme::Tcp => {
                write!(f, "{TCP}:{origin}")
            }
            Self::Egress(destination) => write!(f, "{HTTP}:{destination}"),
            Self::Metrics => f.write_str(METRICS),
        }
    }
}

/// The scopes of one key or caller.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scopes(Vec<Scope>);

impl Scopes {
    /// Permits everything.
    pub fn all() -> Self {
        Self(vec![Scope::Classes(Action::Admin, ClassPattern::all())])
    }

    /// The scopes among `words`. Other words are ignored: a JWT of another issuer may contain them.
    pub fn from_words<'w>(words: impl IntoIterator<Item = &'w str>) -> Self {
        Self(
            words
                .into_iter()
                .filter_map(|word| Scope::parse(word).ok())
                .take(SCOPES_MAX)
                .collect(),
        )
    }

    /// The scopes as words, which [`Self::from_words`] takes.
    pub fn words(&self) -> Vec<String> {
        self.0.iter().map(ToString::to_string).collect()
    }

    /// Whether `action` is permitted in `class`; without a class, in all classes.
    pub fn allow(&self, action: Action, class: Option<&ClassName>) -> bool {
        self.0.iter().any(|scope| scope.allows(action, class))
    }

    /// Whether the holder may read metrics. They have the names of all classes as labels.
    pub fn allow_metrics(&self) -> bool {
        self.0.contains(&Scope::Metrics) || self.allow(Action::Read, None)
    }

    /// Whether any action is permitted in `class`.
    pub fn allow_any_action(&self, class: &ClassName) -> bool {
        Action::ALL
            .into_iter()
            .any(|action| self.allow(action, Some(class)))
    }

    /// Whether the holder has no other scope than `call`, for whichever classes.
    pub fn only_call(&self) -> bool {
        let is_call = |scope: &Scope| matches!(scope, Scope::Classes(Action::Call, _));
        self.0.iter().all(is_call)
    }

    /// Whether the holder can only use `class`: it has no right in another class, and deploys
    /// nothing.
    pub fn only_use(&self, class: &ClassName) -> bool {
        self.0.iter().all(|scope| match scope {
            Scope::Classes(Action::Read | Action::Call | Action::Write, classes) => {
                classes.as_str() == class.as_str()
            }
            Scope::Classes(Action::Deploy | Action::Admin, _) | Scope::Metrics => false,
            Scope::Egress(_) => true, // it has no effect without `deploy`
        })
    }

    /// What the code of a class may reach that the holder deploys. `None` if the holder can deploy
    /// any class, and so reach everything.
    pub fn class_reach(&self) -> Option<ClassReach> {
        if self.allow(Action::Deploy, None) {
            return None;
        }
        Some(ClassReach {
            // code cannot write to another class except by its methods, so `write` gives it no
            // more than `call`
            callable: self.classes(&[Action::Call, Action::Write, Action::Deploy]),
            readable: self.classes(&[Action::Read, Action::Deploy]),
            deployable: self.deployable_classes(),
        })
    }

    /// The classes that the holder can deploy. `None` if these are all.
    pub fn deployable_classes(&self) -> Option<ClassPatterns> {
        (!self.allow(Action::Deploy, None)).then(|| self.classes(&[Action::Deploy]))
    }

    /// Whether the holder has no scope.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The classes of the scopes for one of these actions.
    fn classes(&self, actions: &[Action]) -> ClassPatterns {
        let matching = self.0.iter().filter_map(|scope| match scope {
            Scope::Classes(action, classes) if actions.contains(action) => Some(classes.clone()),
            _ => None,
        });
        ClassPatterns::new(matching)
    }

    /// Whether classes that the holder deploys may send HTTP requests to an origin.
    pub fn allow_origin(&self, origin: &Origin) -> bool {
        self.allow(Action::Deploy, None) || self.egress().any(|scope| scope.covers_origin(origin))
    }

    /// Whether the host names of these origins may lead to addresses in a non-public network.
    pub fn allow_network(&self, network: Network) -> bool {
        self.allow(Action::Deploy, None) || self.egress().any(|scope| scope.covers_network(network))
    }

    fn egress(&self) -> impl Iterator<Item = &EgressScope> {
        self.0.iter().filter_map(|scope| match scope {
            Scope::Egress(destination) => Some(destination),
            Scope::Classes(..) | Scope::Metrics => None,
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn class(name: &str) -> ClassName {
        ClassName::parse(name).unwrap()
    }

    #[test]
    fn scope_survives_round_trip() {
        for text in [
            "read",
            "call:Counter",
            "write:Counter",
            "deploy:Pay*",
            "admin",
            "metrics",
            "http",
            "http:public",
            "http:https://*.example.com:8443",
            "http:10.0.0.0/8",
        ] {
            assert_eq!(Scope::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(Scope::parse("read:*").unwrap().to_string(), "read");
        for bad in [
            "",
            "invoke",
            "Read",
            "read:",
            "read:*Pay",
            "read:a b",
            "admin:*",
            "admin:Pay",
            "metrics:Pay",
            "read:A:B",
            " read",
            "http:",
            "http:*",
            "http:api.example.com",
        ] {
            let error = Scope::parse(bad).unwrap_err().to_string();
            assert!(
                error.contains(&format!("{bad:?}")) && error.contains("write"),
                "{error}"
            );
        }
    }

    #[test]
    fn class_reaches_what_its_deployer_reaches() {
        let reach = |words: &[&str]| Scopes::from_words(words.iter().copied()).class_reach();
        assert_eq!(reach(&["admin"]), None);
        assert_eq!(reach(&["deploy"]), None);
        let shop = reach(&["deploy:Shop*", "write:Audit", "read:Stock", "http"]).unwrap();
        assert_eq!(shop.callable.patterns, ["Audit", "Shop*"]);
        assert_eq!(shop.readable.patterns, ["Shop*", "Stock"]);
        assert_eq!(shop.deployable.unwrap().patterns, ["Shop*"]);
    }

    #[test]
    fn call_permits_neither_writes_nor_reads() {
        let scopes = Scopes::from_words(["call:Account", "deploy:Shop"]);
        for action in Action::ALL {
            let is_allowed = scopes.allow(action, Some(&class("Account")));
            assert_eq!(is_allowed, action == Action::Call, "{action}");
        }
        let reach = scopes.class_reach().unwrap();
        assert_eq!(reach.callable.patterns, ["Account", "Shop"]);
        assert_eq!(reach.readable.patterns, ["Shop"]);
    }

    #[test]
    fn user_of_one_class_has_no_other_scope() {
        let only_uses_web = |other| Scopes::from_words(["call:Web", other]).only_use(&class("Web"));
        assert!(only_uses_web("read:Web") && only_uses_web("write:Web"));
        for other in ["admin", "deploy:Web", "call:Web*", "read:Other", "call"] {
            assert!(!only_uses_web(other), "{other}");
        }
    }

    #[test]
    fn deployable_classes_are_those_of_deploy_scopes() {
        let deployable =
            |words: &[&str]| Scopes::from_words(words.iter().copied()).deployable_classes();
        assert_eq!(
            (
                deployable(&["admin"]),
                deployable(&["deploy", "deploy:Shop"])
            ),
            (None, None)
        );
        let shop = deployable(&["deploy:Shop*", "deploy:Cart", "write", "read:Stock"]).unwrap();
        assert_eq!(shop.patterns, ["Cart", "Shop*"]);
    }

    #[test]
    fn destinations_need_a_scope_of_their_own() {
        let scopes = |words: &[&str]| Scopes::from_words(words.iter().copied());
        let api = Origin::parse("https://api.example.com").unwrap();
        let network = Network::parse("10.1.0.0/16").unwrap();
        for (words, origin, in_network) in [
            (&["deploy"][..], true, true),
            (&["deploy:Shop*", "write", "read"], false, false),
            (&["deploy:Shop*", "http"], true, true),
            (&["deploy:Shop*", "http:public"], true, false),
            (&["deploy:Shop*", "http:10.0.0.0/8"], false, true),
        ] {
            assert_eq!(scopes(words).allow_origin(&api), origin, "{words:?}");
            assert_eq!(
                scopes(words).allow_network(network),
                in_network,
                "{words:?}"
            );
        }
        assert!(!scopes(&["http"]).allow(Action::Read, None));
    }

    #[test]
    fn scope_allows_its_action_in_its_classes_only() {
        let scopes = Scopes::from_words(["read:Counter", "write:Pay*", "deploy", "not-ours"]);
        for (action, name, allowed) in [
            (Action::Read, "Counter", true),
            (Action::Read, "Counters", false),
            (Action::Read, "Pay", false),
            (Action::Write, "Pay", true),
            (Action::Write, "Payment", true),
            (Action::Write, "Counter", false),
            (Action::Call, "Payment", true),
            (Action::Call, "Counter", false),
            (Action::Deploy, "Anything", true),
            (Action::Admin, "Counter", false),
        ] {
            assert_eq!(
                scopes.allow(action, Some(&class(name))),
                allowed,
                "{action} {name}"
            );
        }
        assert!(scopes.allow(Action::Deploy, None) && !scopes.allow(Action::Read, None));
        assert!(!Scopes::from_words(["read:Counter"]).allow_any_action(&class("Other")));
        assert!(Scopes::from_words(["write:C*"]).allow_any_action(&class("Counter")));
        for action in Action::ALL {
            assert!(
                Scopes::all().allow(action, Some(&class("Any")))
                    && Scopes::all().allow(action, None)
            );
            assert!(!Scopes::default().allow(action, Some(&class("Any"))));
        }
    }
}
