//! The methods for the room's connections.

use crate::oprc::odgm::connections::{self, Receiver};
use crate::oprc::odgm::{context, fields};
use crate::{Guest as _, Room, call};

pub(crate) fn enter(connection: String) {
    let online = online().join(" ");
    if let Some(desk) = fields::get_text("desk") {
        call(&desk, "post", &format!("[{online:?}]")).expect("a count");
    }
    connections::send_text(&Receiver::Connection(connection), &online);
}

pub(crate) fn say(connection: String, text: &str) {
    connections::send_text(&Receiver::All, text);
    Room::post(text.to_owned());
    match text {
        "shut" => fields::clear(),
        "erase" => fields::erase(),
        "renew" => {
            fields::clear();
            Room::create();
        }
        "quit" => {
            connections::close(&Receiver::Connection(connection), "as you wish");
            Room::post(format!("{} online", online().len()));
        }
        _ => {}
    }
}

pub(crate) fn leave() {
    let user = name(context::user().map(|user| user.id));
    Room::post(format!("{user} left {}", online().len()));
    assert!(fields::get("broken").is_none(), "the room is broken");
}

pub(crate) fn online() -> Vec<String> {
    let open = connections::list().into_iter();
    open.map(|connection| name(connection.user)).collect()
}

fn name(user: Option<String>) -> String {
    user.unwrap_or_else(|| "guest".to_owned())
}
