//! Each way in which a live method can read other objects.

use wasip2::http::outgoing_handler;
use wasip2::http::types::{Fields, OutgoingRequest, Scheme};

use crate::oprc::odgm::context;
use crate::oprc::odgm::objects::{self, Condition, ObjectRef, Operator, Query};

pub(crate) fn look(class: &str, what: &str) -> Result<String, String> {
    let room = |id: &str| ObjectRef {
        class: class.into(),
        id: id.into(),
    };
    let text = |bytes| String::from_utf8(bytes).expect("a text");
    let (way, subject) = what.split_once(' ').unwrap_or((what, ""));
    let conditions = vec![Condition {
        field: "tags".into(),
        operator: Operator::Has,
        value: format!("{subject:?}"),
    }];

    match way {
        "get" => objects::get(&room(subject), "count")
            .map(text)
            .ok_or("no count".into()),
        "await" => loop {
            if let Some(count) = objects::get(&room(subject), "count") {
                return Ok(text(count));
            }
            println!("waiting");
            std::thread::sleep(std::time::Duration::from_millis(100));
        },
        "via" => {
            let arguments = format!("[{class:?}, {subject:?}]");
            let result = objects::invoke(&room("middle"), "look", arguments.as_bytes());
            result.map(text).map_err(|_| "the callee has failed".into())
        }
        "as" => match objects::invoke_as_caller(&room(subject), "notes", b"") {
            Ok(notes) => Ok(text(notes)),
            Err(objects::Error::Problem(problem)) => Ok(problem.code),
            Err(objects::Error::Failed(error)) => Err(error),
        },
        "notes" => match objects::invoke(&room(subject), "notes", b"") {
            Ok(notes) => Ok(text(notes)),
            Err(error) => crate::fail_with(&error),
        },
        "before" => {
            let now = std::time::UNIX_EPOCH.elapsed().expect("a time");
            Ok((now.as_millis() < subject.parse().expect("milliseconds")).to_string())
        }
        "me" => Ok(context::user().map(|user| user.id).unwrap_or_default()),
        "pass" => {
            context::propagate(subject);
            unreachable!("the turn has ended")
        }
        "find" | "search" => {
            let (words, conditions) = match way {
                "search" => (vec![("title".into(), subject.into())], Vec::new()),
                _ => (Vec::new(), conditions),
            };
            let query = Query {
                conditions,
                order: String::new(),
                fields: Vec::new(),
                after: None,
                scan: true,
            };
            let found = objects::search(class, &words, &query, 10).items;
            Ok(found.into_iter().map(|found| found.id).collect())
        }
        "count" => Ok(objects::count(class, &conditions, true).to_string()),
        "list" => Ok(objects::list(class, "", "", 10).items.len().to_string()),
        "post" => Ok(format!(
            "{:?}",
            objects::invoke(&room(subject), "post", br#"["a"]"#)
        )),
        "http" => {
            let request = OutgoingRequest::new(Fields::new());
            request.set_scheme(Some(&Scheme::Http)).expect("a scheme");
            request.set_authority(Some(subject)).expect("an authority");
            request.set_path_with_query(Some("/")).expect("a path");
            if let Ok(response) = outgoing_handler::handle(request, None) {
                response.subscribe().block();
            }
            Ok("sent".into())
        }
        _ => panic!("no such way"),
    }
}
