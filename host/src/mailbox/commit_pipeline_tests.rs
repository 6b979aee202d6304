//! What a turn sees of the commits before it, how many may be in flight, and what a failed one does
//! to the others.

#![allow(clippy::unwrap_used)]

use futures::FutureExt as _;
use oprc_types::wire::Tag;

use super::*;

fn key(text: &str) -> FieldKey {
    FieldKey::parse(text).unwrap()
}

fn head(version: u64) -> Head {
    Head {
        tag: Tag {
            incarnation: 7,
            version,
        },
        field_generation: 7,
        bytes: 0,
    }
}

fn set(name: &str, value: &str) -> Vec<(FieldKey, Option<Bytes>)> {
    vec![(key(name), Some(Bytes::copy_from_slice(value.as_bytes())))]
}

fn value(pipeline: &CommitPipeline, name: &str) -> Option<String> {
    match pipeline.field(&key(name)) {
        Lookup::Buffered(value) => {
            Some(String::from_utf8(value.unwrap_or_default().to_vec()).unwrap())
        }
        Lookup::NotBuffered => None,
    }
}

struct Filled {
    pipeline: Arc<CommitPipeline>,
    commits: Vec<Arc<InFlightCommit>>,
}

/// A pipeline with commits of one field each. The object was at version 1 before.
fn filled(count: usize, value: &str) -> Filled {
    let pipeline = Arc::new(CommitPipeline::default());
    let commits = (0..count).map(|n| {
        let name = format!("f{}", n % 2);
        pipeline.push(
            3,
            Some(head(n as u64 + 2)),
            set(&name, &format!("{value}{n}")),
            &format!("call-{n}"),
        )
    });
    let commits = commits.collect();
    Filled { pipeline, commits }
}

#[test]
fn empty_pipeline_leaves_the_committed_state() {
    let Filled { pipeline, .. } = filled(0, "");
    assert!(pipeline.ready().now_or_never().unwrap().is_none());
    assert_eq!(pipeline.field(&key("f0")), Lookup::NotBuffered);
}

#[test]
fn turn_starts_from_the_writes_in_flight() {
    let Filled { pipeline, commits } = filled(3, "v");
    let state = pipeline.ready().now_or_never().unwrap().unwrap();
    assert_eq!((state.head, state.term, state.last.number), (head(4), 3, 2));
    assert_eq!(
        (value(&pipeline, "f0"), value(&pipeline, "f1")),
        (Some("v2".into()), Some("v1".into()))
    );
    // the first is applied: the third's write of the same field still counts
    pipeline.complete(&commits[0], true);
    assert_eq!(value(&pipeline, "f0"), Some("v2".into()));
    pipeline.complete(&commits[1], true);
    assert_eq!(value(&pipeline, "f1"), None);
    pipeline.complete(&commits[2], true);
    assert!(pipeline.ready().now_or_never().unwrap().is_none());
    assert_eq!(pipeline.inner.lock().bytes, 0);
}

#[test]
fn call_in_flight_is_found_until_it_is_decided() {
    let Filled { pipeline, commits } = filled(1, "v");
    let found = pipeline.find_call("call-0").unwrap();
    assert!(found.succeeded().now_or_never().is_none());
    pipeline.complete(&commits[0], true);
    assert_eq!(found.succeeded().now_or_never(), Some(true));
    assert!(pipeline.find_call("call-0").is_none());
}

#[test]
fn aborted_pipeline_is_not_built_on_until_all_its_commits_are_decided() {
    let Filled { pipeline, commits } = filled(3, "v");
    let dependent = pipeline.ready().now_or_never().unwrap().unwrap();
    pipeline.complete(&commits[0], false);
    let mut next = Box::pin(pipeline.ready());
    assert!((&mut next).now_or_never().is_none());
    pipeline.complete(&commits[1], false);
    assert!((&mut next).now_or_never().is_none());
    assert!(dependent.last.succeeded().now_or_never().is_none());
    pipeline.complete(&commits[2], false);
    assert!(
        next.now_or_never().unwrap().is_none(),
        "the next turn starts from the committed state"
    );
    assert_eq!(dependent.last.succeeded().now_or_never(), Some(false));
    // and then it restarts
    pipeline.push(4, Some(head(2)), set("f0", "new"), "");
    assert_eq!(pipeline.ready().now_or_never().unwrap().unwrap().term, 4);
}

