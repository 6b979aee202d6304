//! End users with the Rust SDK. `wit/world.wit` describes the methods.

use std::time::Duration;

use oprc_sdk::task::Task;
use oprc_sdk::{Access, Due, Field, context, emit, socket, timer, workflow};

wit_bindgen::generate!({ path: "wit", world: "diary" });

oprc_sdk::class! {
    struct Diary {
        fn recite(text: &str);
        fn housekeeping();
    }
}

const OWNER: Field<String> = Field::new("owner");
const TEXT: Field<String> = Field::new("text");
const TOMORROW: Due = Due::After(Duration::from_secs(86_400));

oprc_sdk::authorize!(authorize);

fn authorize(access: &Access) -> bool {
    if access.user.id == "mutating" {
        OWNER.set(&access.user.id);
    }
    match OWNER.find() {
        Some(owner) => owner == access.user.id,
        None => access.method == "take_over",
    }
}

struct Component;

impl Guest for Component {
    fn take_over() {
        OWNER.set(&context::user().id);
    }

    fn note(text: String) -> String {
        TEXT.set(&text);
        emit("written", &text);
        println!("{text}");
        Task::new().start::<Diary>().recite(&text);
        timer::<Diary>("daily", TOMORROW).housekeeping();
        text
    }

    fn recall() -> String {
        TEXT.get()
    }

    fn online() -> Vec<String> {
        let connections = socket::connections().into_iter();
        connections
            .filter_map(|connection| connection.user)
            .collect()
    }

    fn burn(erase: bool) {
        if erase {
            oprc_sdk::erase_object();
        } else {
            oprc_sdk::delete_object();
        }
    }

    fn seal() {
        workflow::run(|flow| flow.sleep("day", TOMORROW).wait());
    }

    fn who_am_i() -> (String, Option<String>) {
        let user = context::user();
        (user.id, user.claims["email"].as_str().map(str::to_owned))
    }

    fn housekeeping() {}

    fn peek() -> String {
        TEXT.get()
    }

    fn recite(text: String) {
        emit("recited", &text);
    }

    fn greet(connection: String) {
        socket::send_text(Some(&connection), &TEXT.get());
    }

    fn dictate(connection: String, text: String) {
        TEXT.set(&text);
        socket::send_text(Some(&connection), "noted");
    }
}

export!(Component);
