//! Keeps the runs of a function or task from mixing their writing calls.
//!
//! A callee recognises a repeated call, but not a call that replaces an earlier call to another
//! object. So a run appends the digests of its calls to a log before the calls leave. A later run
//! may repeat the logged calls in any order. It may make a new call only after it has repeated all
//! logged calls.
//!
//! Each entry of the log is a stored outcome, and so is written at most once. A run reaches the
//! partition of an entry with an [`Invoke`] that [`serve`] answers. Logs need
//! [`Feature::FunctionOutcomes`].

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::{Partition, StoredResult};
use oprc_types::catalog::{CATALOG_PARTITION, ClassLimits, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::loose_names;
use oprc_types::version::Feature;
use oprc_types::wire::{Consistency, Invoke, Invoked, WaitingCaller};
use oprc_wasm::CallContext;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::nested_calls::{OutgoingCall, short_hash};
use crate::components::class_registry::find_class;
use crate::grid::object_client::{ObjectClient, receive_until};
use crate::turn::idempotency::{IdempotencyKey, TurnOutcome};

/// Begins the id of each entry. A client cannot choose it, because a client's key has no space.
const ENTRY_ID_PREFIX: &str = "call log ";
/// Concurrent calls share an entry, up to this number.
const CALLS_PER_ENTRY_MAX: usize = 256;

type Digest = [u8; 16];

/// The log of one invocation, as one run sees it.
pub(super) struct CallLog {
    client: Arc<ObjectClient>,
    class: ClassName,
    kind: MethodKind,
    id: u128,
    /// The part that all requests for entries have in common.
    request: Invoke,
    /// The calls of this run that are not known to be in the log yet.
    waiting: Mutex<Vec<Digest>>,
    cursor: tokio::sync::Mutex<Cursor>,
}

#[derive(Default)]
struct Cursor {
    /// The number of the first entry that this run has not seen.
    next: u64,
    /// The calls in the earlier entries that this run has not made.
    unrepeated: HashSet<Digest>,
}

impl CallLog {
    /// Opens the log that all runs of `call` with the same `generation` share. Returns `None` if
    /// the cluster stores no logs yet.
    pub(super) fn open(
        client: &Arc<ObjectClient>,
        call: &CallContext,
        generation: u64,
    ) -> Option<Arc<Self>> {
        let catalog = client.catalog();
        if !catalog.version().has(Feature::FunctionOutcomes) {
            return None;
        }
        let request = Invoke {
            class: call.class.shared(),
            method: call.method.shared(),
            revision: catalog.class(call.class.as_str())?.revision,
            class_id: call.class_id,
            // An entry is retained like the outcome of a nested call.
            keyed: call.has_lasting_key,
            chain: vec![WaitingCaller::default()],
            ..Invoke::default()
        };
        Some(Arc::new(Self {
            client: client.clone(),
            class: call.class.clone(),
            kind: call.kind,
            id: short_hash(&[
                &loose_names::identity(call.method.as_str()),
                call.effects_id().as_bytes(),
                &generation.to_le_bytes(),
            ]),
            request,
            waiting: Mutex::default(),
            cursor: tokio::sync::Mutex::default(),
        }))
    }

    /// Notes a call of the run. The call must not leave before [`Self::flush`] has succeeded.
    pub(super) fn add(&self, call: &OutgoingCall) {
        // The id depends on the object, and on the number of similar calls before this call.
        let digest = short_hash(&[call.invoke.invocation.as_bytes(), &call.callee.payload]);
        self.waiting.lock().push(digest.to_le_bytes());
    }

    /// Waits until the log has all calls that the run has added.
    ///
    /// # Errors
    /// `nondeterministic-replay` if a call replaces a call of an earlier run; `call-timeout`.
    pub(super) async fn flush(&self, until: Instant) -> Result<(), Problem> {
        let mut cursor = self.cursor.lock().await;
        loop {
            let mut new = self.unlogged(&mut cursor);
            if new.is_empty() {
                return Ok(());
            }
            if !cursor.unrepeated.is_empty() {
                new.clear(); // later entries may still have the calls, but this run must not append
            }
            if !self.advance(&mut cursor, new.concat(), until).await? {
                return Err(self.diverged());
            }
        }
    }

    /// Checks at the end of a run that it has made all calls of the earlier runs.
    ///
    /// # Errors
    /// `nondeterministic-replay` if the run has left out a call; `call-timeout`.
    pub(super) async fn check_complete(&self, until: Instant) -> Result<(), Problem> {
        let mut cursor = self.cursor.lock().await;
        while self.advance(&mut cursor, Vec::new(), until).await? {}
        self.unlogged(&mut cursor);
        if cursor.unrepeated.is_empty() {
            return Ok(());
        }
        Err(self.diverged())
    }

    /// Matches the waiting calls with the logged calls. Returns the first unmatched waiting calls.
    fn unlogged(&self, cursor: &mut Cursor) -> Vec<Digest> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|call| !cursor.unrepeated.remove(call));
        waiting.iter().take(CALLS_PER_ENTRY_MAX).copied().collect()
    }

    /// Reads the next entry. If it does not exist, `digests` become that entry, unless they are
    /// empty. Returns whether the entry exists now.
    async fn advance(
        &self,
        cursor: &mut Cursor,
        digests: Vec<u8>,
        until: Instant,
    ) -> Result<bool, Problem> {
        let id = format!("{ENTRY_ID_PREFIX}{:032x} {}", self.id, cursor.next);
        let partition = {
            let catalog = self.client.catalog();
            let class = find_class(&catalog, &self.class)?;
            let found = catalog.locate_call(class, &self.class, None, &id);
            found.map_or(CATALOG_PARTITION, |info| info.id)
        };
        let request = Invoke {
            invocation: id.into(),
            payload: digests.into(),
            ..self.request.clone()
        };
        let client = self.client.clone();
        let send = async move { client.send_to_partition(partition, request, until).await };
        let entry = Box::pin(receive_until(send, until))
            .await
            .map_err(|problem| {
                let detail = format!("the log of the function's calls gave no answer: {problem}");
                Problem::new(Code::CallTimeout, detail)
            })?;

        let entry = entry.payload.unwrap_or_default();
        let (calls, _) = entry.as_chunks::<16>();
        cursor.unrepeated.extend(calls);
        cursor.next += u64::from(!calls.is_empty());
        Ok(!calls.is_empty())
    }

    fn diverged(&self) -> Problem {
        let (detail, hint) = if self.kind == MethodKind::Task {
            (
                "the task made a call with a new random UUID, and an earlier attempt has made a \
                 call with another UUID, which may have taken effect",
                "check the earlier call; build ids from the id of the task, or pass them to the \
                 task as arguments",
            )
        } else {
            (
                "the function was run again, and did not repeat the calls of its earlier run, \
                 which may have taken effect",
                "check the earlier calls; pass the function its targets as arguments, or make it \
                 a method",
            )
        };
        Problem::new(Code::NondeterministicReplay, detail).hint(hint)
    }
}

