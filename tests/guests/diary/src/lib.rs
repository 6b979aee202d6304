//! End users with the Rust SDK.

use std::time::Duration;

use oprc::task::Task;
use oprc::workflow::{Flow, StepError};
use oprc::{Class, User, context, emit, socket};

const DAY: Duration = Duration::from_hours(24);

/// An object that only its owner may use, with each kind of data that an object can have.
#[oprc::class]
#[derive(Default)]
struct Diary {
    owner: Option<String>,
    text: String,
}

#[oprc::methods]
impl Diary {
    fn authorize(&self, user: &User, method: DiaryMethod) -> bool {
        if user.id == "mutating" {
            oprc::delete_object();
        }
        match &self.owner {
            Some(owner) => *owner == user.id,
            None => method == DiaryMethod::TakeOver,
        }
    }

    /// Makes the user the owner of a diary that has none.
    #[public]
    pub fn take_over(&mut self) {
        self.owner = Some(context::user().id);
    }

    /// Stores, emits and logs a text, starts a task with it, sets a timer, and returns the text.
    #[public]
    pub fn note(&mut self, text: String) -> String {
        self.text.clone_from(&text);
        emit("written", &text);
        println!("{text}");
        Self::start(Task::new()).recite(&text);
        Self::timer("daily", DAY).housekeeping();
        text
    }

    #[public]
    pub fn recall(&self) -> String {
        self.text.clone()
    }

    /// Returns the users of the open connections.
    #[public]
    pub fn online(&self) -> Vec<String> {
        let connections = socket::connections().into_iter();
        connections.filter_map(|it| it.user).collect()
    }

    /// Deletes the diary.
    #[public]
    pub fn burn(&mut self, erase: bool) {
        if erase {
            oprc::erase_object();
        } else {
            oprc::delete_object();
        }
    }

    /// Waits for a day.
    #[public]
    pub fn seal(flow: &Flow<Self>) -> Result<(), StepError> {
        flow.sleep("day", DAY).wait()
    }

    /// Returns the id of the user, and the claim `email`.
    #[public]
    pub fn who_am_i() -> (String, Option<String>) {
        let user = context::user();
        (user.id, user.claims["email"].as_str().map(str::to_owned))
    }

    /// The target of the timer.
    pub fn housekeeping(&mut self) {}

    pub fn peek(&self) -> String {
        self.text.clone()
    }

    #[task]
    fn recite(text: &str) {
        emit("recited", text);
    }

    /// Sends the text to a new connection.
    pub fn greet(&mut self, connection: &str) {
        socket::send_text(Some(connection), &self.text);
    }

    /// Stores the message of a connection, and confirms it.
    pub fn dictate(&mut self, connection: &str, text: String) {
        self.text = text;
        socket::send_text(Some(connection), "noted");
    }
}
