//! What only a server can do.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use oprc::testing::{TestServer, unique_id};
use oprc::{Bytes, Json};

use crate::item::Item;
use crate::notebook::Notebook;

/// Returns the body of a response of the REST API. A request with a body is a POST of raw bytes.
fn rest(path: &str, body: &[u8]) -> Vec<u8> {
    let address = TestServer::shared().url().replace("http://", "");
    let (verb, accept) = match body {
        [] => ("GET", "application/json"),
        _ => ("POST", "application/octet-stream"),
    };
    let head = format!(
        "{verb} /api/v1/classes/{path} HTTP/1.0\r\nHost: {address}\r\nAccept: {accept}\r\n\
         Content-Type: {accept}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();

    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let head_end = response.windows(4).position(|it| it == b"\r\n\r\n");
    response.split_off(head_end.unwrap() + 4)
}

fn document(path: &str) -> Json {
    String::from_utf8(rest(path, b"")).unwrap().parse().unwrap()
}

#[test]
fn query_sees_the_initial_values() {
    let (ann, id) = (TestServer::shared().as_user("ann"), unique_id());
    ann.at::<Item>(&id).create("milk".to_owned());
    assert!(ann.functions::<Item>().low_stock(1).contains(&id));
    let active = document("Item/objects?where=status%3Dactive");
    assert!(active.to_string().contains(&id), "{active}");
}

#[test]
fn state_schema_declares_the_constant_initial_values() {
    let class = document("Booking");
    let properties = class["state_schema"]["properties"].as_object().unwrap();
    let defaults =
        (properties.iter()).filter_map(|(key, it)| Some((key, it.get("default")?.clone())));
    let expected = oprc::json!({ "show": "", "code": null, "note": "", "seats": 1 });
    assert_eq!(Json::from_iter(defaults), expected);
}

#[test]
fn search_finds_words() {
    let (ann, id) = (TestServer::shared().as_user("ann"), unique_id());
    ann.at::<Item>(&id).create("Crème fraîche".to_owned());
    let found = ann.functions::<Item>().named("FRAI creme".to_owned());
    assert_eq!(found, (vec![id], 1));
}

#[test]
fn workflow_changes_its_object_in_steps() {
    let (server, id) = (TestServer::shared(), unique_id());
    let replenishing = server.workflow::<Item>(&id).replenish(5);
    server.at::<Item>(&id).restock(1);
    server.at::<Item>(&id).delivered(4);
    assert_eq!(replenishing.result(), Ok(4));
    assert_eq!(server.at::<Item>(&id).view()["on_hand"], 5);
}

#[test]
#[should_panic(expected = "a workflow can delete its object only in a step")]
fn workflow_that_deletes_its_object_outside_a_step_is_paused() {
    // of its own, because the test moves the clock past the retries
    let server = TestServer::start(&[Path::new(".")]);
    let burning = server.workflow::<Notebook>("a").burn_outside_a_step();
    server.advance(Duration::from_mins(5));
    let _ = burning.result();
}

#[test]
fn comments_and_marks_describe_the_class() {
    let openapi = document("Item/openapi.json").to_string();
    assert!(openapi.contains("Holds pieces for 15 minutes."));
    assert!(openapi.contains("gift_note"));

    let notebook = document("Notebook").to_string();
    assert!(notebook.contains("Has each kind of field."));
    assert!(!notebook.contains("The manifest's trigger"), "{notebook}");
}

#[test]
fn unchanged_fields_are_not_written() {
    let id = unique_id();
    let book = TestServer::shared().at::<Notebook>(&id);
    let path = format!("Notebook/objects/{id}");
    book.tag(&[]);
    assert_eq!(document(&path)["code"], "not-found");

    // Each instance orders the set in another way.
    let tags: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    book.tag(&tags);
    for _ in 0..3 {
        book.tag(&[]);
    }
    assert_eq!(document(&path)["version"], 1);
}

#[test]
fn bytes_travel_as_json_or_raw() {
    let book = TestServer::shared().at::<Notebook>("bytes");
    assert_eq!(book.checksum(Bytes(vec![1, 254])), Bytes(vec![255]));
    assert_eq!(
        rest("Notebook/objects/bytes/invoke/checksum", &[1, 254]),
        [255]
    );
}

#[test]
fn trigger_calls_a_private_method() {
    let (server, id) = (TestServer::shared(), unique_id());
    server.at::<Notebook>(&id).write("x", Some("one")).unwrap();
    server.wait_until_idle();
    let index = server.at::<Notebook>("index").contents();
    assert!(index.contains(&format!(r#""{id}": "\"one\"""#)), "{index}");
}

#[test]
fn handler_serves_only_its_class() {
    let (server, id) = (TestServer::shared(), unique_id());
    let logged = server.request::<Notebook>("POST", &format!("/log?{id}"), b"abc");
    assert_eq!(logged, (201, b"3.0".to_vec()));
    assert_eq!(
        server.request::<Notebook>("GET", "/count", b""),
        (200, b"123".to_vec())
    );
    assert_eq!(
        server.request::<Notebook>("GET", "/other", b""),
        (404, Vec::new())
    );
    assert_eq!(server.request::<Item>("GET", "/count", b"").0, 404);
}

#[test]
fn secrets_and_settings_are_set_by_the_test() {
    let server = TestServer::shared();
    server.set_secret::<Notebook>("KEY", "hidden");
    server.set_config::<Notebook>("CURRENCY", "EUR");
    let settings = server.at::<Notebook>(unique_id()).settings();
    assert_eq!(settings, ["hidden", "EUR"].map(|it| Some(it.to_owned())));
    assert_eq!(document("Notebook/secrets")["items"][0]["name"], "KEY");
}
