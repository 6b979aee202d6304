//! Adapts Zenoh's log lines for operators: hides those with the mesh secret and those that a
//! healthy mesh causes, and explains failed handshakes.
//!
//! Zenoh's events have only a text, and the same targets also report real faults. So no filter
//! directive can do this.

use std::fmt::Debug;

use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The target of the events about connecting.
const ORCHESTRATOR: &str = "zenoh::net::runtime::orchestrator";

/// Events that no setting of `--log` shows: the target, and a part of the text.
const HIDDEN_EVENTS: [(&str, &str); 7] = [
    // It contains the mesh secret.
    ("zenoh::api::session", "Config: "),
    // A stranger has sent a wrong message, or has given up. The line would repeat the message, a
    // hundred times as long.
    (
        "zenoh_transport::unicast::establishment::accept",
        " instead of an ",
    ),
    // If two hosts join each other with a mesh secret, one link is enough. Zenoh tries the other
    // one every four seconds.
    (
        "zenoh_transport::unicast::establishment::open",
        "(reason INVALID) in response to an OpenSyn",
    ),
    // A stranger has sent an unknown extension. The line would repeat it, four times as long.
    ("zenoh_codec::common::extension", "Unknown"),
    // The check of `--join` logs these failures once, with their cause.
    (ORCHESTRATOR, "Unable to connect to any of "),
    (ORCHESTRATOR, "Unable to connect to quic/"),
    (ORCHESTRATOR, "Unable to connect to tcp/"),
];

/// Zenoh's errors if the other side refuses the credentials of this process: wrong ones, and
/// missing ones.
const REFUSALS: [&str; 2] = [
    "Received a close message (reason GENERIC) in response to an OpenSyn",
    "Received a close message (reason 0) in response to an InitSyn",
];
/// It is inserted into lines of JSON too, so it has no quotes.
const REFUSAL_EXPLANATION: &str = "the other side probably refused the mesh secret: check that all processes have the same one, \
                                   in --mesh-secret-file or OPRC_MESH_SECRET_FILE. ";

/// Zenoh's warning about a failed handshake at a QUIC listener, and its advice. The advice never
/// applies, because all connections of such a listener share one socket.
const FAILED_ACCEPT: &str = "QUIC acceptor failed";
const WRONG_ADVICE: &str = "Hint: increase the system open file limit.";
const FAILED_ACCEPT_EXPLANATION: &str =
    "A connecting process has crashed, has given up, or was refused; see its log.";

/// Hides the [`HIDDEN_EVENTS`].
pub(crate) struct HiddenEventFilter;

impl<S: Subscriber> Layer<S> for HiddenEventFilter {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let target = event.metadata().target();
        let mut is_hidden = false;
        for (_, text) in HIDDEN_EVENTS.iter().filter(|(known, _)| *known == target) {
            event.record(&mut |_: &Field, value: &dyn Debug| {
                is_hidden |= format!("{value:?}").contains(text);
            });
        }
        !is_hidden
    }
}

/// Returns a log line, with an explanation if it reports a failed handshake.
pub(crate) fn explain(mut line: Vec<u8>) -> Vec<u8> {
    let text = str::from_utf8(&line).unwrap_or_default();
    if text.contains(FAILED_ACCEPT) {
        return text
            .replace(WRONG_ADVICE, FAILED_ACCEPT_EXPLANATION)
            .into_bytes();
    }
    if let Some(start) = REFUSALS.iter().find_map(|refusal| text.find(refusal)) {
        line.splice(start..start, REFUSAL_EXPLANATION.bytes());
    }
    line
}
