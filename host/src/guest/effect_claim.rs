//! Lets only one run of a function have effects for one call of a client.
//!
//! A function has no journal, so a second run could make other calls than the first, or the same
//! calls again. Before its first effect, a run therefore stores a *claim* beside the outcome of the
//! call. A later run that finds the claim does not start.
//!
//! ```text
//! free -> claimed -> released (no effect has succeeded, so the next claim is free)
//! ```
//!
//! Claims and releases are stored outcomes without a result, under ids that no client can choose.

use std::sync::Arc;

use oprc_odgm::{CommitOutcome, Partition, StoredResult};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::Invoked;
use tokio::sync::OnceCell;

use super::nested_calls::nested_id;
use crate::invocations::InvocationKey;

const CLAIM: &[u8] = b"claim";
const RELEASE: &[u8] = b"release";

/// The right of one run to have effects.
pub(crate) struct EffectClaim {
    partition: Arc<Partition>,
    call: InvocationKey,
    /// How often an operator has retried the dead letter of the call, and so allowed new effects.
    revived: u32,
    /// The number of earlier claims. Each earlier claim was released.
    number: u32,
    retention_ms: u64,
    acquired: OnceCell<Result<(), Problem>>,
}

impl EffectClaim {
    /// Finds the free claim of a call. Returns `None` if an earlier run has claimed its effects.
    ///
    /// # Errors
    /// The database cannot be read.
    pub(crate) fn find_free(
        partition: Arc<Partition>,
        call: InvocationKey,
        revived: u32,
        retention_ms: u64,
    ) -> Result<Option<Arc<Self>>, Problem> {
        let mut claim = Self {
            partition,
            call,
            revived,
            number: 0,
            retention_ms,
            acquired: OnceCell::new(),
        };
        while claim.is_stored(RELEASE)? {
            claim.number += 1;
        }
        Ok((!claim.is_stored(CLAIM)?).then(|| Arc::new(claim)))
    }

    /// Stores the claim, once. No effect of the run may leave before this has succeeded.
    ///
    /// # Errors
    /// `conflict` if another run has the claim; why the claim could not be stored.
    pub(super) async fn acquire(&self) -> Result<(), Problem> {
        let store = || async {
            let is_first = self.store(CLAIM).await?;
            is_first
                .then_some(())
                .ok_or_else(|| claimed(Code::Conflict))
        };
        self.acquired.get_or_init(store).await.clone()
    }

    /// Whether the run may have had effects.
    pub(crate) fn is_acquired(&self) -> bool {
        matches!(self.acquired.get(), Some(Ok(())))
    }

    /// Why the run was not allowed to have effects.
    pub(crate) fn failure(&self) -> Option<Problem> {
        self.acquired.get()?.clone().err()
    }

    /// Lets another run have effects, because each effect of this run is known to have failed.
    pub(super) async fn release(&self) {
        if let Err(problem) = self.store(RELEASE).await {
            tracing::debug!(%problem, "the next run of a function will be refused");
        }
    }

    fn id(&self, kind: &[u8]) -> String {
        let parts = [
            kind,
            self.call.invocation.as_bytes(),
            &self.revived.to_le_bytes(),
            &self.number.to_le_bytes(),
        ];
        nested_id(&parts).to_string()
    }

    fn is_stored(&self, kind: &[u8]) -> Result<bool, Problem> {
        let stored = self
            .partition
            .stored_outcome(self.call.class, "", &self.id(kind));
        Ok(stored?.is_some())
    }

    async fn store(&self, kind: &[u8]) -> Result<bool, Problem> {
        let outcome = CommitOutcome {
            retention_ms: self.retention_ms,
            result: Some(StoredResult::Invoked(Invoked::default())),
            is_nested: true,
            ..CommitOutcome::default()
        };
        self.partition
            .store_function_outcome(self.call.class, &self.id(kind), outcome)
            .await
    }
}

/// The error of a run that does not start, because an earlier run has claimed the effects.
pub(crate) fn claimed(code: Code) -> Problem {
    let detail = "the function was not run again: an earlier run for this call has begun to make \
                  calls or requests, and has not finished";
    let hint = "check which of its calls took effect; a method, unlike a function, is always \
                finished after an interruption";
    Problem::new(code, detail)
        .with_execution(Execution::Unknown)
        .public()
        .hint(hint)
}
