//! The project in `tests/guests/box_office`. Its classes have fixed names, so each test needs a
//! server of its own.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::{Class, Http, Server, eventually, guests, root, saga};

/// Puts the manifest and the component into a folder.
///
/// # Panics
/// If they cannot be written.
pub fn write_project(folder: &Path) {
    let manifest = root().join("tests/guests/box_office/oprc.toml");
    fs::copy(manifest, folder.join("oprc.toml")).expect("the manifest is copied");
    fs::write(folder.join("box_office.wasm"), guests::box_office()).expect("the file is written");
}

/// Deploys the project from the directory in which the commands of this server run.
pub async fn deploy(server: &Server) {
    write_project(server.scratch());
    server.cli(&["deploy"]).await.ok();
}

/// One of the classes.
pub fn class(http: &Http, name: &str) -> Class {
    Class {
        http: http.clone(),
        name: name.to_owned(),
    }
}

/// Creates the event `jazz` with this number of seats.
pub async fn announce(http: &Http, capacity: u32) {
    let event = class(http, "Event").object("jazz");
    saga::call(&event, "announce", json!(["Lyon", capacity])).await;
}

/// Starts the checkout of an order for that event, and returns the path of its invocation.
pub async fn check_out(http: &Http, order: &str, customer: &str, seats: u32, card: &str) -> String {
    let arguments = json!(["jazz", customer, seats, card]);
    saga::start(&class(http, "Order").object(order), "checkout", arguments).await
}

/// Waits until the activity is complete, and has these numbers of paused orders and of tickets that
/// are dead letters. Returns its item for each class, by name.
pub async fn await_stopped_work(http: &Http, paused: u64, dead: u64) -> Value {
    let what = format!("{paused} orders are paused, and {dead} tickets are dead letters");
    eventually(&what, || async {
        let activity = http.get("/api/v1/activity").send().await.json();
        let items = activity["items"].as_array()?.iter();
        let named = items.filter_map(|item| Some((item["class"].as_str()?, item.clone())));
        let classes: Value = named.collect();

        let count = |class: &str, member: &str| classes[class][member].as_u64().unwrap_or(0);
        let counts = (
            count("Order", "paused_workflows"),
            count("Ticket", "dead_letters"),
        );
        (activity["is_complete"] == true && counts == (paused, dead)).then_some(classes)
    })
    .await
}
