//! The operators, rows and aggregates of queries, and reads of one object.

use oprc::json;
use oprc::testing::{TestServer, unique_id};

use super::code;
use crate::library::{Book, Draft, Writer};

/// Ann has written the books of 2001 and 2003, and Bob the book of 2002. Returns their ids, and the
/// ids of the books by year.
fn library() -> (Vec<String>, [String; 3]) {
    let server = TestServer::shared();
    let [ann, bob, missing] = [(); 3].map(|()| unique_id());
    assert!(!server.at::<Writer>(&ann).join("Ann".to_owned()));
    assert!(!server.at::<Writer>(&bob).join("Bob".to_owned()));

    let draft = |writer: &str, year, price: &str, tags: &[&str]| Draft {
        writer: writer.to_owned(),
        year,
        sold: u64::MAX,
        price: price.parse().ok(),
        tags: tags.iter().map(|&tag| tag.to_owned()).collect(),
        ..Draft::default()
    };
    let mut drafts = [
        draft(&ann, 2001, "0.1", &["sea", "war"]),
        draft(&bob, 2002, "", &[]),
        draft(&ann, 2003, "10000000000000000.2", &["war"]),
    ];
    drafts[0].editor = Some(bob.clone());
    drafts[0].readers = vec![bob.clone(), missing.clone(), ann.clone()];
    drafts[1].editor = Some(missing);

    let books = [(); 3].map(|()| unique_id());
    let sold = books.iter().zip(drafts);
    let sold = sold.map(|(id, draft)| server.at::<Book>(id).publish(draft));
    // Each sum includes the book that the method is creating.
    let each = u128::from(u64::MAX);
    assert_eq!(Vec::from_iter(sold), [each, 0, 2 * each]);
    (vec![ann, bob], books)
}

#[test]
fn page_of_several_writers_has_rows_with_includes() {
    let (writers, [first, second, _]) = library();
    let [ann, bob] = ["Ann", "Bob"].map(|name| json!({ "name": name }));
    let books = json!([
        { "id": second, "version": 1, "topics": [], "writer": bob, "editor": null, "readers": [] },
        {
            "id": first, "version": 1, "topics": ["sea", "war"],
            "writer": ann, "editor": bob, "readers": [bob, ann],
        },
    ]);
    let page = TestServer::shared().functions::<Book>().page(writers, 1);
    assert_eq!(page, json!({ "books": books, "count": 3 }));
}

#[test]
fn predicate_keeps_objects_in_the_order_of_their_ids() {
    let (_, [first, second, third]) = library();
    let ids = vec![third.clone(), String::new(), second, first.clone()];
    let tags = vec!["sea".to_owned(), "air".to_owned()];
    let books = TestServer::shared().functions::<Book>();
    assert_eq!(books.among(ids, tags, 2003), [third, first]);
}

#[test]
fn aggregates_are_exact_or_fail() {
    let (server, (writers, _)) = (TestServer::shared(), library());
    let mut statistics = server.functions::<Book>().statistics(writers.clone());
    // The id of the missing editor is random.
    statistics["editors"][1][0].take();
    let expected = json!({
        "total": [3, ["10000000000000000.3", "5000000000000000.15"], [2001, 2003, 2002.0]],
        "tags": [["war", 2]],
        "editors": [[null, "10000000000000000.2"], [null, "0"], [writers[1], "0.1"]],
    });
    assert_eq!(statistics, expected);

    let nothing = json!({
        "total": [0, ["0", null], [null, null, null]], "tags": [], "editors": [],
    });
    assert_eq!(server.functions::<Book>().statistics(Vec::new()), nothing);

    let books = server.try_functions::<Book>();
    assert_eq!(books.sold(writers[1..].to_vec()), Ok(u64::MAX));
    let error = books.sold(writers).unwrap_err().to_string();
    assert!(error.contains("55340232221128654845, which u64"), "{error}");
}

#[test]
fn object_is_read_without_a_getter() {
    let (server, (writers, _)) = (TestServer::shared(), library());
    let (ann, functions) = (
        server.at::<Writer>(&writers[0]),
        server.functions::<Writer>(),
    );
    let found = json!([true, { "name": "Ann" }, [1, null]]);
    assert_eq!(functions.look_up(&writers[0]), found);
    assert!(ann.exists() && ann.join("Ann".to_owned()));

    let renamed = ann.rename("Anne".to_owned());
    assert_eq!(renamed.each_ref().map(Option::as_deref), [Some("Anne"); 2]);

    assert!(ann.leave(&writers[1]) && !ann.exists());
    for id in [&writers[0], "", &"a".repeat(300)] {
        assert_eq!(functions.look_up(id), json!([false, null, [null, null]]));
    }
    let error = server.try_functions::<Book>().page(writers, 0).unwrap_err();
    assert!(error.to_string().contains("no existing object"), "{error}");
}

#[test]
fn impossible_id_is_an_error_that_the_caller_can_catch() {
    let functions = TestServer::shared().try_functions::<Writer>();
    for id in ["", "a\nb", &"a".repeat(100_000)] {
        assert_eq!(functions.try_call(id), Ok(Some("invalid".to_owned())));
        assert_eq!(code(functions.call(id)), "invalid");
    }
}

#[test]
fn impossible_id_is_an_error_in_a_unit_test_too() {
    use oprc::Class as _;

    for id in ["", "a\nb", &"a".repeat(300)] {
        assert_eq!(code(Writer::try_at(id).exists()), "invalid");
        assert_eq!(code(Writer::try_as_caller(id).exists()), "invalid");
    }
    let ann = Writer::at("ann");
    assert!(!ann.join("Ann".to_owned()) && ann.exists());
}

#[test]
fn missing_index_has_its_own_code() {
    let books = TestServer::shared().try_functions::<Book>();
    assert_eq!(code(books.count_of_year(2001)), "missing-index");
}
