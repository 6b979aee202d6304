//! HTTP/1.0, which is all that the test kit needs to reach its server.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;

/// Sends a request with JSON. Returns the connection, for the response.
pub(super) fn open(
    address: &str,
    verb: &str,
    path: &str,
    headers: &str,
    body: &[u8],
) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address)?;
    // with HTTP/1.0, the response ends with the connection
    let head = format!(
        "{verb} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat())?;
    Ok(stream)
}

/// Returns the status and the body.
pub(super) fn read_response(mut stream: TcpStream) -> io::Result<(u16, Vec<u8>)> {
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    let parsed = parse_response(&response).map(|(status, body)| (status, body.to_owned()));
    parsed.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "the response is not complete"))
}

fn parse_response(response: &[u8]) -> Option<(u16, &[u8])> {
    let head_end = response
        .windows(4)
        .position(|window| window == b"\r\n\r\n")?;
    let status = std::str::from_utf8(response.get(9..12)?)
        .ok()?
        .parse()
        .ok()?;
    Some((status, &response[head_end + 4..]))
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
