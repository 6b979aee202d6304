//! The requests that queries send, and the rows that they read from results.

use serde::Serialize;

use super::request::Aggregation;
use super::result::Aggregated;
use super::*;
use crate::{Class as _, FieldMap, Lazy, turn};

#[oprc::class]
#[derive(Default)]
struct Order {
    name: String,
    tags: Lazy<Vec<String>>,
    due: u128,
    sizes: FieldMap<(u8, u8)>,
    buyer: String,
    seller: Option<String>,
    discount: Option<u8>,
}

#[oprc::methods]
impl Order {}

#[oprc::class]
#[derive(Default)]
struct Person {
    name: String,
    age: u8,
}

#[oprc::methods]
impl Person {}

#[derive(Debug, PartialEq, oprc::Row)]
#[row(class = Person)]
struct Named {
    #[row(id)]
    id: String,
    name: String,
}

#[derive(Debug, PartialEq, oprc::Row)]
#[row(class = Person)]
struct Aged {
    age: u8,
}

#[derive(Debug, PartialEq, oprc::Row)]
#[row(class = Order)]
struct Listed {
    #[row(version)]
    version: u64,
    due: u128,
    #[row(field = tags)]
    labels: Vec<String>,
    #[row(key = "sizes/a")]
    size: Option<(u8, u8)>,
    #[row(include)]
    buyer: Named,
    #[row(include, field = buyer)]
    buyer_age: Option<Aged>,
    #[row(include)]
    seller: Option<Named>,
    #[row(include, field = tags)]
    tagged: Vec<Named>,
}

#[oprc::interface]
trait Stock {}

#[derive(Debug, PartialEq, oprc::Row)]
#[row(interface = Stock)]
struct Priced {
    #[row(key = "unitPrice")]
    price: f64,
    note: Option<String>,
}

/// Compares with JSON that has line breaks and indentation.
#[track_caller]
fn assert_json(value: &impl Serialize, expected: &str) {
    let expected = String::from_iter(expected.lines().map(str::trim));
    assert_eq!(serde_json::to_string(value).unwrap(), expected);
}

/// Reads the row of one item.
fn row<C, R: Row<Class = C>>(query: &Query<C, R>, item: &str) -> R {
    let result = format!(r#"{{"items":[{item}],"next":null}}"#);
    query.rows(&result).items.remove(0)
}

#[test]
fn query_has_all_its_parts() {
    let query = Order::query()
        .filter(Order::FIELDS.name.eq("null"))
        .filter(Order::FIELDS.name.is_some())
        .filter(Order::FIELDS.tags.has("red"))
        .filter(Order::FIELDS.due.gt(&25_000_000_000_000_000_007))
        .filter(Order::FIELDS.sizes.entry("a").member::<u8>("0").lte(&1))
        .descending(Order::FIELDS.due)
        .ascending(Order::FIELDS.name)
        .with(Order::FIELDS.due)
        .filter(Order::FIELDS.name.search("a"))
        .filter(Order::FIELDS.name.search("\"b"))
        .snapshot()
        .after(vec![255])
        .offset(3);
    assert_eq!(query.criteria.class, "Order");
    let criteria = r#"{"where":{"due":{"gt":25000000000000000007},
        "name":{"eq":"null","ne":null,"search":"a \"b"},"sizes/a#/0":{"lte":1},
        "tags":{"has":"red"}},"order":["-due","name"],"snapshot":true"#;
    let page = format!(r#"{criteria},"fields":["due"],"after":"_w","offset":3,"limit":5}}"#);
    assert_json(&query.page_request(Some(5)), &page);
    let count = format!(r#"{criteria},"count":true}}"#);
    assert_json(&query.count_request(), &count);
}

#[test]
fn next_page_does_not_skip_the_offset_again() {
    let query = Order::query().offset(3).after(vec![255]);
    assert_json(&query.page_request(None), r#"{"after":"_w"}"#);
}

#[test]
fn alternatives_and_predicates_keep_their_logic() {
    let f = Order::FIELDS;
    let is_due = |due| f.due.eq(&due);
    let query = Order::query()
        .ids(["c", "b", "a"])
        .ids(vec!["a".to_owned(), "c".to_owned(), "d".to_owned()])
        .filter(f.name.is_in(&vec!["x".to_owned()]))
        .retain(is_due(1).or(is_due(2)).or(is_due(3).and(!is_due(4))))
        .retain(f.tags.has_any(["a", "b"]))
        .retain(f.discount.is_in(&[Some(1), None]))
        .retain(Predicate::any([0; 0].map(is_due)));
    let expected = r#"{"where":{"name":{"in":["x"]}},"ids":["c","a"],"filter":{"$and":[
        {"$or":[{"due":{"eq":1}},{"due":{"eq":2}},
            {"$and":[{"due":{"eq":3}},{"$not":{"due":{"eq":4}}}]}]},
        {"tags":{"has_any":["a","b"]}},{"discount":{"in":[1,null]}},{"$or":[]}]}}"#;
    assert_json(&query.page_request(None), expected);
}

/// An item with `due` as JSON, `tags` as bytes, and neither `name` nor `sizes/a`.
fn found() -> Found<Order> {
    let item = r#"{"id":"o","version":3,"fields":{"due":25000000000000000007},
        "bytes":{"tags":"IFtd"}}"#;
    let query = Order::query()
        .with(Order::FIELDS.due)
        .with(Order::FIELDS.tags)
        .with(Order::FIELDS.name)
        .with(Order::FIELDS.sizes.entry("a"));
    row(&query, item)
}

