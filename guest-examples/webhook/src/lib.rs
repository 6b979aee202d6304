//! A webhook receiver: `POST .../http/{source}` with a header `x-delivery-id` stores the delivery
//! in the object of that source.
//!
//! The HTTP handler is a function without an object. It can run more than once per delivery, and
//! senders repeat a delivery if they get no response. The method `receive` runs as a turn of the
//! object and stores the id of each delivery, so each one counts once.

use oprc::odgm::fields;
use oprc::odgm::objects::{self, Error, ObjectRef};
use serde_json::json;
use wasip2::exports::http::incoming_handler;
use wasip2::http::types::{
    Fields, IncomingBody, IncomingRequest, Method, OutgoingBody, OutgoingResponse, ResponseOutparam,
};
use wasip2::io::streams::StreamError;

wit_bindgen::generate!({
    path: ["../../wit", "webhook.wit"],
    world: "example:webhook/webhook",
    generate_all,
});

/// The name of this class. The handler calls its objects.
const CLASS: &str = "Webhook";
const COUNT: &str = "count";
const LAST: &str = "last";

struct Webhook;

/// The status and text of a response.
type Reply = (u16, String);

impl incoming_handler::Guest for Webhook {
    fn handle(request: IncomingRequest, answer: ResponseOutparam) {
        let (status, text) = store_delivery(&request).unwrap_or_else(|error| error);
        respond(answer, status, &text);
    }
}

fn store_delivery(request: &IncomingRequest) -> Result<Reply, Reply> {
    let path = request.path_with_query().unwrap_or_default();
    let source = path.trim_start_matches('/');
    if source.is_empty() || source.contains(['/', '?']) {
        return Err((404, "deliver to /{source}\n".to_owned()));
    }
    if !matches!(request.method(), Method::Post) {
        return Err((405, "deliver with POST\n".to_owned()));
    }
    let ids = request.headers().get("x-delivery-id");
    let delivery = ids
        .first()
        .and_then(|id| String::from_utf8(id.clone()).ok());
    let delivery = delivery.ok_or((400, "name the delivery in x-delivery-id\n".to_owned()))?;
    let text = body(request).ok_or((400, "deliver text\n".to_owned()))?;
    let object = ObjectRef {
        class: CLASS.to_owned(),
        id: source.to_owned(),
    };
    let arguments = json!({ "delivery": delivery, "text": text }).to_string();
    match objects::invoke(&object, "receive", arguments.as_bytes()) {
        Ok(count) => Ok((202, format!("{}\n", String::from_utf8_lossy(&count)))),
        Err(Error::Failed(why)) => Err((422, why)),
        Err(Error::Problem(problem)) if problem.code == "invalid" => Err((400, problem.detail)),
        Err(Error::Problem(problem)) => Err((502, problem.detail)),
    }
}

fn body(request: &IncomingRequest) -> Option<String> {
    let incoming = request.consume().ok()?;
    let stream = incoming.stream().ok()?;
    let mut bytes = Vec::new();
    let whole = loop {
        match stream.blocking_read(64 * 1024) {
            Ok(piece) => bytes.extend_from_slice(&piece),
            Err(StreamError::Closed) => break true,
            Err(StreamError::LastOperationFailed(_)) => break false,
        }
    };
    drop(stream);
    drop(IncomingBody::finish(incoming));
    String::from_utf8(bytes).ok().filter(|_| whole)
}

fn respond(answer: ResponseOutparam, status: u16, text: &str) {
    let response = OutgoingResponse::new(Fields::new());
    let _ = response.set_status_code(status);
    let Ok(body) = response.body() else { return };
    ResponseOutparam::set(answer, Ok(response));
    if let Ok(stream) = body.write() {
        let _ = stream.blocking_write_and_flush(&text.as_bytes()[..text.len().min(4096)]);
    }
    let _ = OutgoingBody::finish(body, None);
}

impl Guest for Webhook {
    fn receive(delivery: String, text: String) -> u64 {
        let seen = format!("delivery/{delivery}");
        if fields::get(&seen).is_none() {
            // Without the quotes of JSON, queries and REST would read the text `12345` as a number.
            let quoted = json!(text).to_string();
            fields::set_text(&seen, &quoted);
            fields::set_text(LAST, &quoted);
            fields::increment(COUNT, 1);
        }
        count()
    }

    fn summary() -> Overview {
        let last = fields::get(LAST).and_then(|json| serde_json::from_slice(&json).ok());
        Overview {
            count: count(),
            last,
        }
    }
}

fn count() -> u64 {
    let text = fields::get(COUNT).and_then(|text| String::from_utf8(text).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or_default()
}

export!(Webhook);
wasip2::http::proxy::export!(Webhook);
