//! HTTP/1.0, which is all that the test kit needs to reach its server.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

use crate::http::Response;

/// Sends a request with JSON. Returns the connection, for the response.
pub(super) fn open(
    address: &str,
    verb: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> io::Result<TcpStream> {
    let headers = format!("Host: {address}\r\nContent-Type: application/json\r\n{headers}");
    open_exact(address, verb, path, &headers, body)
}

/// Like [`open`], but adds only `Content-Length` to the header lines.
pub(super) fn open_exact(
    address: &str,
    verb: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    // with HTTP/1.0, the response ends with the connection
    let length = body.len();
    let head = format!("{verb} {path} HTTP/1.0\r\n{headers}Content-Length: {length}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), body].concat())?;
    Ok(stream)
}

/// Returns the status and the body.
pub(super) fn read_response(stream: TcpStream) -> io::Result<(u16, Vec<u8>)> {
    read_whole_response(stream).map(|response| (response.status, response.body))
}

/// Returns the response with its headers.
pub(super) fn read_whole_response(mut stream: TcpStream) -> io::Result<Response> {
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    let parsed = parse_response(&response);
    parsed.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the response is not complete"))
}

fn parse_response(response: &[u8]) -> Option<Response> {
    let head_end = response
        .windows(4)
        .position(|window| window == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&response[..head_end]);
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some((name.to_ascii_lowercase(), value.trim().to_owned()))
    };
    Some(Response {
        status: head.get(9..12)?.parse().ok()?,
        headers: head.lines().skip(1).filter_map(header).collect(),
        body: response[head_end + 4..].to_owned(),
    })
}

pub(super) fn path_character(byte: u8) -> String {
    match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    }
}

/// Returns a random id. Tests that share a server use it for their objects.
pub fn unique_id() -> String {
    let [high, low] = [0, 1].map(|half| RandomState::new().hash_one(half));
    format!("{high:016x}{low:016x}")
}
