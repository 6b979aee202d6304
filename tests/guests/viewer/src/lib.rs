//! Does what `wit/world.wit` says.

use std::hint::black_box;
use std::sync::OnceLock;
use std::time::{Instant, SystemTime};

use oprc::odgm::types::ObjectRef;
use oprc::odgm::{connections, context, fields, objects};
use wasip2::http::outgoing_handler::handle;
use wasip2::http::types::{Fields, OutgoingRequest};
use wasip2::random::{insecure_seed, random};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:viewer/viewer", generate_all });

/// Tests replace the number, to get other code without a build.
const EDITION: &str = "viewer-edition-0";

/// The caller that `authorize` has seen in this instance.
static ADMITTED: OnceLock<String> = OnceLock::new();

struct Viewer;

impl Guest for Viewer {
    fn view(input: String, _nonce: u32) -> String {
        for round in 0..3_000_000 {
            black_box(round);
        }
        format!("{} {}", black_box(EDITION), read(&input))
    }
}

fn read(input: &str) -> String {
    let own = context::self_().expect("an object");
    let other = ObjectRef {
        class: own.class.clone(),
        id: "other".to_owned(),
    };
    match input {
        "field" => text(fields::get("value")),
        "scan" => format!("{:?}", fields::list("", "", 10).items),
        "id" => own.id,
        "version" => context::version().to_string(),
        "configuration" => std::env::var("COLOR").unwrap_or_default(),
        "admitted" => ADMITTED.get().cloned().unwrap_or_default(),
        "large" => "x".repeat(200_000),

        "user" => format!("{:?}", context::user().map(|user| user.id)),
        "header" => {
            let mut headers = context::headers().into_iter();
            format!("{:?}", headers.find(|(name, _)| name == "x-color"))
        }
        "calling-class" => format!("{:?}", context::calling_class()),
        "invocation" => context::invocation_id(),
        "deadline" => context::deadline().to_string(),
        "wall-clock" => format!("{:?}", SystemTime::now()),
        "monotonic-clock" => format!("{:?}", Instant::now()),
        "random" => random::get_random_u64().to_string(),
        "hash-seed" => format!("{:?}", insecure_seed::insecure_seed()),
        "log" => {
            println!("viewed");
            String::new()
        }
        "http" => format!(
            "{:?}",
            handle(OutgoingRequest::new(Fields::new()), None).is_ok()
        ),
        "connections" => connections::list().len().to_string(),
        "other-object" => text(objects::get(&other, "value")),
        "listing" => format!("{:?}", objects::list(&own.class, "", "", 10).items),
        "query" => objects::count(&own.class, &[], true).to_string(),
        "call" => text(objects::invoke(&other, "view", br#"["field", 0]"#).ok()),
        _ => panic!("{input} is no input"),
    }
}

fn text(bytes: Option<Vec<u8>>) -> String {
    String::from_utf8(bytes.unwrap_or_default()).expect("a text")
}

impl exports::oprc::odgm::authorization::Guest for Viewer {
    fn authorize(user: Option<oprc::odgm::types::Identity>, _method: String) -> bool {
        let id = ADMITTED.get_or_init(|| user.expect("a user").id);
        !text(fields::get("banned")).contains(id)
    }
}

export!(Viewer);
