//! An index with rules finds what methods see, whenever it was built.

use std::collections::BTreeMap;

use oprc_types::catalog::FieldRule;
use oprc_types::wire::FieldWrite;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::objects::field_times::time_record;

const NOW_MS: u64 = 1_000;
const OBJECTS: [&str; 4] = ["a", "b", "c", "d"];

fn with_rules(fields: &[(&str, &str)]) -> Index {
    let rule = |(_, default): &(&str, &str)| FieldRule {
        defaults: vec![(*default).to_owned()],
        is_computed: default.is_empty(),
        ..FieldRule::default()
    };
    Index {
        rules: fields.iter().map(rule).collect(),
        ..index("i", &fields.iter().map(|field| field.0).collect::<Vec<_>>())
    }
}

fn define_and_build(state: &ReplicaState, position: u64, index: &Index) {
    define(state, position, 1, std::slice::from_ref(index));
    build(state, position + 1, rows(state).0, &OBJECTS, true);
}

/// The ids that a query finds at [`NOW_MS`]. A count and a scan must agree.
fn found(state: &ReplicaState, index: &Index, condition: &str) -> Result<Vec<String>, OdgmError> {
    let query = QueryObjects {
        index: index.clone(),
        conditions: vec![parse_condition(condition).unwrap()],
        limit: 100,
        ..QueryObjects::default()
    };
    let reader = || QueryReader::snapshot(ClassId(1), state, &[]).at(NOW_MS);
    let ids = |query: &QueryObjects| -> Result<Vec<String>, OdgmError> {
        let page = reader().query(query, 100).finish()?.unwrap().items;
        Ok(page.into_iter().map(|item| item.object.id).collect())
    };
    let indexed = ids(&query)?;
    assert_eq!(
        reader().count(&query).finish()?.unwrap().count,
        indexed.len() as u64
    );
    let scan = QueryObjects {
        is_scan: true,
        ..query
    };
    assert_eq!(ids(&scan)?, indexed);
    Ok(indexed)
}

/// A write of the field `n`, whose value is `None` for a deletion.
#[derive(Debug, Clone)]
struct Step {
    object: &'static str,
    change: Change,
    value: Option<u8>,
    expires_at_ms: Option<u64>,
}

fn step() -> impl Strategy<Value = Step> {
    let changes = &[
        Change::Merge,
        Change::Merge,
        Change::Replace,
        Change::Delete,
    ][..];
    (
        prop::sample::select(&OBJECTS[..]),
        prop::sample::select(changes),
        prop::option::of(0..3_u8),
        prop::option::of(NOW_MS - 1..NOW_MS + 2),
    )
        .prop_map(|(object, change, value, at_ms)| Step {
            object,
            change,
            value,
            expires_at_ms: at_ms.filter(|_| value.is_some()),
        })
}

/// Applies a step. `objects` has the version of each object, and the value that a method sees.
fn run(state: &ReplicaState, position: u64, step: &Step, objects: &mut BTreeMap<&str, (Tag, u8)>) {
    let base = objects.get(step.object).map(|object| object.0);
    if step.change == Change::Delete {
        if let Some(base) = base {
            applied(state, position, commit(step.object, base, step.change, &[]));
            objects.remove(step.object);
        }
        return;
    }
    let other = [("other", Some("0"))];
    let mut write = commit(step.object, base.unwrap_or_default(), step.change, &other);
    let value = FieldWrite {
        key: "n".into(),
        value: step.value.map(|value| value.to_string().into()),
    };
    write.writes.insert(0, value);
    write.writes.insert(0, time_record("n", step.expires_at_ms));
    if step.change == Change::Replace || base.is_none() {
        write.writes.retain(|write| write.value.is_some());
    }
    let is_alive = step.expires_at_ms.is_none_or(|at_ms| at_ms > NOW_MS);
    let seen = step.value.filter(|_| is_alive).unwrap_or(1);
    objects.insert(step.object, (applied(state, position, write), seen));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn missing_and_expired_fields_count_as_their_defaults(
        before in vec(step(), 0..6),
        after in vec(step(), 0..10),
    ) {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let index = with_rules(&[("n", "1"), ("tags", r#"["x"]"#)]);
        let mut objects = BTreeMap::new();
        for (position, step) in (1..).zip(&before) {
            run(&state, position, step, &mut objects);
        }
        define_and_build(&state, 10, &index);
        for (position, step) in (20..).zip(&after) {
            run(&state, position, step, &mut objects);
        }

        let conditions: [(&str, &[u8]); 5] =
            [("n=1", &[1]), ("n=2", &[2]), ("n>=0", &[0, 1, 2]), ("n!=1", &[0, 2]), ("n=null", &[])];
        for (condition, values) in conditions {
            let with_value = |value| objects.iter().filter(move |(_, (_, seen))| seen == value);
            let expected: Vec<_> = values.iter().flat_map(with_value).map(|(id, _)| *id).collect();
            prop_assert_eq!(found(&state, &index, condition).unwrap(), expected, "{}", condition);
        }

        for (position, object) in (40..).zip(OBJECTS) {
            let step = Step { object, change: Change::Delete, value: None, expires_at_ms: None };
            run(&state, position, &step, &mut objects);
        }
        prop_assert_eq!(rows(&state).1, 0, "deleted objects leave no rows");
    }
}

#[test]
fn object_without_a_computed_field_needs_an_upgrade() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let index = with_rules(&[("serial", "")]);
    let before_build = create(&state, 1, "a", &[("other", "0")]);
    define_and_build(&state, 2, &index);
    let after_build = create(&state, 4, "b", &[("other", "0")]);
    create(&state, 5, "c", &[("serial", "3")]);

    let Err(OdgmError::Outdated(objects)) = found(&state, &index, "serial>0") else {
        panic!("the query has left out objects");
    };
    assert!(objects.iter().map(ToString::to_string).eq(["a", "b"]));

    for (position, object, base) in [(6, "a", before_build), (7, "b", after_build)] {
        let upgrade = commit(object, base, Change::Merge, &[("serial", Some("5"))]);
        applied(&state, position, upgrade);
    }
    assert_eq!(found(&state, &index, "serial>0").unwrap(), ["c", "a", "b"]);
}

#[test]
fn long_list_has_a_row_for_each_element() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let index = with_rules(&[("fans", "[]")]);
    let fans = format!("{:?}", (0..20_000).collect::<Vec<_>>());
    create(&state, 1, "a", &[("fans", &fans)]);
    define_and_build(&state, 2, &index);

    assert_eq!(rows(&state).1, 20_001);
    assert_eq!(found(&state, &index, "fans@=19999").unwrap(), ["a"]);
}
