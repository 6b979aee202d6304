//! Canaries: what each command does to a class that has one, and random histories compared with a
//! small model.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_types::catalog::{Class, ClassSettings, Method, OwnGrid};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::Deployed;
use proptest::collection::vec;
use proptest::prelude::*;

use super::change_set::CatalogReply;
use super::test_catalog::TestCatalog;
use crate::catalog::records::{
    CanaryRecord, CatalogCommand, DeployRecord, PromoteRecord, RemoveRecord, RollbackRecord,
};

const CODES: [&str; 4] = ["one", "two", "three", "four"];

fn code(digest: &'static str) -> DeployRecord {
    DeployRecord {
        class: "A".into(),
        digest: Bytes::from_static(digest.as_bytes()),
        deployed_at_ms: 5,
        ..DeployRecord::default()
    }
}

impl TestCatalog {
    fn canary(&mut self, deploy: DeployRecord, share: u32) -> Result<Deployed, Problem> {
        self.run_deployment(&CatalogCommand::Canary(CanaryRecord { deploy, share }))
    }

    fn promote(&mut self) -> Result<Deployed, Problem> {
        self.run_deployment(&CatalogCommand::Promote(PromoteRecord {
            class: "A".into(),
            at_ms: 9,
            scopes: Vec::new(),
        }))
    }

    fn roll_back_to(&mut self, to: u64) -> Result<Deployed, Problem> {
        self.run_deployment(&CatalogCommand::Rollback(RollbackRecord {
            class: "A".into(),
            to,
            at_ms: 9,
        }))
    }

    fn remove(&mut self, purge: bool) -> Result<CatalogReply, Problem> {
        self.run(&CatalogCommand::Remove(RemoveRecord {
            class: "A".into(),
            purge,
            keeps_suspended: false,
            drained_at: None,
        }))
    }

    fn class(&self) -> Class {
        self.view().class("A").unwrap().clone()
    }

    fn version_numbers(&self) -> Vec<u64> {
        self.state
            .versions("A")
            .unwrap()
            .iter()
            .map(|class| class.version)
            .collect()
    }
}

/// Version and digest of a class; version, digest and percentage of its canary.
fn summary(class: &Class) -> (u64, String, Option<(u64, String, u32)>) {
    let text = |digest: &Bytes| String::from_utf8(digest.to_vec()).unwrap();
    let canary = class.canary.as_ref();
    let canary = canary.map(|it| (it.class.version, text(&it.class.digest), it.percent));
    (class.version, text(&class.digest), canary)
}

#[test]
fn canary_has_the_same_revision_as_its_class() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    let before = catalog.class();
    let begun = catalog.canary(code("two"), 10).unwrap();
    assert_eq!(
        (begun.class.version, begun.canary_percent, begun.unchanged),
        (2, 10, false)
    );
    let class = catalog.class();
    assert_eq!(
        summary(&class),
        (1, "one".into(), Some((2, "two".into(), 10)))
    );
    let canary = class.canary.as_ref().unwrap();
    assert_eq!(canary.class, begun.class);
    assert!(
        class.revision > before.revision,
        "partitions must reject commits of the old revision"
    );
    assert_eq!(
        (canary.class.revision, canary.class.id),
        (class.revision, class.id)
    );
    assert_eq!(
        (&canary.class.grid, &canary.class.name),
        (&class.grid, &class.name)
    );
    assert_eq!(class.deployed_at_ms, before.deployed_at_ms);
    assert_eq!(
        catalog.version_numbers(),
        [1],
        "it is not a version of the class yet"
    );
    assert!(catalog.state.refers_to(b"two") && catalog.state.components().contains(&b"two"[..]));
}

