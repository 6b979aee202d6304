//! The hashes that journals store for calls and reads.

#![allow(clippy::unwrap_used)]

use oprc_types::id::{FieldKey, MethodName, ObjectId};
use oprc_types::indexes::{ObjectQuery, parse_condition};
use oprc_wasm::journal::Answer;
use oprc_wasm::{Callee, PageRange};

use super::*;

#[track_caller]
fn assert_stored(hash: &str, ask: impl FnOnce(&Journal) -> Result<Asked, Problem>) {
    let journal = Journal::new([0; 32]);
    let Ok(Asked::New(question)) = ask(&journal) else {
        panic!("the journal is empty");
    };
    journal
        .record(question, Answer::Returned("".into()))
        .unwrap();

    let stored = format!("{:x}", journal.take_first());
    assert!(stored.contains(hash), "{stored}");
}

#[test]
fn hashes_of_calls_and_reads_never_change() {
    let class = ClassName::parse("C").unwrap();
    let object = ObjectId::parse("a").unwrap();
    let callee = Callee {
        class: class.clone(),
        object: Some(object.clone()),
        method: MethodName::parse("pay").unwrap(),
        payload: "[5]".into(),
        is_as_caller: false,
    };
    assert_stored("718b02ebd403a509866c48b02ddf2dab", |journal| {
        ask_call(journal, &callee.to_string(), &callee.payload)
    });

    let conditions = vec![parse_condition("n<5").unwrap()];
    let field = ObjectRead::Field(object, FieldKey::parse("n").unwrap());
    let list = ObjectRead::List(PageRange {
        prefix: "a".into(),
        after: "ab".into(),
        limit: 10,
    });
    let find = ObjectRead::Query(Box::new(QueryRequest::new(
        ObjectQuery {
            conditions: conditions.clone(),
            order: "-n".into(),
            fields: vec!["title".into()],
            after: "p".into(),
            ..ObjectQuery::default()
        },
        QueryOutput::Page(10),
        false,
    )));
    let count = ObjectRead::Query(Box::new(QueryRequest::new(
        ObjectQuery {
            conditions,
            ..ObjectQuery::default()
        },
        QueryOutput::Count(u64::MAX),
        false,
    )));
    for (read, hash) in [
        (field, "3531c2f36bc48090411c159f82293d24"),
        (list, "27c5155bb249741615c370e7b171cee5"),
        (find, "f90d803479525d1c54d2ac31d2344213"),
        (count, "704f6cbda44144c5a3242900eeda3d75"),
    ] {
        assert_stored(hash, |journal| ask_read(journal, &class, &read));
    }
}
