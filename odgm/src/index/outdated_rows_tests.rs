//! Queries of an index whose objects are not all upgraded.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use oprc_types::catalog::{Index, STATE_VERSION_FIELD};
use oprc_types::id::{ClassId, PartitionId};
use oprc_types::indexes::parse_condition;
use oprc_types::wire::{QueryObjects, Tag};
use rocksdb::WriteBatch;

use super::put_index_change;
use super::query::QueryReader;
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::records::{
    AppliedRecord, BuildIndex, Change, Commit, DefineIndexes, IndexChange, IndexOperation,
    PrepareRows, TriedUpgrade,
};
use crate::storage::ReplicaState;
use crate::testing::{Finish as _, TestDataDir, apply_at, commit};

const CLASS: ClassId = ClassId(1);

/// Objects of state version 1 with a list in `old`, and an index of version 2 on `new`.
struct Class {
    _dir: TestDataDir,
    state: Arc<ReplicaState>,
    entries: u64,
}

fn index() -> Index {
    Index {
        name: "by-new".into(),
        fields: vec!["new".into()],
        state_version: 2,
        ..Index::default()
    }
}

fn trial(upgrade: Commit) -> PrepareRows {
    PrepareRows {
        indexes: vec![index()],
        hook: "hook".into(),
        upgrades: vec![TriedUpgrade {
            object: upgrade.object,
            base: upgrade.base,
            change: upgrade.change,
            writes: upgrade.writes,
            ..TriedUpgrade::default()
        }],
        is_serving: false,
    }
}

impl Class {
    fn of(objects: &[&str]) -> Self {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let mut class = Self {
            _dir: dir,
            state,
            entries: 0,
        };
        for object in objects {
            class.apply(&[class.writing(object, &[("old", Some("[1]"))])]);
        }
        class.change(IndexOperation::Define(DefineIndexes {
            revision: 1,
            indexes: vec![index()],
        }));
        class.change(IndexOperation::Build(BuildIndex {
            index: class.state.indexes(CLASS).unwrap().items[0].number,
            objects: objects.iter().map(ToString::to_string).collect(),
            is_last: true,
        }));
        class
    }

    fn writing(&self, object: &str, writes: &[(&str, Option<&str>)]) -> Commit {
        let head = self.state.head(CLASS, object).unwrap();
        let base = head.map_or_else(Tag::default, |head| head.tag);
        commit(object, base, Change::Merge, writes)
    }

    fn upgrading(&self, object: &str, new: &str) -> Commit {
        self.writing(
            object,
            &[(STATE_VERSION_FIELD, Some("2")), ("new", Some(new))],
        )
    }

    fn apply(&mut self, commits: &[Commit]) {
        self.entries += 1;
        apply_at(&self.state, self.entries, commits);
    }

    fn change(&mut self, operation: IndexOperation) {
        self.entries += 1;
        let change = IndexChange {
            class: CLASS,
            operation: Some(operation),
        };
        let mut batch = WriteBatch::default();
        put_index_change(&self.state, &mut batch, &change, self.entries).unwrap();
        let applied = AppliedRecord {
            ..AppliedRecord::default()
        };
        self.state.write(batch, &applied).unwrap();
    }

    fn prepare(&mut self, upgrade: Commit) {
        self.change(IndexOperation::Prepare(trial(upgrade)));
    }

    /// The count and the page of the objects with an element. The error of each has the objects
    /// that must be upgraded first.
    fn find(&self, element: u32) -> (Result<u64, String>, Result<String, String>) {
        let query = QueryObjects {
            index: index(),
            conditions: vec![parse_condition(&format!("new@={element}")).unwrap()],
            limit: 10,
            ..QueryObjects::default()
        };
        let outdated = |error| match error {
            OdgmError::Outdated(objects) => objects.iter().map(ToString::to_string).collect(),
            other => panic!("{other}"),
        };
        let reader = QueryReader::snapshot(CLASS, &self.state, &[]);
        let count = reader
            .count(&query)
            .finish()
            .map(|count| count.unwrap().count);
        let page = reader
            .query(&query, 10)
            .finish()
            .map(|page| page.unwrap().items);
        let ids = page.map(|page| page.into_iter().map(|found| found.object.id).collect());
        (count.map_err(outdated), ids.map_err(outdated))
    }