#[test]
fn another_percentage_keeps_the_canary_and_another_component_replaces_it() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    catalog.canary(code("two"), 10).unwrap();
    let same = catalog.canary(code("two"), 10).unwrap();
    assert!(same.unchanged && same.class.version == 2 && same.canary_percent == 10);
    let before = catalog.class();
    let more = catalog
        .canary(
            DeployRecord {
                deployed_at_ms: 77,
                ..code("two")
            },
            50,
        )
        .unwrap();
    assert_eq!(
        (
            more.class.version,
            more.canary_percent,
            more.class.deployed_at_ms
        ),
        (2, 50, 5)
    );
    assert!(catalog.class().revision > before.revision);
    let other = catalog.canary(code("three"), 50).unwrap();
    assert_eq!(
        (
            other.class.version,
            other.ended_canary_version,
            more.ended_canary_version
        ),
        (3, 2, 0)
    );
    assert_eq!(
        summary(&catalog.class()),
        (1, "one".into(), Some((3, "three".into(), 50)))
    );
    assert!(!catalog.state.refers_to(b"two"), "its canary was replaced");
}

#[test]
fn promoted_canary_becomes_the_class_and_can_be_rolled_back() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    let begun = catalog.canary(code("two"), 10).unwrap();
    let promoted = catalog.promote().unwrap();
    assert_eq!((promoted.class.version, promoted.canary_percent), (2, 0));
    assert!(promoted.class.revision > begun.class.revision && promoted.class.deployed_at_ms == 9);
    assert_eq!(summary(&catalog.class()), (2, "two".into(), None));
    assert_eq!(catalog.version_numbers(), [1, 2]);
    assert!(
        catalog
            .state
            .versions("A")
            .unwrap()
            .iter()
            .all(|class| class.canary.is_none())
    );
    assert_eq!(catalog.promote().unwrap_err().kind(), Code::Conflict);
    assert_eq!(
        summary(&catalog.roll_back_to(0).unwrap().class),
        (3, "one".into(), None)
    );
}

#[test]
fn rollback_ends_a_canary_by_default() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    catalog.canary(code("two"), 10).unwrap();
    // There is no previous version, and none is needed.
    let before = catalog.class().revision;
    let back = catalog.roll_back_to(0).unwrap();
    assert_eq!(
        (
            summary(&back.class),
            back.unchanged,
            back.ended_canary_version
        ),
        ((1, "one".into(), None), false, 2)
    );
    assert!(back.class.revision > before);
    assert_eq!(
        (catalog.class(), catalog.version_numbers()),
        (back.class, vec![1])
    );
    assert!(!catalog.state.refers_to(b"two"));
    // Its version number is not reused.
    assert_eq!(catalog.canary(code("three"), 10).unwrap().class.version, 3);
    assert_eq!(catalog.roll_back_to(3).unwrap_err().kind(), Code::Conflict);
    assert_eq!(
        summary(&catalog.roll_back_to(1).unwrap().class),
        (1, "one".into(), None),
        "requested by its number"
    );
    catalog.deploy("A", "two", None).unwrap();
    catalog.canary(code("three"), 10).unwrap();
    // A rollback to an earlier version also ends the canary.
    let back = catalog.roll_back_to(1).unwrap();
    assert_eq!(
        (summary(&back.class), back.ended_canary_version),
        ((6, "one".into(), None), 5)
    );
    assert_eq!(catalog.version_numbers(), [1, 4, 6]);
    assert!(
        catalog
            .state
            .versions("A")
            .unwrap()
            .iter()
            .all(|class| class.canary.is_none())
    );
}

#[test]
fn class_with_a_canary_rejects_deployments() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    catalog.canary(code("two"), 10).unwrap();
    let before = catalog.state.clone();
    for digest in ["one", "two", "three"] {
        let rejected = catalog.deploy("A", digest, None).unwrap_err();
        assert_eq!(rejected.kind(), Code::Conflict);
        assert!(
            rejected
                .detail
                .contains("version 2 serves 10% of its objects"),
            "{}",
            rejected.detail
        );
        assert!(
            rejected.hint.contains("oprc class promote")
                && rejected.hint.contains("oprc class rollback")
        );
    }
    assert_eq!(catalog.state, before);
}