#[test]
fn abort_stops_building_on_commits_in_flight() {
    let Filled { pipeline, commits } = filled(1, "v");
    pipeline.abort();
    assert!(pipeline.ready().now_or_never().is_none());
    pipeline.complete(&commits[0], true);
    assert!(pipeline.ready().now_or_never().unwrap().is_none());
    pipeline.abort();
    pipeline.push(4, Some(head(2)), set("f0", "new"), "");
    assert!(
        pipeline.ready().now_or_never().is_some(),
        "aborting an empty pipeline has no effect"
    );
}

#[test]
fn number_of_commits_in_flight_is_limited() {
    let Filled { pipeline, commits } = filled(COMMITS_IN_FLIGHT_MAX - 1, "v");
    assert!(pipeline.ready().now_or_never().is_some());
    pipeline.push(3, Some(head(9_999)), set("f0", "last"), "");
    let mut full = Box::pin(pipeline.ready());
    assert!((&mut full).now_or_never().is_none());
    pipeline.complete(&commits[0], true);
    assert!(full.now_or_never().unwrap().is_some());
}

#[test]
fn bytes_in_flight_are_limited() {
    let value = |bytes: usize| "v".repeat(bytes - "f".len());
    let pipeline = Arc::new(CommitPipeline::default());
    let first = pipeline.push(
        3,
        Some(head(2)),
        set("f", &value(BYTES_IN_FLIGHT_MAX - 2 - 2 * ITEM_MEMORY_BYTES)),
        "",
    );
    assert!(pipeline.ready().now_or_never().is_some());
    pipeline.push(3, Some(head(3)), set("g", ""), "");
    assert!(
        pipeline.ready().now_or_never().is_some(),
        "one byte is left"
    );
    pipeline.push(3, Some(head(4)), set("h", ""), "");
    let mut full = Box::pin(pipeline.ready());
    assert!((&mut full).now_or_never().is_none());
    pipeline.complete(&first, true);
    assert!(full.now_or_never().unwrap().is_some());
    // a single larger commit is accepted, and the next turn waits for it
    let pipeline = Arc::new(CommitPipeline::default());
    pipeline.push(
        3,
        Some(head(2)),
        set("f", &value(2 * BYTES_IN_FLIGHT_MAX)),
        "",
    );
    assert!(pipeline.ready().now_or_never().is_none());
}

#[test]
fn field_deleted_in_flight_is_absent() {
    let pipeline = Arc::new(CommitPipeline::default());
    pipeline.push(3, Some(head(2)), vec![(key("f"), None)], "");
    assert_eq!(pipeline.field(&key("f")), Lookup::Buffered(None));
}

#[test]
fn turn_waits_for_a_commit_without_a_foreseen_head() {
    let Filled { pipeline, .. } = filled(0, "");
    let commit = pipeline.push(3, None, Vec::new(), "");
    assert!(pipeline.ready().now_or_never().is_none());
    pipeline.complete(&commit, true);
    assert!(pipeline.ready().now_or_never().unwrap().is_none());
}

#[test]
fn state_built_on_a_failed_commit_stays_aborted_after_the_pipeline_is_empty() {
    let Filled { pipeline, commits } = filled(1, "");
    let state = pipeline.ready().now_or_never().unwrap().unwrap();
    assert!(!state.is_aborted());
    pipeline.complete(&commits[0], false);
    assert!(state.is_aborted());
    assert!(
        pipeline.ready().now_or_never().unwrap().is_none(),
        "the next turn starts anew"
    );
}
