//! The class of the serializability test. `wit/world.wit` describes each function.

use exports::test::shelf::items::{CountStep, FindStep, Guest, ListStep, Range, Step, Stop};
use oprc::odgm::objects::{self, Condition, Error, ObjectRef, Operator, Query};
use oprc::odgm::{context, fields};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:shelf/shelf", generate_all });

struct Shelf;

impl Guest for Shelf {
    fn transact(class: String, steps: Vec<Step>) -> Result<Vec<String>, Stop> {
        run(&class, steps)
    }

    fn write(class: String, steps: Vec<Step>) -> Result<Vec<String>, Stop> {
        run(&class, steps)
    }

    fn read(class: String, steps: Vec<Step>) -> Result<Vec<String>, Stop> {
        run(&class, steps)
    }

    fn put(rank: u32, tag: Option<u32>, stamp: u32) -> String {
        let previous = Self::stamp();
        fields::set_text("rank", &rank.to_string());
        fields::set_text("link", &format!(r#""i{:02}""#, rank + 1));
        fields::set_text("tag", &json_of(tag));
        fields::set_text("stamp", &stamp.to_string());
        previous
    }

    fn delete() -> String {
        let previous = Self::stamp();
        fields::clear();
        previous
    }

    fn stamp() -> String {
        stamp_of(fields::get("stamp"))
    }

    fn count(class: String, range: Range) -> String {
        objects::count(&class, &conditions(&range), false).to_string()
    }
}

fn run(class: &str, steps: Vec<Step>) -> Result<Vec<String>, Stop> {
    let is_own = |id: &str| context::self_().is_some_and(|own| own.id == id);
    let mut seen = Vec::new();
    for step in steps {
        seen.push(match step {
            Step::Find(step) => find(class, &step),
            Step::Count(step) if is_own(&step.id) => Shelf::count(class.to_owned(), step.range),
            Step::Count(CountStep { id, range }) => {
                let Range { field, start, end } = range;
                let range = format!(r#"{{"field":"{field}","start":{start},"end":{end}}}"#);
                let arguments = format!(r#"{{"class":"{class}","range":{range}}}"#);
                call(class, id, "count", &arguments)?
            }
            Step::Query(request) => {
                objects::run_query(class, &request).map_err(|it| Stop::Problem(it.code))?
            }
            Step::List(ListStep { after, limit }) => {
                let items = objects::list(class, "", &after, limit).items;
                let ids: Vec<_> = items.into_iter().map(|item| item.id).collect();
                ids.join(" ")
            }
            Step::Get(id) => stamp_of(objects::get(&item(class, id), "stamp")),
            Step::Ask(id) if is_own(&id) => Shelf::stamp(),
            Step::Ask(id) => call(class, id, "stamp", "")?,
            Step::Put(step) if is_own(&step.id) => Shelf::put(step.rank, step.tag, step.stamp),
            Step::Put(step) => {
                let (rank, tag, stamp) = (step.rank, json_of(step.tag), step.stamp);
                let arguments = format!(r#"{{"rank":{rank},"tag":{tag},"stamp":{stamp}}}"#);
                call(class, step.id, "put", &arguments)?
            }
            Step::Delete(id) if is_own(&id) => Shelf::delete(),
            Step::Delete(id) => call(class, id, "delete", "")?,
            Step::Refuse => return Err(Stop::Refused(seen)),
        });
    }
    Ok(seen)
}

fn find(class: &str, step: &FindStep) -> String {
    let query = Query {
        conditions: conditions(&step.range),
        order: step.range.field.clone(),
        fields: vec!["stamp".to_owned()],
        after: None,
        scan: false,
    };
    let items = objects::find(class, &query, step.limit).items.into_iter();
    let matches = items.map(|mut item| {
        let stamp = item.fields.pop().map(|(_, value)| value);
        format!("{}={}", item.id, stamp_of(stamp))
    });
    matches.collect::<Vec<_>>().join(" ")
}

fn conditions(range: &Range) -> Vec<Condition> {
    let condition = |operator, value: u32| Condition {
        field: range.field.clone(),
        operator,
        value: value.to_string(),
    };
    vec![
        condition(Operator::AtLeast, range.start),
        condition(Operator::Less, range.end),
    ]
}

/// Calls a method that returns a string without escapes.
fn call(class: &str, id: String, method: &str, arguments: &str) -> Result<String, Stop> {
    match objects::invoke(&item(class, id), method, arguments.as_bytes()) {
        Ok(json) => Ok(text(json).trim_matches('"').to_owned()),
        Err(Error::Problem(problem)) => Err(Stop::Problem(problem.code)),
        Err(Error::Failed(error)) => panic!("`{method}` has no error, but returned {error}"),
    }
}

fn item(class: &str, id: String) -> ObjectRef {
    ObjectRef {
        class: class.to_owned(),
        id,
    }
}

fn json_of(tag: Option<u32>) -> String {
    tag.map_or_else(|| "null".to_owned(), |tag| tag.to_string())
}

fn stamp_of(value: Option<Vec<u8>>) -> String {
    value.map_or_else(|| "-".to_owned(), text)
}

fn text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).expect("JSON is UTF-8")
}

export!(Shelf);