    fn rows(&self) -> usize {
        let prefix = self.state.space().class_index_rows_prefix(CLASS);
        self.state.db().newest().prefix(prefix).keys().count()
    }
}

#[test]
fn each_query_finds_the_stale_objects_of_its_own_snapshot() {
    let mut class = Class::of(&[]);
    assert_eq!(class.find(1), (Ok(0), Ok(String::new())));

    class.apply(&[class.writing("a", &[("old", Some("[1]"))])]);
    assert_eq!(class.find(1), (Err("a".into()), Err("a".into())));
    let before_upgrade = QueryReader::snapshot(CLASS, &class.state, &[]);

    class.apply(&[class.upgrading("a", "[1]")]);
    assert_eq!(class.find(1), (Ok(1), Ok("a".into())));
    let query = QueryObjects {
        index: index(),
        ..QueryObjects::default()
    };
    let page = before_upgrade.query(&query, 10).finish();
    assert!(matches!(page, Err(OdgmError::Outdated(_))));
}

#[test]
fn query_needs_the_upgrades_of_stale_objects_and_of_those_that_it_returns() {
    let mut class = Class::of(&["a", "b", "c"]);
    assert_eq!(class.find(1), (Err("abc".into()), Err("abc".into())));

    for (object, new) in [("a", "[1]"), ("b", "[2]"), ("c", "[2]")] {
        class.prepare(class.upgrading(object, new));
    }
    assert_eq!(class.find(1), (Ok(1), Err("a".into())));
    class.apply(&[class.upgrading("a", "[1]")]);
    assert_eq!(class.find(1), (Ok(1), Ok("a".into())));

    class.apply(&[class.writing("c", &[("old", Some("[3]"))])]);
    assert_eq!(class.find(1), (Err("c".into()), Err("c".into())));
    class.apply(&[class.upgrading("c", "[1]")]);
    assert_eq!(class.find(1), (Ok(2), Ok("ac".into())));
    assert_eq!(class.find(2), (Ok(1), Err("b".into())));
}

#[test]
fn preparation_of_an_earlier_version_of_the_object_is_ignored() {
    let mut class = Class::of(&["a"]);
    let tried = class.upgrading("a", "[1]");
    class.apply(&[class.writing("a", &[("old", Some("[2]"))])]);
    class.prepare(tried);
    assert_eq!(class.find(1).0, Err("a".into()));
}

#[test]
fn prepared_rows_go_with_another_preparation_an_upgrade_or_a_deletion() {
    let mut class = Class::of(&["a", "b"]);
    for object in ["a", "b"] {
        class.prepare(class.upgrading(object, "[1, 2]"));
        class.prepare(class.upgrading(object, "[2, 3]"));
    }
    assert_eq!([1, 2, 3].map(|it| class.find(it).0), [0, 2, 2].map(Ok));

    // The real upgrade gives another result, in the entry of an earlier write.
    let write = class.writing("a", &[("old", None)]);
    let mut upgrade = class.upgrading("a", "[3, 4]");
    upgrade.base.version += 1;
    let deletion = Commit {
        change: Change::Delete as i32,
        ..class.writing("b", &[])
    };
    class.apply(&[write, upgrade, deletion]);
    assert_eq!([2, 3, 4].map(|it| class.find(it).0), [0, 1, 1].map(Ok));
    assert_eq!(class.rows(), 3);
}

#[test]
fn trial_beside_a_serving_hook_leaves_only_the_rows_on_which_both_agree() {
    let mut class = Class::of(&["a", "b", "c"]);
    for object in ["a", "b"] {
        class.prepare(class.upgrading(object, "[1]"));
    }
    for (object, new) in [("a", "[1]"), ("b", "[2]"), ("c", "[1]")] {
        class.change(IndexOperation::Prepare(PrepareRows {
            is_serving: true,
            ..trial(class.upgrading(object, new))
        }));
    }
    assert_eq!(class.find(1).0, Err("bc".into()));
}

#[test]
fn trial_without_a_result_removes_the_rows_of_an_earlier_one() {
    let mut class = Class::of(&["a"]);
    class.prepare(class.upgrading("a", "[1]"));
    let mut failed = trial(class.writing("a", &[]));
    failed.upgrades[0].is_unknown = true;
    class.change(IndexOperation::Prepare(failed));
    assert_eq!((class.find(1).0, class.rows()), (Err("a".into()), 1));
}
