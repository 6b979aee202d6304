//! Does what `wit/world.wit` says of each function.

use exports::oprc::odgm::authorization;
use exports::test::departments::{ledger, meter};
use oprc::odgm::messages::{self, Due, Options};
use oprc::odgm::types::{Identity, ObjectRef};
use oprc::odgm::{context, fields, objects};
use wasip2::http::types::{Fields, IncomingRequest, OutgoingResponse, ResponseOutparam};

wit_bindgen::generate!({
    path: ["../../../wit", "wit"],
    world: "test:departments/departments@1.0.0",
    generate_all,
});

struct Departments;

impl meter::Guest for Departments {
    fn add(by: i64) {
        fields::increment("count", by);
    }

    fn get() -> i64 {
        fields::get_text("count").map_or(0, |text| text.parse().expect("a number"))
    }

    fn close_period() {
        fields::set("count", b"0");
    }

    fn price() -> u32 {
        7
    }

    fn post(name: String, to_function: bool) {
        let own = context::self_().expect("a method has an object");
        let options = Options {
            due: Due::Now,
            key: None,
        };
        if to_function {
            messages::send_to_function(&own.class, &name, b"", &options);
        } else {
            messages::send(&own, &name, b"", &options);
        }
    }

    fn ask(name: String, to_function: bool) -> String {
        let other = ObjectRef {
            id: "other".into(),
            ..context::self_().expect("a method has an object")
        };
        let outcome = if to_function {
            objects::call(&other.class, &name, b"")
        } else {
            objects::invoke(&other, &name, b"")
        };
        outcome.map_or_else(|error| format!("{error:?}"), |_| "done".into())
    }
}

impl ledger::Guest for Departments {
    fn add(entry: String) {
        fields::set(&entry, b"true");
    }

    fn get() -> String {
        "ledger".into()
    }
}

impl authorization::Guest for Departments {
    fn authorize(_user: Option<Identity>, _method: String) -> bool {
        false
    }
}

impl wasip2::exports::http::incoming_handler::Guest for Departments {
    fn handle(_request: IncomingRequest, answer: ResponseOutparam) {
        let response = OutgoingResponse::new(Fields::new());
        response.set_status_code(204).expect("the status is valid");
        ResponseOutparam::set(answer, Ok(response));
    }
}

export!(Departments);
wasip2::http::proxy::export!(Departments);
