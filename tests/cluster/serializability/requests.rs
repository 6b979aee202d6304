//! Translates programs into requests, and responses into outcomes.

use oprc_tests::{Call, Class, Reply};
use serde_json::{Value, json};

use super::model::{Field, Item, Outcome, Query, Range, Step, name};
use super::programs::Route;

/// The problems of a nested call or a query that a fault or a time limit explains.
const FAULTS: [&str; 5] = [
    "call-timeout",
    "deadline",
    "no-quorum",
    "unavailable",
    "wall-limit",
];

/// The request that runs a program.
pub(super) fn request(class: &Class, route: Route, steps: &[Step]) -> Call {
    let call = match route {
        Route::Atomic(id) => class.object(name(id)).method("transact"),
        Route::Plain(id) => class.object(name(id)).method("write"),
        Route::ReadOnly(id) => class.object(name(id)).method("read"),
        Route::Function => class.function("read"),
        Route::Rest => return rest_request(class, steps[0]),
    };
    let steps: Vec<_> = steps.iter().map(|step| step_json(class, *step)).collect();
    call.json(&json!({ "class": class.name, "steps": steps }))
}

fn rest_request(class: &Class, step: Step) -> Call {
    let query = class.http.post(format!("{}/query", class.path()));
    match step {
        Step::Put(id, item @ Item { rank, tag, stamp }) => {
            let link = name(item.link());
            let fields = json!({ "rank": rank, "tag": tag, "stamp": stamp, "link": link });
            class.object(name(id)).put(&fields)
        }
        Step::Delete(id) => class.object(name(id)).delete(),
        Step::Count(_, range) => query.json(&json!({ "where": condition(range), "count": true })),
        Step::Find(range, limit) => query.json(&page(range, limit)),
        Step::Query(it) => query.json(&query_json(class, it)),
        _ => panic!("the test has no REST request for {step:?}"),
    }
}

fn condition(range: Range) -> Value {
    json!({ key(range.field): { "gte": range.start, "lt": range.end } })
}

fn page(range: Range, limit: u32) -> Value {
    json!({
        "where": condition(range),
        "order": [key(range.field)],
        "fields": ["stamp"],
        "limit": limit,
    })
}

fn query_json(class: &Class, query: Query) -> Value {
    let page_with = |range, limit, member: &str, value| {
        let mut request = page(range, limit);
        request[member] = value;
        request
    };
    match query {
        Query::In(ranks, limit) => json!({
            "where": { "rank": { "in": ranks } },
            "order": ["rank"],
            "fields": ["stamp"],
            "limit": limit,
        }),
        Query::Ids(ids) => json!({ "ids": ids.map(name), "fields": ["stamp"] }),
        Query::Filter(range, least, limit) => {
            let filter = json!({ "$not": { "stamp": { "lt": least } } });
            page_with(range, limit, "filter", filter)
        }
        Query::Offset(range, offset, limit) => page_with(range, limit, "offset", json!(offset)),
        Query::Sum(range) => {
            json!({ "where": condition(range), "aggregate": { "sum": ["stamp"] } })
        }
        Query::Include(range, limit) => {
            let include = json!({ "link": { "class": class.name, "fields": ["stamp"] } });
            page_with(range, limit, "include", include)
        }
    }
}

fn step_json(class: &Class, step: Step) -> Value {
    let range = |it: Range| json!({ "field": key(it.field), "start": it.start, "end": it.end });
    match step {
        Step::Find(it, limit) => json!({ "find": { "range": range(it), "limit": limit } }),
        Step::Count(id, it) => json!({ "count": { "id": name(id), "range": range(it) } }),
        Step::Query(query) => json!({ "query": query_json(class, query).to_string() }),
        Step::List(after, limit) => json!({ "list": { "after": name(after), "limit": limit } }),
        Step::Get(id) => json!({ "get": name(id) }),
        Step::Ask(id) => json!({ "ask": name(id) }),
        Step::Put(id, Item { rank, tag, stamp }) => {
            json!({ "put": { "id": name(id), "rank": rank, "tag": tag, "stamp": stamp } })
        }
        Step::Delete(id) => json!({ "delete": name(id) }),
        Step::Refuse => json!("refuse"),
    }
}

fn key(field: Field) -> &'static str {
    match field {
        Field::Rank => "rank",
        Field::Tag => "tag",
    }
}

/// The outcome in a response, or `None` if the client has to retry. Panics for a response that
/// neither the program nor a fault explains.
pub(super) fn outcome(route: Route, steps: &[Step], reply: &Reply) -> Option<Outcome> {
    if reply.is_transient() {
        // Only a stored failure is final. Any other attempt may still commit.
        return reply
            .header("idempotency-replayed")
            .map(|_| Outcome::Aborted);
    }
    Some(match (route, steps[0], reply.status) {
        (Route::Rest, Step::Put(..), 200..300) | (Route::Rest, Step::Delete(_), 200..300 | 404) => {
            Outcome::Written
        }
        (Route::Rest, _, 200) => Outcome::Committed(vec![query_result(&reply.json())]),
        (_, _, 200) => Outcome::Committed(seen(steps, &reply.json())),
        _ => failure(steps, reply),
    })
}

fn failure(steps: &[Step], reply: &Reply) -> Outcome {
    let problem = reply.json();
    let error = &problem["error"];
    if problem["code"] == "unique-violation" {
        Outcome::UniqueViolation
    } else if error["refused"].is_array() {
        Outcome::Refused(seen(steps, &error["refused"]))
    } else {
        let is_fault = FAULTS.iter().any(|code| error["problem"] == *code);
        assert!(is_fault, "no fault explains this response: {reply:?}");
        Outcome::Aborted
    }
}

/// The result of a JSON query, in the form in which the model returns it.
fn query_result(result: &Value) -> String {
    if let Some(group) = result["groups"].get(0) {
        return format!("{}/{}", group["count"], group["sum"]["stamp"]);
    }
    let Some(items) = result["items"].as_array() else {
        return result["count"].to_string();
    };
    let matches = items.iter().map(|item| {
        let id = item["id"].as_str().unwrap();
        let found = format!("{id}={}", item["fields"]["stamp"]);
        match item["included"].get("link") {
            None => found,
            Some(Value::Null) => format!("{found}>-"),
            Some(linked) => format!("{found}>{}", linked["fields"]["stamp"]),
        }
    });
    matches.collect::<Vec<_>>().join(" ")
}

/// What the steps have seen, from the list that the guest returns.
fn seen(steps: &[Step], list: &Value) -> Vec<String> {
    let mut seen: Vec<String> = serde_json::from_value(list.clone()).unwrap();
    for (text, step) in seen.iter_mut().zip(steps) {
        if matches!(step, Step::Query(_)) {
            *text = query_result(&serde_json::from_str(text).unwrap());
        }
    }
    seen
}
