//! Requests of tests, and handlers with the types of the crate `http`.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use oprc::http::{Request, Response};
use oprc::testing::{self, TestServer, unique_id};

use crate::echo::Echo;
use crate::notebook::Notebook;

fn check_echo(fetch: impl Fn(Request) -> Response) {
    let path = format!("/{}", unique_id());
    let body = Vec::from_iter((0..200_000_u32).map(|it| it.to_le_bytes()[0]));
    let request = Request::new("PUT", format!("{path}?q=a b&r=%26")).header("X-Note", "ä");
    let response = fetch(request.body(body.clone()));
    assert_eq!(response.status, 201);
    assert!(response.body == body);
    let line = format!("PUT {path}?q=a%20b&r=%26");
    assert_eq!(response.header("X-Line"), Some(&*line));
    let notes = response.headers.iter().filter(|(name, _)| name == "x-note");
    assert_eq!(Vec::from_iter(notes.map(|(_, note)| note)), ["ä", "ä"]);

    let response = fetch(Request::get(&path));
    assert_eq!(response.header("x-line"), Some(&*format!("GET {path}")));
    assert_eq!(response.header("x-count"), Some("2"));
    assert_eq!(response.text(), "");

    let response = fetch(Request::new("HEAD", &path));
    assert_eq!(response.status, 201, "{:?}", response.headers);
    assert_eq!(response.header("content-length"), Some("5"));
}

#[test]
fn handler_echoes_in_memory() {
    check_echo(testing::fetch::<Echo>);
}

#[test]
fn handler_echoes_on_a_server() {
    check_echo(|request| TestServer::shared().fetch::<Echo>(request));
}

#[test]
fn repeated_headers_keep_their_order_and_must_be_text() {
    let url = TestServer::shared().url();
    let address = url.trim_start_matches("http://");
    let send = |notes: &[u8]| {
        let mut stream = TcpStream::connect(address).unwrap();
        let head = format!("GET /api/v1/classes/Echo/http/a HTTP/1.0\r\nHost: {address}\r\n");
        let request = [head.as_bytes(), notes, b"\r\n"].concat();
        stream.write_all(&request).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };

    let response = send(b"x-note: a\r\nx-note: b\r\n");
    let notes = response
        .lines()
        .filter_map(|it| it.strip_prefix("x-note: "));
    assert_eq!(Vec::from_iter(notes), ["a", "a", "b", "b"]);
    let response = send(b"x-note: \xff\r\n");
    assert!(response.starts_with("HTTP/1.0 400"), "{response}");
}

#[test]
fn unit_test_reads_a_streamed_response() {
    let response = testing::fetch::<Notebook>(Request::get("/count"));
    assert_eq!((response.status, response.text()), (200, "123".to_owned()));
}

#[test]
#[should_panic(expected = "is no path of a handler")]
fn url_with_an_origin_is_refused() {
    testing::fetch::<Echo>(Request::get("http://localhost/a"));
}
