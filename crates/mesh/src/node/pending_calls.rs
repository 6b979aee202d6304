//! Calls that wait for their reply, by correlation id. Their number is limited by the admission
//! control of gateways and hosts.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::{DecodeError, Message as _};
use tokio::sync::oneshot;

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::Reply;

/// A larger catalog is decoded on a thread that serves no calls. Classes with many methods take
/// milliseconds each.
const INLINE_DECODE_BYTES_MAX: usize = 64 * 1024;

/// The encoded [`Reply`]; see [`decode_reply`].
type CallResult = Result<Bytes, Problem>;

/// The part of a [`Reply`] that identifies its call. Decoding it skips the answer.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
struct ReplyHeader {
    #[prost(uint64, tag = "2")]
    correlation: u64,
}

/// Decodes the reply that a call has received. Other large replies than catalogs are mostly
/// payloads, which are not copied.
///
/// # Errors
/// `internal` if it is malformed.
pub(crate) async fn decode_reply(message: Bytes, is_catalog: bool) -> Result<Reply, Problem> {
    if !is_catalog || message.len() <= INLINE_DECODE_BYTES_MAX {
        return Reply::decode(message).map_err(|error| not_decoded(&error));
    }
    let decoded = oprc_system::spawn_blocking(move || Reply::decode(message)).await;
    let decoded = decoded.map_err(|error| not_decoded(&error))?;
    decoded.map_err(|error| not_decoded(&error))
}

fn not_decoded(error: &dyn std::error::Error) -> Problem {
    Problem::new(
        Code::Internal,
        format!("cannot decode the response: {error}"),
    )
    .with_execution(Execution::Unknown)
}

/// The calls of this process that wait for a reply.
#[derive(Default)]
pub(crate) struct PendingCalls {
    next_correlation: AtomicU64,
    calls: Mutex<HashMap<u64, (NodeId, oneshot::Sender<CallResult>)>>,
}

/// A waiting call. Dropping it removes its entry.
pub(crate) struct PendingCall<'a> {
    pending: &'a PendingCalls,
    pub(crate) correlation: u64,
    pub(crate) reply: oneshot::Receiver<CallResult>,
}

impl PendingCalls {
    /// Adds a call to `node`.
    pub(crate) fn register(&self, node: NodeId) -> PendingCall<'_> {
        let correlation = self.next_correlation.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        self.calls.lock().insert(correlation, (node, sender));
        PendingCall {
            pending: self,
            correlation,
            reply,
        }
    }

    /// Number of waiting calls.
    pub(crate) fn len(&self) -> usize {
        self.calls.lock().len()
    }

    /// Passes a reply to its call. A reply without a waiting call is dropped.
    /// The call decodes it, because later messages wait while Zenoh's callback runs.
    ///
    /// # Errors
    /// The envelope is malformed.
    pub(crate) fn complete(&self, reply: Bytes) -> Result<(), DecodeError> {
        let header = ReplyHeader::decode(&*reply)?;
        let call = self.calls.lock().remove(&header.correlation);
        if let Some((_, sender)) = call {
            let _ = sender.send(Ok(reply)); // the caller may have been dropped
        }
        Ok(())
    }

    /// The correlation ids of the calls that wait for `node`.
    pub(crate) fn waiting_for(&self, node: NodeId) -> Vec<u64> {
        self.calls
            .lock()
            .iter()
            .filter(|(_, call)| call.0 == node)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Fails those of the calls that still wait.
    pub(crate) fn fail(&self, correlations: &[u64], problem: &Problem) {
        let mut calls = self.calls.lock();
        for correlation in correlations {
            if let Some((_, sender)) = calls.remove(correlation) {
                let _ = sender.send(Err(problem.clone())); // the caller may have been dropped
            }
        }
    }
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        self.pending.calls.lock().remove(&self.correlation);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn lost_node_fails_only_its_calls() {
        let pending = PendingCalls::default();
        let mut lost = pending.register(NodeId(1));
        let mut other = pending.register(NodeId(2));
        let waiting = pending.waiting_for(NodeId(1));
        let mut later = pending.register(NodeId(1));
        pending.fail(&waiting, &Problem::new(Code::Unavailable, "gone"));
        assert_eq!(
            (&mut lost.reply).await.unwrap().unwrap_err().kind(),
            Code::Unavailable
        );
        assert!(other.reply.try_recv().is_err());
        assert!(later.reply.try_recv().is_err());
    }

    #[tokio::test]
    async fn dropped_call_leaves_no_entry() {
        let pending = PendingCalls::default();
        let correlation = pending.register(NodeId(1)).correlation;
        assert!(pending.calls.lock().is_empty());
        let reply = Reply {
            correlation,
            ..Reply::default()
        };
        pending.complete(reply.encode_to_vec().into()).unwrap();
    }

    #[tokio::test]
    async fn small_and_large_replies_reach_their_calls() {
        let pending = PendingCalls::default();
        for detail_bytes in [0, INLINE_DECODE_BYTES_MAX] {
            let mut call = pending.register(NodeId(1));
            let mut problem = Problem::new(Code::NotFound, "");
            problem.detail = "x".repeat(detail_bytes);
            let reply = Reply {
                correlation: call.correlation,
                problem: Some(problem),
                ..Reply::default()
            };
            pending.complete(reply.encode_to_vec().into()).unwrap();
            let message = (&mut call.reply).await.unwrap().unwrap();
            assert_eq!(decode_reply(message, true).await.unwrap(), reply);
        }
    }

    /// Without a runtime, there is no other thread.
    #[test]
    fn large_reply_without_a_catalog_needs_no_other_thread() {
        let mut problem = Problem::new(Code::NotFound, "");
        problem.detail = "x".repeat(INLINE_DECODE_BYTES_MAX);
        let reply = Reply {
            problem: Some(problem),
            ..Reply::default()
        };
        let decoded = decode_reply(reply.encode_to_vec().into(), false);
        assert_eq!(decoded.now_or_never().unwrap().unwrap(), reply);
    }

    #[tokio::test]
    async fn answer_is_decoded_by_its_call_and_not_on_receipt() {
        let pending = PendingCalls::default();
        let mut call = pending.register(NodeId(1));
        let correlation = call.correlation;
        let mut message = ReplyHeader { correlation }.encode_to_vec();
        message.extend([0x1a, 1, 0xff]); // field 3 with one malformed byte
        pending.complete(message.into()).unwrap();
        let message = (&mut call.reply).await.unwrap().unwrap();
        let problem = decode_reply(message, false).await.unwrap_err();
        assert_eq!(problem.execution(), Execution::Unknown);
    }
}
