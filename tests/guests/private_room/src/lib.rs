//! Does what `wit/world.wit` says of each function.

mod look;
mod presence;
mod rule;
mod scripts;

use oprc::odgm::types::ObjectRef;
use oprc::odgm::{context, fields, messages, objects, workflows};

wit_bindgen::generate!({ path: ["../../../wit", "wit"], world: "test:private-room/room", generate_all });

struct Room;

impl Guest for Room {
    fn create() {
        Self::invite(context::user().expect("a user").id);
    }

    fn invite(user: String) {
        fields::set_text(&format!("member:{user}"), "true");
    }

    fn admit(user: String, ms: u64) {
        let key = format!("member:{user}");
        if fields::get(&key).is_none() {
            Self::invite(user);
        }
        fields::expire(&key, Some(ms));
    }

    fn kick(user: String) {
        fields::delete(&format!("member:{user}"));
    }

    fn has_member(user: String) -> bool {
        fields::get(&format!("member:{user}")).is_some()
    }

    fn post(text: String) -> i64 {
        let count = fields::increment("count", 1);
        fields::set_text(&format!("note:{count:06}"), &text);
        count
    }

    fn notes() -> Vec<String> {
        let notes = fields::list("note:", "", 1_000).items.into_iter();
        notes
            .map(|note| String::from_utf8(note.value).expect("a text"))
            .collect()
    }

    fn look(class: String, what: String) -> Result<String, String> {
        look::look(&class, &what)
    }

    fn enter(connection: String) {
        presence::enter(connection);
    }

    fn say(connection: String, text: String) {
        presence::say(connection, &text);
    }

    fn leave(_connection: String) {
        presence::leave();
    }

    fn online() -> Vec<String> {
        presence::online()
    }

    fn act(script: String) -> String {
        script.split(' ').for_each(scripts::act);
        script
    }

    fn speak(words: String) -> Result<(), String> {
        words.split(',').try_for_each(scripts::speak)
    }

    fn heard(outcome: Outcome) {
        Self::post(outcome.key);
    }

    fn whoami() -> Option<(String, String)> {
        context::user().map(|user| (user.id, user.claims))
    }

    fn whoami_later() -> Option<(String, String)> {
        workflows::await_signal("wait", "proceed", None);
        workflows::next();
        Self::whoami()
    }

    fn fail() {
        call("vault", "post", r#"["opened"]"#).expect("a count");
        Self::fail_later();
    }

    fn fail_later() {
        panic!("the password is swordfish");
    }

    fn proceed() {
        workflows::signal("proceed", b"null", None);
    }

    fn visit(room: String) -> String {
        call(&room, "post", r#"["a visitor"]"#).unwrap_or_else(|error| fail_with(&error));
        Self::post(format!("a visit to {room}"));
        call(&room, "whoami", "").unwrap_or_else(|error| fail_with(&error))
    }

    fn resign(room: String) {
        let user = context::user().expect("a user");
        call(&room, "kick", &format!("[{:?}]", user.id)).expect("no failure");
        Self::post(user.claims);
    }

    fn consult(room: String, method: String) -> String {
        let other = ObjectRef { id: room, ..own() };
        let arguments = if method == "post" {
            r#"["consulted"]"#
        } else {
            ""
        };
        workflows::call("ask", &other, &method, arguments.as_bytes());
        let Ok(result) = workflows::next().outcome else {
            workflows::propagate("ask");
            unreachable!("the workflow has ended")
        };
        String::from_utf8(result).expect("JSON")
    }

    fn request_notes(reply: String) {
        messages::request(&own(), "notes", b"", &reply, "notes");
    }
}

fn own() -> ObjectRef {
    context::self_().expect("an object")
}

/// Calls another room, and returns the JSON of its result.
fn call(room: &str, method: &str, arguments: &str) -> Result<String, objects::Error> {
    let other = ObjectRef {
        id: room.into(),
        ..own()
    };
    let result = objects::invoke(&other, method, arguments.as_bytes())?;
    Ok(String::from_utf8(result).expect("JSON"))
}

/// Ends the run as an SDK does for the failure of a call that the code has not caught.
fn fail_with(error: &objects::Error) -> ! {
    context::abort(context::AbortKind::Trap, &format!("{error:?}"), "");
    unreachable!("the turn has ended")
}

export!(Room);
