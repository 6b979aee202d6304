//! Runs the steps that `tests/src/scripted/steps.rs` describes. A malformed step traps.

use std::time::Duration;

use exports::test::scripted::scripts::{Guest, Json};
use oprc::odgm::fields;
use oprc::odgm::messages::{self, Due, Options};
use oprc::odgm::objects::{self, Condition, Error, ObjectRef, Operator, Query};
use serde_json::{Value, json};
use wasip2::http::outgoing_handler::handle;
use wasip2::http::types::{Fields, OutgoingRequest, Scheme};

wit_bindgen::generate!({
    path: ["../../../wit", "wit"],
    world: "test:scripted/scripted",
    generate_all,
});

struct Scripted;

impl Guest for Scripted {
    fn transact(steps: Json) -> Result<Json, String> {
        run(&steps)
    }

    fn write(steps: Json) -> Result<Json, String> {
        run(&steps)
    }

    fn read(steps: Json) -> Result<Json, String> {
        run(&steps)
    }
}

fn run(steps: &Json) -> Result<Json, String> {
    let steps = parse(steps.json_text.as_bytes());
    let mut results = Vec::new();
    for step in items(&steps) {
        match result_of(step)? {
            Some(result) => results.push(result),
            None => perform(step, &results)?,
        }
    }
    Ok(Json {
        json_text: Value::from(results).to_string(),
    })
}

/// Runs a step that has a result. Returns `None` for any other step.
fn result_of(step: &Value) -> Result<Option<Value>, String> {
    let value = |bytes: Option<Vec<u8>>| bytes.map_or(Value::Null, |bytes| parse(&bytes));
    let result = match text(&step[0]) {
        "field" => value(fields::get(text(&step[1]))),
        "get" => value(objects::get(&address(step), text(&step[3]))),
        "list" => list(text(&step[1])),
        "find" => find(text(&step[1]), &step[2]),
        "count" => {
            let query = &step[2];
            objects::count(text(&step[1]), &conditions(query), query["scan"] == true).into()
        }
        "query" => {
            let result = objects::run_query(text(&step[1]), &step[2].to_string());
            parse(result.map_err(|problem| problem.detail)?.as_bytes())
        }
        "ask" => call(&address(step), step).unwrap_or_else(|error| error),
        _ => return Ok(None),
    };
    Ok(Some(result))
}

/// Runs a step without a result. `results` are those of the earlier steps.
fn perform(step: &Value, results: &[Value]) -> Result<(), String> {
    let last = || results.last().expect("an earlier step has a result");
    match text(&step[0]) {
        "set" => {
            for (key, value) in step[1].as_object().expect("fields") {
                fields::set_text(key, &value.to_string());
            }
        }
        "add" => _ = fields::increment(text(&step[1]), step[2].as_i64().expect("an integer")),
        "store" => fields::set_text(text(&step[1]), &last().to_string()),
        "delete" => fields::clear(),
        "call" => drop(call(&address(step), step).map_err(|error| error.to_string())?),
        "call-each" => {
            for id in items(last()) {
                let object = ObjectRef {
                    class: text(&step[1]).to_owned(),
                    id: text(id).to_owned(),
                };
                call(&object, step).map_err(|error| error.to_string())?;
            }
        }
        "send" => {
            let options = Options {
                due: Due::Now,
                key: None,
            };
            messages::send(&address(step), text(&step[3]), &payload(step), &options);
        }
        "wait" => wait(text(&step[1])),
        "sleep" => std::thread::sleep(Duration::from_millis(number(&step[1]))),
        "require-below" if number(last()) < number(&step[1]) => {}
        "require-at-least" if number(last()) >= number(&step[1]) => {}
        "require-equal" if results[results.len() - 2] == *last() => {}
        name @ ("require-below" | "require-at-least" | "require-equal" | "fail") => {
            return Err(name.to_owned());
        }
        name => panic!("{name} is no step"),
    }
    Ok(())
}

fn call(object: &ObjectRef, step: &Value) -> Result<Value, Value> {
    match objects::invoke(object, text(&step[3]), &payload(step)) {
        Ok(result) => Ok(parse(&result)),
        Err(Error::Failed(error)) => Err(json!({ "failed": parse(error.as_bytes()) })),
        Err(Error::Problem(problem)) => {
            Err(json!({ "code": problem.code, "detail": problem.detail }))
        }
    }
}

fn list(class: &str) -> Value {
    let mut ids: Vec<String> = Vec::new();
    loop {
        let page = objects::list(class, "", ids.last().map_or("", String::as_str), 2);
        ids.extend(page.items.into_iter().map(|entry| entry.id));
        if !page.more {
            return ids.into();
        }
    }
}

fn find(class: &str, request: &Value) -> Value {
    let field = request["field"].as_str();
    let mut query = Query {
        conditions: conditions(request),
        order: request["order"].as_str().unwrap_or_default().to_owned(),
        fields: field.map(str::to_owned).into_iter().collect(),
        after: None,
        scan: request["scan"] == true,
    };
    let limit = request["page"].as_u64().unwrap_or(1_000) as u32;
    let mut found = Vec::new();
    loop {
        let page = objects::find(class, &query, limit);
        found.extend(page.items.iter().map(|item| match item.fields.first() {
            Some((_, value)) => parse(value),
            None => item.id.clone().into(),
        }));
        query.after = page.next;
        if query.after.is_none() || request["first_page"] == true {
            return found.into();
        }
    }
}

fn conditions(request: &Value) -> Vec<Condition> {
    let condition = |condition: &Value| Condition {
        field: text(&condition[0]).to_owned(),
        operator: match text(&condition[1]) {
            "=" => Operator::Equal,
            "<" => Operator::Less,
            ">=" => Operator::AtLeast,
            "has" => Operator::Has,
            name => panic!("{name} is no operator"),
        },
        value: condition[2].to_string(),
    };
    let all = request["where"].as_array().into_iter().flatten();
    all.map(condition).collect()
}

/// Sends a GET request, and waits for its response.
fn wait(authority: &str) {
    let request = OutgoingRequest::new(Fields::new());
    request.set_scheme(Some(&Scheme::Http)).expect("a scheme");
    request.set_authority(Some(authority)).expect("a host");
    request.set_path_with_query(Some("/")).expect("a path");
    let sent = handle(request, None).expect("the request is allowed");
    sent.subscribe().block();
    let response = sent.get().expect("it has ended").expect("the first get");
    response.expect("the gate answers");
}

fn address(step: &Value) -> ObjectRef {
    ObjectRef {
        class: text(&step[1]).to_owned(),
        id: text(&step[2]).to_owned(),
    }
}

fn payload(step: &Value) -> Vec<u8> {
    json!({ "steps": step[4] }).to_string().into_bytes()
}

fn parse(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("JSON")
}

fn items(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// A number, or the length of a list.
fn number(value: &Value) -> u64 {
    let length = || items(value).len() as u64;
    value.as_u64().unwrap_or_else(length)
}

export!(Scripted);
