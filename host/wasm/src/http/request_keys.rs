//! The `Idempotency-Key` that the host gives a request: a hash of the call, and of what identifies
//! the request within a run ([`crate::KeyBasis`]).
//!
//! A guest writes a body after it has handed over the headers. So a request whose key depends on
//! its body is buffered until the body is complete. If that is impossible, the run fails. No other
//! key would do: another attempt may get the whole body, and would then send it under a second key.

use std::collections::HashMap;
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, OptionFuture};
use futures::{FutureExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Request;
use hyper::body::Frame;
use hyper::header::{HeaderMap, HeaderValue};
use oprc_pool::{Pool, Reservation};
use oprc_types::error::{Code, Problem};
use oprc_types::limits::HTTP_BODY_BYTES_MAX;
use oprc_types::loose_names;
use sha2::{Digest as _, Sha256};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use wasmtime_wasi_http::{Error, WasiBody};

use super::body_digest::{body_digest, multipart_delimiter, without_readings};
use super::exchange::REQUEST_TOO_LARGE;
use crate::call::CallContext;
use crate::error::{busy, internal};
use crate::journal::GeneratedUuids;
use crate::journal::{ClockReadings, hash_parts};

/// A buffered body may pause for half the time of its run, within these bounds. After that, the
/// guest probably waits for the response before it writes more.
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The approximate memory that counting a request takes until the end of its run.
const COUNT_BYTES: usize = 384;

/// How many requests with one method and URL have had each digest of a body.
type Counts = HashMap<[u8; 32], u64>;

/// Makes the keys of one run.
pub(super) struct RequestKeys {
    /// The part that all keys have in common.
    call_hash: Sha256,
    uuids: GeneratedUuids,
    readings: Option<ClockReadings>,
    pause_max: Duration,
    /// The host's memory for buffered requests, in bytes.
    memory: Pool,
    /// By the hash of method and URL. Each request passes the counts on to the next one. So equal
    /// requests are numbered in the order of their beginning, which a replay repeats.
    counts: HashMap<[u8; 32], oneshot::Receiver<Counts>>,
    counts_memory: Reservation,
    /// Read the bodies. A request is counted even if the guest cancels it meanwhile.
    readers: JoinSet<()>,
}

/// A request after the end of its body.
pub(super) struct BufferedRequest {
    /// What the guest has written.
    pub(super) body: WasiBody,
    /// The error if the body is too large or has broken off.
    pub(super) key: Result<HeaderValue, Error>,
}

impl RequestKeys {
    /// `object` is empty for a function. Callers of a function may use one invocation id for
    /// different calls, so the keys also depend on the caller and the payload.
    pub(super) fn new(
        call: &CallContext,
        object: &str,
        salt: &[u8],
        uuids: GeneratedUuids,
        memory: Pool,
    ) -> Self {
        Self {
            call_hash: hash_parts(&[
                call.class.as_str().as_bytes(),
                object.as_bytes(),
                &loose_names::identity(call.method.as_str()),
                call.effects_id().as_bytes(),
                call.caller.as_bytes(),
                call.identifying_payload(),
                salt,
            ]),
            uuids,
            readings: None,
            pause_max: Duration::from_millis(call.limits.wall_ms / 2).clamp(PAUSE_MIN, PAUSE_MAX),
            counts: HashMap::new(),
            counts_memory: memory.reservation(&call.class),
            memory,
            readers: JoinSet::new(),
        }
    }

    /// Leaves these readings of the clock out of the content of requests.
    pub(super) fn without(self, readings: Option<ClockReadings>) -> Self {
        Self { readings, ..self }
    }

    /// Returns the key of the run's request `number`.
    pub(super) fn by_position(&self, number: u64) -> HeaderValue {
        numbered_key(self.call_hash.clone(), number)
    }

    /// Takes the body out of a request to `url`, and returns it with the key once it is complete.
    ///
    /// # Errors
    /// What ends the run: `invalid` if the body pauses for too long, `overloaded` without memory.
    pub(super) fn by_content(
        &mut self,
        url: &str,
        request: &mut Request<WasiBody>,
    ) -> BoxFuture<'static, Result<BufferedRequest, Problem>> {
        if self.counts_memory.grow(COUNT_BYTES).is_err() {
            return std::future::ready(Err(no_memory())).boxed();
        }
        let url = without_readings(url.as_bytes(), self.readings.as_ref());
        let target = hash_parts(&[request.method().as_str().as_bytes(), &url]);
        let target: [u8; 32] = target.finalize().into();
        let hash = self.call_hash.clone().chain_update(target);
        let (pass_on, next) = oneshot::channel();
        let earlier = OptionFuture::from(self.counts.insert(target, next));

        let delimiter = multipart_delimiter(request.headers());
        let (uuids, readings) = (self.uuids.clone(), self.readings.clone());
        let memory = self.memory.reservation(self.counts_memory.holder().clone());
        let read = Buffer::read(mem::take(request.body_mut()), memory, self.pause_max);
        let (finish, finished) = oneshot::channel();

        while self.readers.try_join_next().is_some() {}
        self.readers.spawn(async move {
            let read = read.await;
            let mut counts = earlier.await.and_then(Result::ok).unwrap_or_default();
            let buffered = read.map(|(buffer, end)| BufferedRequest {
                key: end.map(|()| {
                    let digest = body_digest(
                        &buffer.data,
                        delimiter.as_deref(),
                        &uuids,
                        readings.as_ref(),
                    );
                    let count = counts.entry(digest).or_default();
                    *count += 1;
                    numbered_key(hash.chain_update(digest), *count)
                }),
                body: buffer.into_body(),
            });
            // The run may have ended, or have cancelled the request.
            drop(pass_on.send(counts));
            drop(finish.send(buffered));
        });
        async move { finished.await.map_err(|_| internal("the run has ended"))? }.boxed()
    }
}

