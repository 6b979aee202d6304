//! Sends the reply to a request. If the send queue has no capacity for it, the caller gets a small
//! error instead.

use prost::Message as _;

use crate::error::MeshError;
use crate::node::mesh_node::MeshNode;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::key_expressions::{Inbox, Route};
use crate::transport::traffic_class::TrafficClass;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{Answer, Reply};

/// The pause before a caller repeats a request whose reply did not fit. It is long, because each
/// attempt computes the reply again.
const RETRY_AFTER_MS: u64 = 1_000;

/// Where to send a reply.
pub(super) struct ReplyRoute {
    pub(super) class: TrafficClass,
    pub(super) peer_route: PeerRoute,
    pub(super) inbox: Inbox,
    pub(super) correlation: u64,
}

impl ReplyRoute {
    /// Queues the reply. Returns `false` if the caller does not get `result`.
    pub(super) fn reply(self, node: &MeshNode, result: Result<Answer, Problem>) -> bool {
        let Some(session) = &node.session else {
            return false;
        };
        let route = self.peer_route.apply(Route::Replies(self.inbox));
        let send = |reply: Vec<u8>| session.send(&route, self.class, reply);
        let empty = Reply {
            version: node.directory.version().0,
            correlation: self.correlation,
            ..Reply::default()
        };
        send_or_replace(&empty, result, send)
            .inspect_err(|error| node.lost_replies.record(error))
            .is_ok()
    }
}

/// Sends `result` in the `empty` reply, or otherwise an error in its place.
///
/// # Errors
/// `result` was not sent.
fn send_or_replace(
    empty: &Reply,
    result: Result<Answer, Problem>,
    send: impl Fn(Vec<u8>) -> Result<(), MeshError>,
) -> Result<(), MeshError> {
    let execution = match &result {
        Err(problem) if problem.execution() == Execution::NotRun => Execution::NotRun,
        _ => Execution::Unknown,
    };
    send(encode(empty, result)).inspect_err(|_| {
        // if the queue rejects this too, the call ends at its deadline
        let _ = send(encode(empty, Err(queue_is_full(execution))));
    })
}

/// `unavailable`, as for a connection that is lost during a call: callers repeat only what may run
/// twice.
fn queue_is_full(execution: Execution) -> Problem {
    let detail = "the host dropped the response, because too many responses wait to be sent";
    Problem::new(Code::Unavailable, detail)
        .with_execution(execution)
        .retry_after_ms(RETRY_AFTER_MS)
}

fn encode(empty: &Reply, result: Result<Answer, Problem>) -> Vec<u8> {
    let mut reply = empty.clone();
    match result {
        Ok(answer) => reply.answer = Some(answer),
        Err(problem) => reply.problem = Some(problem),
    }
    reply.encode_to_vec()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use oprc_types::wire::NodeStatus;

    use super::*;
    use crate::transport::flow_control::SMALL_MESSAGE_BYTES;

    /// The replies that a queue gets which has capacity only for small messages.
    fn sent_by_full_queue(result: Result<Answer, Problem>) -> Vec<Reply> {
        let sent = RefCell::new(Vec::new());
        let empty = Reply {
            correlation: u64::MAX,
            ..Reply::default()
        };
        let _ = send_or_replace(&empty, result, |reply| {
            if reply.len() > SMALL_MESSAGE_BYTES {
                return Err(MeshError::Congested { peer: "p".into() });
            }
            let reply = Reply::decode(reply.as_slice()).unwrap();
            sent.borrow_mut().push(reply);
            Ok(())
        });
        sent.into_inner()
    }

    #[test]
    fn reply_to_a_full_queue_becomes_an_error_that_says_whether_the_operation_may_have_run() {
        let text = "x".repeat(SMALL_MESSAGE_BYTES);
        let answer = Answer::Status(NodeStatus {
            version: text.clone(),
            ..NodeStatus::default()
        });
        let failure = Problem::new(Code::FunctionError, text.clone());
        let rejection = Problem::new(Code::Invalid, text).with_execution(Execution::NotRun);
        for (result, execution) in [
            (Ok(answer), Execution::Unknown),
            (Err(failure), Execution::Unknown),
            (Err(rejection), Execution::NotRun),
        ] {
            let sent = sent_by_full_queue(result);
            assert_eq!(sent.len(), 1);
            assert_eq!(sent[0].correlation, u64::MAX);
            let problem = sent[0].problem.as_ref().unwrap();
            assert_eq!(problem.kind(), Code::Unavailable);
            assert_eq!(problem.execution(), execution);
            assert_eq!(problem.retry_after_ms, 1_000);
        }
    }

    #[test]
    fn reply_that_fits_is_sent_once_and_unchanged() {
        let problem = Problem::new(Code::NotFound, "no such field");
        let sent = sent_by_full_queue(Err(problem.clone()));
        assert_eq!(sent.len(), 1);
        assert_eq!(sent[0].problem, Some(problem));
    }
}
