//! Handlers that read the body of their request while it arrives.

use crate::oprc::odgm::objects::{self, ObjectRef};
use crate::{Wish, send};
use wasip2::http::outgoing_handler::handle;
use wasip2::http::types::{
    Fields, IncomingRequest, OutgoingBody, OutgoingResponse, ResponseOutparam,
};
use wasip2::io::streams::OutputStream;

/// Returns the size of the body, and the Content-Length if there is one.
pub fn measure(request: &IncomingRequest) -> String {
    let mut bytes = 0;
    read(request, |piece| bytes += piece.len()).unwrap();
    match request.headers().get("content-length").pop() {
        Some(declared) => format!("{bytes} of {}", String::from_utf8_lossy(&declared)),
        None => bytes.to_string(),
    }
}

/// Sends each piece back at once. Then stores in the field `end` of an object how the body has
/// ended.
pub fn pipe(request: &IncomingRequest, answer: ResponseOutparam, class: &str, id: &str) {
    let body = begin_response(answer);
    let output = body.write().unwrap();
    let end = match read(request, |piece| write(&output, piece)) {
        Ok(()) => "complete",
        Err(_) => "broken",
    };
    let object = ObjectRef {
        class: class.to_owned(),
        id: id.to_owned(),
    };
    objects::invoke(&object, "put", format!("[\"end\", {end:?}]").as_bytes()).unwrap();
    drop(output);
    OutgoingBody::finish(body, None).unwrap();
}

/// Sends each piece to a server that returns it, and passes that on before it reads the next one.
pub fn proxy(request: &IncomingRequest, answer: ResponseOutparam, url: &str) {
    let wish = Wish {
        method: "POST".into(),
        ..send::get(url)
    };
    let outgoing = send::request(&wish).unwrap();
    let sent_body = outgoing.body().unwrap();
    let sent = sent_body.write().unwrap();
    let response = send::ended(handle(outgoing, None).unwrap()).unwrap();
    let received_body = response.consume().unwrap();
    let received = received_body.stream().unwrap();
    let body = begin_response(answer);
    let output = body.write().unwrap();
    let exchange = |piece: &[u8]| {
        write(&sent, piece);
        let mut missing = piece.len();
        while missing > 0 {
            let returned = received.blocking_read(missing as u64).unwrap();
            missing -= returned.len();
            write(&output, &returned);
        }
    };
    read(request, exchange).unwrap();
    drop(sent);
    OutgoingBody::finish(sent_body, None).unwrap();
    send::drain(&received, |piece| write(&output, piece)).unwrap();
    drop(output);
    OutgoingBody::finish(body, None).unwrap();
}

fn read(request: &IncomingRequest, take: impl FnMut(&[u8])) -> Result<(), String> {
    let body = request.consume().unwrap();
    let stream = body.stream().unwrap();
    send::drain(&stream, take)
}

fn write(stream: &OutputStream, bytes: &[u8]) {
    for piece in bytes.chunks(send::PIECE) {
        stream.blocking_write_and_flush(piece).unwrap();
    }
}

fn begin_response(answer: ResponseOutparam) -> OutgoingBody {
    let response = OutgoingResponse::new(Fields::new());
    let body = response.body().unwrap();
    ResponseOutparam::set(answer, Ok(response));
    body
}