/// A body in the memory of the host.
struct Buffer {
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
    memory: Reservation,
}

impl Buffer {
    /// Reads a body up to its end or its error, and returns which of them it was.
    async fn read(
        mut body: WasiBody,
        memory: Reservation,
        pause_max: Duration,
    ) -> Result<(Self, Result<(), Error>), Problem> {
        let mut buffer = Self {
            data: Vec::new(),
            trailers: None,
            memory,
        };
        while buffer.data.len() as u64 <= HTTP_BODY_BYTES_MAX {
            let frame = timeout(pause_max, body.frame()).await;
            let frame = match frame.map_err(|_| stalled(pause_max))? {
                Some(Ok(frame)) => frame,
                Some(Err(_)) => return Ok((buffer, Err(Error::HttpProtocolError))),
                None => return Ok((buffer, Ok(()))),
            };
            match frame.into_data() {
                Ok(data) => {
                    buffer.memory.grow(data.len()).map_err(|_| no_memory())?;
                    buffer.data.extend_from_slice(&data);
                }
                Err(frame) => buffer.trailers = frame.into_trailers().ok(),
            }
        }
        Ok((buffer, Err(REQUEST_TOO_LARGE)))
    }

    /// The memory stays reserved until the connection has written the data.
    fn into_body(mut self) -> WasiBody {
        let trailers = self.trailers.take().map(Frame::trailers);
        let frames = std::iter::once(Frame::data(Bytes::from_owner(self))).chain(trailers);
        WasiBody::new(StreamBody::new(stream::iter(frames.map(Ok))))
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

fn numbered_key(hash: Sha256, number: u64) -> HeaderValue {
    let hash = hash.chain_update(number.to_le_bytes()).finalize();
    let prefix = hash.first_chunk::<16>().copied().unwrap_or_default(); // a SHA-256 has 32 bytes
    let text = format!("oprc-{:032x}", u128::from_be_bytes(prefix));
    // the default is never used: letters and digits are a valid header value
    HeaderValue::try_from(text).unwrap_or(HeaderValue::from_static("oprc"))
}

fn no_memory() -> Problem {
    busy("the class uses its quota of the memory for requests that wait for their Idempotency-Key")
}

fn stalled(pause: Duration) -> Problem {
    let detail = format!(
        "an HTTP request was not sent: its Idempotency-Key depends on its whole body, which has \
         paused for {pause:?}"
    );
    Problem::new(Code::Invalid, detail).hint(
        "finish the body before you wait for the response, or set the header Idempotency-Key \
         yourself: then the body is streamed",
    )
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::{Stream, StreamExt as _};
    use oprc_types::limits::MIB;

    use super::*;
    use crate::tests::call;

    fn run(memory: &Pool) -> RequestKeys {
        let call = call("C", "m").unwrap();
        RequestKeys::new(&call, "", &[], GeneratedUuids::default(), memory.clone())
    }

    fn body(pieces: impl Stream<Item = &'static str> + Send + 'static) -> Request<WasiBody> {
        let frames = pieces.map(|piece| Ok(Frame::data(Bytes::from(piece))));
        Request::new(WasiBody::new(StreamBody::new(frames)))
    }

    /// The keys of one attempt. A request is a URL and a body, whose pieces `|` separates.
    async fn keys(requests: &[(&str, &'static str)]) -> Vec<HeaderValue> {
        let mut run = run(&Pool::new(MIB));
        let mut keys = Vec::new();
        for &(url, text) in requests {
            let buffered = run.by_content(url, &mut body(stream::iter(text.split('|'))));
            let buffered = buffered.await.unwrap();
            let sent = buffered.body.collect().await.unwrap().to_bytes();
            assert_eq!(sent, text.replace('|', ""));
            keys.push(buffered.key.unwrap());
        }
        keys
    }

    #[tokio::test]
    async fn key_belongs_to_url_body_and_count_in_any_order() {
        let first = keys(&[("/", "ann"), ("/", "bob"), ("/?a", "ann"), ("/", "ann")]).await;
        let second = keys(&[("/?a", "ann"), ("/", "b|ob"), ("/", "an|n"), ("/", "ann")]).await;
        assert_eq!(second, [2, 1, 0, 3].map(|n| first[n].clone()));
        assert!((1..4).all(|n| !first[..n].contains(&first[n])));
    }

    #[tokio::test(start_paused = true)]
    async fn equal_request_is_counted_even_if_it_is_slower_and_cancelled() {
        let mut run = run(&Pool::new(MIB));
        let slow = tokio::time::sleep(PAUSE_MIN / 2).map(|()| "ann");
        drop(run.by_content("/", &mut body(stream::once(slow))));
        let second = run.by_content("/", &mut body(stream::iter(["ann"])));
        let key = second.await.unwrap().key.unwrap();
        assert_eq!(key, keys(&[("/", "ann"); 2]).await[1]);
    }

    #[tokio::test(start_paused = true)]
    async fn body_that_waits_for_the_response_ends_the_run() {
        let mut run = run(&Pool::new(MIB));
        let buffered = run.by_content("/", &mut body(stream::pending()));
        assert_eq!(buffered.await.err().unwrap().kind(), Code::Invalid);
    }

    #[tokio::test]
    async fn body_beyond_the_quota_ends_the_run_and_frees_its_memory() {
        let mut run = run(&Pool::new(16 * COUNT_BYTES));
        let endless = run.by_content("/", &mut body(stream::repeat("more")));
        assert_eq!(endless.await.err().unwrap().kind(), Code::Overloaded);
        let small = run.by_content("/", &mut body(stream::iter(["ann"])));
        assert!(small.await.is_ok());
    }

    #[test]
    fn key_stays_if_the_method_is_spelled_anew() {
        let [before, after, other] = ["payOut", "pay_out", "pay"].map(|name| {
            let call = call("C", name).unwrap();
            let uuids = GeneratedUuids::default();
            RequestKeys::new(&call, "", &[], uuids, Pool::new(MIB)).by_position(0)
        });
        assert_eq!(before, after);
        assert_ne!(before, other);
    }

    #[tokio::test]
    async fn keys_never_change() {
        let call = CallContext {
            caller: "key:ci".into(),
            payload: "[5]".into(),
            ..call("C", "m").unwrap()
        };
        let uuids = GeneratedUuids::default();
        let run = RequestKeys::new(&call, "a", b"salt", uuids, Pool::new(MIB));
        assert_eq!(run.by_position(2), "oprc-4c4fb5adc2f3c7aa871b5562be55baa7");

        let by_content = keys(&[("/", "ann")]).await;
        assert_eq!(by_content, ["oprc-70f3cd82ae2bc9257750c46fe1cd1c0f"]);
    }
}
