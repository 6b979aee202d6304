//! Counts an answer for the memory of a run from its arrival until the run takes it.
//!
//! A run can wait long for its next step: behind the other steps of its team, or as a paused HTTP handler. So a task receives the
//! answer, and counts or drops it at once. The run counts it again in the step that takes it.

use oprc_telemetry::trace::in_current_span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::DECODED_ITEM_BYTES;
use oprc_types::wire::{Answer, QueryMatch, TransactionResult, TransactionStepResult};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::fairness::Shareholder;
use crate::wasm::{BufferMemory, CallContext};

/// The share of the run that waits for an answer.
#[derive(Debug, Clone)]
pub(crate) struct AnswerShare {
    pub(crate) holder: Shareholder,
    /// The number of callers that wait for the run.
    pub(crate) depth: usize,
}

impl AnswerShare {
    pub(super) fn of(call: &CallContext) -> Self {
        Self {
            holder: call.shareholder(),
            depth: call.chain.len(),
        }
    }
}

/// Why a run gets no answer.
#[derive(Debug)]
pub(super) enum RequestError {
    /// The operation has failed, or has not answered in time.
    Failed(Problem),
    /// The answer was dropped. This `overloaded` must end the run: the operation may have taken effect, so the guest must not see it.
    NoMemory(Problem),
}

/// Like [`receive`], until a deadline.
///
/// # Errors
/// Those of [`receive`]; `deadline`.
pub(super) async fn receive_until(
    request: impl Future<Output = Result<Answer, Problem>> + Send + 'static,
    memory: BufferMemory,
    until: Instant,
) -> Result<Answer, RequestError> {
    let answer = timeout_at(until, receive(request, memory)).await;
    answer.unwrap_or_else(|_| {
        let late = Problem::new(Code::Deadline, "no answer in time");
        Err(RequestError::Failed(
            late.with_execution(Execution::Unknown),
        ))
    })
}

/// Starts `request` in a task, and returns its answer. Until then, the answer or error counts in `memory`.
///
/// A callee on this host so uses neither the stack nor the processor time of the run, but has the priority of a rerun.
/// Dropping the future cancels the task, and the callee's turn too unless its commit is proposed.
///
/// # Errors
/// Those of `request`; [`RequestError::NoMemory`].
pub(super) fn receive(
    request: impl Future<Output = Result<Answer, Problem>> + Send + 'static,
    mut memory: BufferMemory,
) -> impl Future<Output = Result<Answer, RequestError>> {
    // boxed, so that the task has only one copy of it
    let request = Box::pin(request);
    let answer = async move {
        let answer = counted(request.await, &mut memory);
        (answer, memory)
    };
    let task = AbortOnDropHandle::new(tokio::spawn(in_current_span(answer)));
    async move {
        match task.await {
            Ok((answer, _memory)) => answer,
            Err(error) => {
                let detail = format!("the call broke off: {error}");
                Err(RequestError::Failed(Problem::new(Code::Internal, detail)))
            }
        }
    }
}

/// The number of fields and objects in the answer to a read.
fn item_count(answer: &Answer) -> usize {
    let of_match = |found: &QueryMatch| 1 + found.fields.len() + found.omitted.len();
    match answer {
        Answer::Object(object) => object.fields.len(),
        Answer::Fields(page) => page.items.len(),
        Answer::Objects(page) => page.items.len(),
        Answer::Matches(page) => page.items.iter().map(of_match).sum(),
        _ => 0,
    }
}

/// Counts an answer in `memory`, or drops it.
fn counted(
    mut answer: Result<Answer, Problem>,
    memory: &mut BufferMemory,
) -> Result<Answer, RequestError> {
    let bytes = match &answer {
        Ok(answer) => answer.encoded_len() + item_count(answer) * DECODED_ITEM_BYTES,
        Err(problem) => problem.encoded_len(),
    };
    if let Err(overloaded) = memory.reserve_answer(bytes) {
        let Ok(Answer::Transaction(TransactionResult {
            result: Some(TransactionStepResult::Called(called)),
        })) = &mut answer
        else {
            return Err(RequestError::NoMemory(overloaded));
        };
        // The caller still needs the branches, to unlock their objects.
        called.invoked = None;
        called.problem = Some(overloaded);
        called.must_roll_back = true;
    }
    answer.map_err(RequestError::Failed)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::future::ready;

    use oprc_types::limits::{KIB, MIB};
    use oprc_types::wire::{Branch, CalledInTransaction, Field, FieldPage, Invoked};

    use super::*;
    use crate::fairness::FairPool;

    fn memory(pool: &FairPool) -> BufferMemory {
        BufferMemory::new(pool.share(Shareholder::class("A"), 0))
    }

    /// An error that is encoded in `bytes`, if that is about 16 KiB.
    fn error(bytes: usize) -> Problem {
        let problem = Problem {
            error: "x".repeat(bytes - 3),
            ..Problem::default()
        };
        assert_eq!(problem.encoded_len(), bytes);
        problem
    }

    #[tokio::test]
    async fn only_a_small_answer_needs_no_memory() {
        let full = FairPool::new(1);
        let small = receive(ready(Err(error(16 * KIB))), memory(&full)).await;
        assert!(matches!(small, Err(RequestError::Failed(_))));
        let large = receive(ready(Err(error(16 * KIB + 1))), memory(&full)).await;
        assert!(matches!(large, Err(RequestError::NoMemory(_))));
    }

    #[test]
    fn tiny_fields_count_with_their_decoded_size() {
        let page = Answer::Fields(FieldPage {
            items: vec![Field::default(); 1_000],
            ..FieldPage::default()
        });
        assert!(page.encoded_len() < 16 * KIB);
        let answer = counted(Ok(page), &mut memory(&FairPool::new(1)));
        assert!(matches!(answer, Err(RequestError::NoMemory(_))));
    }

    #[test]
    fn call_in_a_transaction_without_memory_rolls_back_its_branches() {
        let answer = |called| {
            Answer::Transaction(TransactionResult {
                result: Some(TransactionStepResult::Called(called)),
            })
        };
        let called = answer(CalledInTransaction {
            invoked: Some(Invoked {
                payload: Some(vec![0; MIB].into()),
                ..Invoked::default()
            }),
            branches: vec![Branch::default()],
            ..CalledInTransaction::default()
        });
        let mut full = memory(&FairPool::new(1));
        let expected = answer(CalledInTransaction {
            problem: full.reserve_answer(MIB).err(),
            branches: vec![Branch::default()],
            must_roll_back: true,
            ..CalledInTransaction::default()
        });
        assert_eq!(counted(Ok(called), &mut full).unwrap(), expected);
    }
}