/// Whether `invoke` asks for an entry of a log, instead of calling a function.
pub(crate) fn is_entry_request(invoke: &Invoke) -> bool {
    !invoke.chain.is_empty() && invoke.invocation.starts_with(ENTRY_ID_PREFIX)
}

/// Returns the entry that `request` asks for. If it does not exist, the payload of `request` is
/// stored as that entry, unless the payload is empty.
///
/// # Errors
/// `not-leader`, `no-quorum`; why the entry could not be stored.
pub(crate) async fn serve(
    partition: &Partition,
    request: &Invoke,
    limits: &ClassLimits,
    deadline: Instant,
) -> Result<Invoked, Problem> {
    let (class, id) = (request.class_id, &*request.invocation);
    let entry = |payload: Bytes| Invoked {
        payload: Some(payload),
        ..Invoked::default()
    };
    match IdempotencyKey::of_call(request, deadline).filter(|_| !request.payload.is_empty()) {
        Some(key) => {
            let result = StoredResult::Invoked(entry(request.payload.clone()));
            let outcome = key.outcome(result, limits);
            if partition.store_function_outcome(class, id, outcome).await? {
                return Ok(entry(request.payload.clone()));
            }
        }
        None => {
            partition
                .confirm_leadership(Consistency::Linearizable)
                .await?;
        }
    }
    match partition.stored_outcome(class, "", id)? {
        Some(stored) => TurnOutcome::replay(stored)?.into_invoked(),
        None => Ok(Invoked::default()),
    }
}