#[test]
fn impossible_canary_is_rejected() {
    let mut catalog = TestCatalog::with_nodes(1);
    assert_eq!(
        catalog.canary(code("one"), 10).unwrap_err().kind(),
        Code::NotFound
    );
    catalog.deploy("A", "one", None).unwrap();
    let before = catalog.state.clone();
    assert_eq!(
        catalog.canary(code("one"), 10).unwrap_err().kind(),
        Code::Conflict,
        "it is the current version"
    );
    for share in [0, 100, u32::MAX] {
        let rejected = catalog.canary(code("two"), share).unwrap_err();
        assert_eq!(rejected.kind(), Code::Invalid);
        assert!(rejected.detail.contains("1 to 99"), "{}", rejected.detail);
    }
    let own_grid = Some(OwnGrid {
        partitions: 2,
        replicas: 1,
    });
    let settings = ClassSettings {
        own_grid,
        ..ClassSettings::default()
    };
    let moved = catalog
        .canary(
            DeployRecord {
                settings,
                ..code("two")
            },
            10,
        )
        .unwrap_err();
    assert_eq!(
        moved.kind(),
        Code::Conflict,
        "the canary must be in the same grid"
    );
    assert_eq!(catalog.promote().unwrap_err().kind(), Code::Conflict);
    assert_eq!(catalog.state, before);
    catalog.remove(false).unwrap();
    assert_eq!(
        catalog.canary(code("two"), 10).unwrap_err().kind(),
        Code::NotFound
    );
    assert_eq!(catalog.promote().unwrap_err().kind(), Code::NotFound);
}

#[test]
fn canary_must_not_break_callers_unless_forced() {
    let with = |names: &[&str], keep_methods| {
        let methods = names
            .iter()
            .map(|name| Method {
                name: (*name).into(),
                ..Method::default()
            })
            .collect();
        DeployRecord {
            methods,
            keep_methods,
            ..code("two")
        }
    };
    let mut catalog = TestCatalog::with_nodes(1);
    catalog
        .run(&CatalogCommand::Deploy(DeployRecord {
            digest: "one".into(),
            ..with(&["a"], true)
        }))
        .unwrap();
    assert_eq!(
        catalog.canary(with(&["b"], true), 10).unwrap_err().kind(),
        Code::Conflict
    );
    catalog.canary(with(&["a", "b"], true), 10).unwrap();
    catalog.canary(with(&["b"], false), 10).unwrap();
    // A forced canary needs no force for another percentage or its promotion.
    catalog.canary(with(&["b"], true), 20).unwrap();
    catalog.promote().unwrap();
}

#[test]
fn canary_is_removed_with_its_class_and_not_restored() {
    let mut catalog = TestCatalog::with_nodes(1);
    catalog.deploy("A", "one", None).unwrap();
    catalog.canary(code("two"), 10).unwrap();
    catalog.remove(false).unwrap();
    assert!(catalog.state.refers_to(b"one") && !catalog.state.refers_to(b"two"));
    let back = catalog.deploy("A", "one", None).unwrap();
    assert_eq!(summary(&back.class), (3, "one".into(), None));
    catalog.canary(code("two"), 10).unwrap();
    catalog.remove(true).unwrap();
    assert!(catalog.state.components().is_empty());
}

/// A command for the class A. Components are given by their index in [`CODES`].
#[derive(Debug, Clone)]
enum Step {
    Deploy(usize),
    Canary(usize, u32),
    Promote,
    Rollback(u64),
    Remove(bool),
}

fn step() -> impl Strategy<Value = Step> {
    let share = prop_oneof![Just(10_u32), Just(50), Just(0), Just(100)];
    prop_oneof![
        4 => (0..CODES.len()).prop_map(Step::Deploy),
        5 => (0..CODES.len(), share).prop_map(|(code, share)| Step::Canary(code, share)),
        2 => Just(Step::Promote),
        3 => (0..6_u64).prop_map(Step::Rollback),
        1 => any::<bool>().prop_map(Step::Remove),
    ]
}

/// The class as its users see it.
#[derive(Debug, Clone, Default, PartialEq)]
struct Model {
    /// Versions and their components, oldest first.
    history: Vec<(u64, usize)>,
    canary: Option<(u64, usize, u32)>,
    last_version: u64,
    removed: bool,
}

