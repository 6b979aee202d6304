//! Long queries yield between pieces of a bounded size, and keep their snapshot meanwhile.

use std::pin::{Pin, pin};

use futures::FutureExt as _;
use oprc_types::wire::{Aggregates, ComparedField};

use super::*;
use crate::storage::read_meter::{PIECE_BYTES, bytes_read};

const OBJECTS: u64 = 600;

/// Creates objects whose rows fill several pieces, and returns a query for all of them.
fn fill(state: &ReplicaState) -> QueryObjects {
    let by_x = index("by-x", &["x"]);
    define(state, 1, 1, std::slice::from_ref(&by_x));
    build(state, 2, rows(state).0, &[], true);
    for number in 0..OBJECTS {
        let value = format!("\"{number:0200}\"");
        create(
            state,
            3 + number,
            &format!("{number:0100}"),
            &[("x", &value)],
        );
    }
    QueryObjects {
        index: by_x,
        limit: u32::MAX,
        ..QueryObjects::default()
    }
}

/// Drives `read`, and calls `between` after each piece. Returns the output, and the number of
/// pieces.
fn in_pieces<F: Future>(
    reader: &QueryReader,
    query: &QueryObjects,
    read: Pin<&mut F>,
    mut between: impl FnMut(),
) -> (F::Output, u64) {
    let mut read = pin!(reader.if_short(query, read));
    let mut pieces = 1;
    loop {
        let before = bytes_read();
        let output = read.as_mut().now_or_never();
        assert!(bytes_read() - before < PIECE_BYTES + PIECE_BYTES / 8);
        if let Some(output) = output {
            return (output.unwrap(), pieces);
        }
        pieces += 1;
        between();
    }
}

#[test]
fn count_yields_and_does_not_see_the_commits_in_between() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let query = fill(&state);
    let reader = QueryReader::snapshot(ClassId(1), &state, &[]);
    let mut position = 3 + OBJECTS;
    let add_last_row = || {
        create(&state, position, &format!("z{position}"), &[("x", "\"z\"")]);
        position += 1;
    };
    let (counted, pieces) = in_pieces(&reader, &query, pin!(reader.count(&query)), add_last_row);
    assert_eq!(counted.unwrap().unwrap().count, OBJECTS);
    assert!(pieces > 2, "{pieces}");
}

#[test]
fn aggregate_also_yields_while_it_reads_the_keys_of_its_groups() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let aggregates = Aggregates {
        group_by: vec!["x".into()],
        ..Aggregates::default()
    };
    let query = QueryObjects {
        aggregates: Some(aggregates.into()),
        compared: vec![ComparedField {
            path: "x".into(),
            ..ComparedField::default()
        }],
        ..fill(&state)
    };
    let reader = QueryReader::snapshot(ClassId(1), &state, &[]);
    // The limit of a short query would end this one.
    let unlimited = QueryObjects::default();
    let (counted, _) = in_pieces(&reader, &unlimited, pin!(reader.count(&query)), || ());
    assert_eq!(counted.unwrap().unwrap().groups.len() as u64, OBJECTS);
}

#[test]
fn only_a_large_page_yields() {
    let dir = TestDataDir::new();
    let state = dir.state(PartitionId(1));
    let query = QueryObjects {
        fields: vec!["x".into()],
        ..fill(&state)
    };
    let [small, large] = [20, 300].map(|items| {
        let reader = QueryReader::snapshot(ClassId(1), &state, &[]);
        let (page, pieces) = in_pieces(&reader, &query, pin!(reader.query(&query, items)), || ());
        assert_eq!(page.unwrap().unwrap().items.len(), items);
        pieces
    });
    assert!(small == 1 && large > 2, "{small} and {large} pieces");
}