#[test]
#[should_panic(expected = "has not returned the field sizes/b")]
fn found_object_has_only_the_requested_fields() {
    let found = found();
    let due = found.get(Order::FIELDS.due);
    assert_eq!(due, Some(25_000_000_000_000_000_007));
    assert_eq!(found.get(Order::FIELDS.tags), Some(Vec::new()));
    assert_eq!(found.get(Order::FIELDS.sizes.entry("a")), None);
    found.get(Order::FIELDS.sizes.entry("b"));
}

#[test]
#[should_panic(expected = "run `oprc class upgrade`")]
fn missing_field_without_a_declared_default_fails() {
    found().get(Order::FIELDS.name);
}

const ANN: &str = r#"{"id":"a\"","version":1,"fields":{"name":"Ann","age":30}}"#;

fn listed(buyer: &str) -> Listed {
    let item = format!(
        r#"{{"id":"o","version":3,"fields":{{"due":7,"tags":["a\""]}},
        "included":{{"buyer":{buyer},"seller":null,"tags":[{ANN}]}}}}"#
    );
    row(&Order::query().select(), &item)
}

#[test]
fn row_requests_and_reads_its_fields_and_includes() {
    let expected = r#"{"fields":["due","tags","sizes/a"],"include":{
        "buyer":{"class":"Person","fields":["name","age"]},
        "seller":{"class":"Person","fields":["name"]},
        "tags":{"class":"Person","fields":["name"]}}}"#;
    let query = Order::query().select::<Listed>();
    assert_json(&query.page_request(None), expected);

    let ann = || Named {
        id: "a\"".to_owned(),
        name: "Ann".to_owned(),
    };
    let expected = Listed {
        version: 3,
        due: 7,
        labels: vec![ann().id],
        size: None,
        buyer: ann(),
        buyer_age: Some(Aged { age: 30 }),
        seller: None,
        tagged: vec![ann()],
    };
    assert_eq!(listed(ANN), expected);
}

#[test]
#[should_panic(expected = "the field buyer of the object o refers to no existing object")]
fn missing_object_of_a_required_include_fails() {
    listed("null");
}

fn priced(fields: &str) -> Priced {
    let item = format!(r#"{{"id":"s","version":1,"fields":{fields}}}"#);
    row(&Stock::query().select(), &item)
}

#[test]
#[should_panic(expected = "the object s has no field unitPrice")]
fn row_of_another_project_can_lack_only_optional_fields() {
    let (price, note) = (2.5, None);
    assert_eq!(priced(r#"{"unitPrice":2.5}"#), Priced { price, note });
    priced("{}");
}

#[test]
#[should_panic(expected = "has the integer 9007199254740993")]
fn row_of_another_project_does_not_round() {
    priced(r#"{"unitPrice":9007199254740993}"#);
}

#[test]
fn own_keys_cover_filters_aggregates_and_includes() {
    let f = Order::FIELDS;
    let size = f.sizes.entry("b").member::<u8>("0");
    let query = Order::query().retain(!size.eq(&1).or(f.name.eq("a")));
    let query = query.select::<Listed>();
    let aggregation = aggregation_of(&f.seller, &f.discount.sum());
    let grouped = Request {
        aggregate: Some(&aggregation),
        ..Request::new(&query.criteria)
    };
    let keys = |request: &Request<'_>| Some(request.own_keys()?.join(" "));
    let page = query.page_request(None);
    assert_eq!(keys(&page), None);

    let _order = turn::begin("Order", "Order".to_owned());
    let expected = "sizes/b name due tags sizes/a buyer seller tags";
    assert_eq!(keys(&page).unwrap(), expected);
    assert_eq!(keys(&grouped).unwrap(), "sizes/b name seller discount");

    let _person = turn::begin("Person", "Person".to_owned());
    assert_eq!(keys(&page).unwrap(), "name age name name");
    assert_eq!(keys(&grouped), None);
}

fn aggregation_of(key: &impl GroupKey<Order>, values: &impl Aggregates<Order>) -> Aggregation {
    let mut aggregation = Aggregation::default();
    key.add_to(&mut aggregation);
    values.add_to(&mut aggregation);
    aggregation
}

const GROUPS: &str = r#"{"groups":[{"key":{"seller":null,"tags":"red"},"count":3,
    "sum":{"due":25000000000000000007,"discount":300},"avg":{"due":4.5},
    "min":{"name":"a"},"max":{"name":null}}]}"#;

#[test]
fn aggregates_have_their_types() {
    let f = Order::FIELDS;
    let key = (f.seller.clone(), f.tags.elements());
    let sums = (f.due.sum(), f.discount.sum_as::<u32>(), f.due.avg::<f64>());
    let values = (Aggregate::count(), sums, f.name.min(), f.name.max());
    let expected = r#"{"group_by":["seller","tags"],"avg":["due"],"max":["name"],"min":["name"],
        "sum":["due","discount"]}"#;
    assert_json(&aggregation_of(&key, &values), expected);

    let group = &result::parse::<Aggregated<'_>>(GROUPS).groups[0];
    assert_eq!(key.read_from(group, Origin::Local), (None, "red".into()));
    let sums = (25_000_000_000_000_000_007, 300, Some(4.5));
    let expected = (3, sums, Some("a".to_owned()), None);
    assert_eq!(values.read_from(group, Origin::Local), expected);
}

#[test]
#[should_panic(expected = "the sum of discount is 300, which u8 cannot hold exactly")]
fn sum_does_not_wrap() {
    let group = &result::parse::<Aggregated<'_>>(GROUPS).groups[0];
    let _: u8 = Order::FIELDS.discount.sum().read_from(group, Origin::Local);
}