impl Model {
    /// Applies a step. Returns whether it is accepted.
    fn apply(&mut self, step: &Step) -> bool {
        let is_deployed = !self.history.is_empty() && !self.removed;
        let current = self.history.last().copied();
        match *step {
            Step::Deploy(code) => self.deploy(code, is_deployed),
            Step::Canary(code, share) => {
                if !is_deployed
                    || !(1..=99).contains(&share)
                    || current.is_some_and(|(_, now)| now == code)
                {
                    return false;
                }
                let version = match self.canary {
                    Some((version, same, _)) if same == code => version,
                    _ => self.next_version(),
                };
                self.canary = Some((version, code, share));
                true
            }
            Step::Promote => match self.canary.take() {
                Some((version, code, _)) if is_deployed => {
                    self.history.push((version, code));
                    true
                }
                _ => false,
            },
            Step::Rollback(to) => is_deployed && self.roll_back(to),
            Step::Remove(true) => !std::mem::take(self).history.is_empty(),
            Step::Remove(false) => {
                self.canary = None;
                is_deployed && !std::mem::replace(&mut self.removed, true)
            }
        }
    }

    fn next_version(&mut self) -> u64 {
        self.last_version += 1;
        self.last_version
    }

    fn deploy(&mut self, code: usize, is_deployed: bool) -> bool {
        if self.canary.is_some() {
            return false;
        }
        if !is_deployed || self.history.last().is_none_or(|(_, now)| *now != code) {
            let version = self.next_version();
            self.history.push((version, code));
        }
        self.removed = false;
        true
    }

    fn roll_back(&mut self, to: u64) -> bool {
        let before = self
            .history
            .iter()
            .rev()
            .nth(usize::from(self.canary.is_none()));
        let target = match to {
            0 => before,
            to => self.history.iter().find(|(version, _)| *version == to),
        };
        let Some((_, code)) = target.copied() else {
            return false;
        };
        self.canary = None;
        self.deploy(code, true)
    }
}

proptest! {
    /// The catalog has the content of the model after each step, and each change has a new
    /// revision.
    #[test]
    fn catalog_matches_the_model(steps in vec(step(), 1..40)) {
        let mut catalog = TestCatalog::with_nodes(1);
        let mut model = Model::default();
        for step in steps {
            let before = catalog.view().class("A").cloned();
            let is_accepted = match &step {
                Step::Deploy(at) => catalog.deploy("A", CODES[*at], None).is_ok(),
                Step::Canary(at, share) => catalog.canary(code(CODES[*at]), *share).is_ok(),
                Step::Promote => catalog.promote().is_ok(),
                Step::Rollback(to) => catalog.roll_back_to(*to).is_ok(),
                Step::Remove(purge) => catalog.remove(*purge).is_ok(),
            };
            prop_assert_eq!(is_accepted, model.apply(&step), "{:?}", step);
            let class = catalog.view().class("A").cloned();
            let expected = model.history.last().filter(|_| !model.removed).map(|(version, at)| {
                let canary = model.canary.map(|(version, at, share)| (version, CODES[at].to_owned(), share));
                (*version, CODES[*at].to_owned(), canary)
            });
            prop_assert_eq!(class.as_ref().map(summary), expected);
            if let (Some(before), Some(class)) = (&before, &class) {
                prop_assert_eq!(before == class, before.revision == class.revision);
                prop_assert!(before.revision <= class.revision);
            }
            let listed = catalog.state.versions("A");
            let listed: Option<Vec<_>> = listed.map(|versions| versions.iter().map(|it| it.version).collect());
            let known: Option<Vec<_>> = is_deployed(&model).then(|| model.history.iter().map(|it| it.0).collect());
            prop_assert_eq!(listed, known);
            for (at, code) in CODES.iter().enumerate() {
                let held = model.history.iter().any(|it| it.1 == at) || model.canary.is_some_and(|it| it.1 == at);
                prop_assert_eq!(catalog.state.refers_to(code.as_bytes()), held, "{}", code);
            }
        }
    }
}

fn is_deployed(model: &Model) -> bool {
    !model.history.is_empty() && !model.removed
}
