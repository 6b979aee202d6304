//! One run on a worker. The host does for the worker what the imports do for a guest.

use std::time::Duration;

use bytes::Bytes;
use oprc_telemetry::trace::KeyValue;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::LogStream;
use oprc_wasm::{
    CallContext, CallOutput, GuestOutput, ObjectAccess, call_deadline, log_failure, output_piece,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::dispatcher::{Dispatcher, Request, RequestBody};
use super::protocol::{self, EMPTY, End, Line, Piece, Report, Stream};

/// Runs an external function, or an attempt of an external task. Dropping the future cancels it.
///
/// # Errors
/// `no-worker` or `overloaded` if it has not begun; `worker-lost`, `wall-limit`, `deadline`; and
/// what the function fails with.
pub(crate) async fn run_on_worker(
    dispatcher: &Dispatcher,
    call: &CallContext,
    access: &mut dyn ObjectAccess,
) -> Result<CallOutput, Problem> {
    let mut lease = dispatcher.lease(call).await?;
    let attributes = || [KeyValue::new("oprc.worker", lease.key.worker.clone())];
    call.log.span.set(attributes);

    let wall_deadline = Instant::now() + Duration::from_millis(call.limits.wall_ms);
    let run = Run {
        call,
        stdout: GuestOutput::of_run(call, access, LogStream::Stdout),
        stderr: GuestOutput::of_run(call, access, LogStream::Stderr),
        access: &mut *access,
        wall_deadline,
        last_seq: 0,
        last_reply: Bytes::new(),
    };
    let result = tokio::select! {
        biased;
        () = sleep_until(wall_deadline.min(call.deadline)) => {
            Err(late(call, &lease.key.worker, wall_deadline))
        }
        result = run.serve(&mut lease.requests) => result,
        lost = dispatcher.until_lost(&lease.key) => Err(lost),
    };
    result.inspect_err(|problem| log_failure(problem, call, access))
}

struct Run<'a> {
    call: &'a CallContext,
    access: &'a mut dyn ObjectAccess,
    stdout: GuestOutput,
    stderr: GuestOutput,
    wall_deadline: Instant,
    /// The number of the last report. Its repetitions get `last_reply`.
    last_seq: u64,
    last_reply: Bytes,
}

/// What follows a request.
enum Next {
    Reply(Bytes),
    End(End),
}

impl Run<'_> {
    /// Answers the requests of the worker one after another, until one ends the run.
    async fn serve(
        mut self,
        requests: &mut mpsc::Receiver<Request>,
    ) -> Result<CallOutput, Problem> {
        while let Some(Request { body, reply }) = requests.recv().await {
            let next = match body {
                RequestBody::Take { more } => Ok(Next::Reply(self.describe(more))),
                RequestBody::Report(payload) => self.apply(&payload).await,
                RequestBody::Refused(problem) => Err(Problem::new(problem.kind(), problem.detail)),
            };

            // A worker that gets no reply repeats its request.
            match next {
                Ok(Next::Reply(payload)) => drop(reply.send(Ok(payload))),
                Ok(Next::End(end)) => {
                    drop(reply.send(Ok(EMPTY.into())));
                    return end.into_result(self.call);
                }
                Err(problem) => {
                    drop(reply.send(Err(problem.clone())));
                    return Err(problem);
                }
            }
        }
        Err(stopped())
    }

    fn describe(&self, more: bool) -> Bytes {
        let deadline = self.wall_deadline.min(self.call.deadline);
        let time_left = deadline.saturating_duration_since(Instant::now());
        protocol::taken(self.call, self.access.task(), time_left, more)
    }

    /// Lets a report take effect, unless it has already.
    ///
    /// # Errors
    /// What ends the run: a report that breaks the protocol or a limit, or a call whose outcome is
    /// unknown.
    async fn apply(&mut self, payload: &[u8]) -> Result<Next, Problem> {
        let report: Report = serde_json::from_slice(payload).map_err(malformed)?;
        // The worker waits only for the reply to its last report.
        if (1..=self.last_seq).contains(&report.seq) {
            return Ok(Next::Reply(self.last_reply.clone()));
        }
        self.last_seq += 1;
        if report.seq != self.last_seq {
            return Err(malformed(format!("`seq` must be {}", self.last_seq)));
        }

        for Line { stream, text } in report.logs {
            match stream {
                Stream::Stdout => self.stdout.write_line(&text),
                Stream::Stderr => self.stderr.write_line(&text),
            }
        }

        for Piece { topic, payload } in report.output {
            let output = self.access.task().map(|task| task.output.clone());
            let output = output.ok_or_else(|| malformed("only a task has output"))?;
            let piece = output_piece(topic, protocol::into_text(payload).into_bytes())?;
            output.send(piece).await.map_err(|_| stopped())?;
        }

        self.last_reply = match (report.call, report.end) {
            (None, None) => EMPTY.into(),
            (None, Some(end)) => return Ok(Next::End(end)),
            (Some(call), None) => {
                let until = call_deadline(self.wall_deadline);
                let outcome = self.access.call(self.call, call.into_callee()?, until);
                protocol::called(&outcome.await?)
            }
            (Some(_), Some(_)) => return Err(malformed("it has both `call` and `end`")),
        };
        Ok(Next::Reply(self.last_reply.clone()))
    }
}

fn malformed(reason: impl std::fmt::Display) -> Problem {
    let detail = format!("a report of the worker is not valid: {reason}");
    Problem::new(Code::Invalid, detail).hint("correct the worker")
}

fn stopped() -> Problem {
    Problem::new(Code::Internal, "the run is being stopped")
}

/// The problem of a run that has reached its deadline. Unlike a guest, the worker may go on.
fn late(call: &CallContext, worker: &str, wall_deadline: Instant) -> Problem {
    let problem = if call.deadline < wall_deadline {
        let detail = format!("the caller's deadline passed while the worker {worker} ran the call");
        Problem::new(Code::Deadline, detail)
    } else {
        let limit = format!("{}wall_ms", call.limit_prefix());
        let wall_ms = call.limits.wall_ms;
        let detail = format!("the worker {worker} took longer than {limit} = {wall_ms}");
        let hint = format!("raise {limit} in the manifest, or do less in one call");
        Problem::new(Code::WallLimit, detail).hint(hint)
    };
    problem.with_execution(Execution::Unknown)
}
