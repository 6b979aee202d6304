//! The commits of one object that are in flight. The next turn starts from the state that they will
//! make.
//!
//! Turns of an object run one at a time, and each proposes its commit before the next begins. So
//! the log has the commits in the order of the turns. A turn may build on commits that change an
//! existing object, because only then the object's next version is known before they are applied.
//! Each commit is fenced by that version. If one fails, those after it fail too: the pipeline is
//! aborted, and their turns run again from the committed state. A reply leaves only after its own
//! commit, or, if its turn wrote nothing, after the last commit that the turn built on.
//!
//! The fence is a version, and two different commits may lead to the same one. Therefore *every*
//! commit of the object stays in the pipeline until it is decided. This includes commits that no
//! turn may build on, commits whose caller disconnected, and commits whose caller was told that the
//! result is unknown. Until then no turn begins, and no turn that began before proposes a commit
//! that builds on them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use oprc_odgm::Head;
use oprc_types::id::FieldKey;
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::wait_die::CallingTurn;
use crate::changes::buffered_changes::ITEM_MEMORY_BYTES;
use crate::changes::write_buffer::{Lookup, WriteBuffer};

/// Commits of one object that may be in flight. At this number the next turn waits.
pub(super) const COMMITS_IN_FLIGHT_MAX: usize = 256;
/// The memory for the keys and values in them. At this number the next turn waits. A single commit
/// may be larger.
pub(super) const BYTES_IN_FLIGHT_MAX: usize = 4 * 1024 * 1024;

/// From this number of writes on, building a map costs less than inserting each write.
const BUILT_WRITES_MIN: usize = 16;

/// The commits of one object that are in flight.
#[derive(Default)]
pub(crate) struct CommitPipeline {
    inner: Mutex<Inner>,
    /// Notified when a commit is decided.
    decided: Notify,
    /// The turn that runs, if it calls others.
    pub(crate) calling_turn: CallingTurn,
}

#[derive(Default)]
struct Inner {
    commits: VecDeque<Arc<InFlightCommit>>,
    /// The last write in flight of each field, with the number of its commit.
    fields: BTreeMap<FieldKey, (Option<Bytes>, u64)>,
    bytes: usize,
    /// No turn may build on these commits.
    aborted: bool,
    next_number: u64,
    /// The term of the last commit.
    term: u64,
    /// The object after the last commit.
    head: Head,
}

/// A commit that is proposed and not decided yet.
pub(crate) struct InFlightCommit {
    number: u64,
    invocation: Arc<str>,
    keys: Vec<FieldKey>,
    bytes: usize,
    /// Set once the commit is decided: whether it had the foreseen effect.
    result: SetOnce<bool>,
}

impl InFlightCommit {
    /// Waits until the commit is decided. Returns whether it had the foreseen effect.
    pub(crate) async fn succeeded(&self) -> bool {
        *self.result.wait().await
    }
}

/// What a turn starts from while commits are in flight.
#[derive(Clone)]
pub(crate) struct SpeculativeState {
    pub(crate) pipeline: Arc<CommitPipeline>,
    /// The object after all commits in flight.
    pub(crate) head: Head,
    /// The term in which the last of them was proposed.
    pub(crate) term: u64,
    /// The last of them.
    pub(crate) last: Arc<InFlightCommit>,
}

impl SpeculativeState {
    /// Whether no commit has given the object another version since this state was taken.
    pub(crate) fn is_newest(&self) -> bool {
        self.pipeline.inner.lock().head.tag == self.head.tag
    }

    /// Whether a commit that this state builds on is known to have failed.
    pub(crate) fn is_aborted(&self) -> bool {
        self.last.result.get() == Some(&false) || self.pipeline.inner.lock().aborted
    }
}

impl CommitPipeline {
    /// Waits until the next turn may begin. Returns what it starts from, or `None` if that is the
    /// committed state. Only the holder of the object's turn may call this.
    pub(crate) async fn ready(self: &Arc<Self>) -> Option<SpeculativeState> {
        loop {
            // first, so that no notification after the look is lost
            let decided = self.decided.notified();
            {
                let inner = self.inner.lock();
                let last = inner.commits.back()?;
                let is_full = inner.commits.len() >= COMMITS_IN_FLIGHT_MAX
                    || inner.bytes >= BYTES_IN_FLIGHT_MAX;
                if !is_full && !inner.aborted {
                    return Some(SpeculativeState {
                        pipeline: self.clone(),
                        head: inner.head,
                        term: inner.term,
                        last: last.clone(),
                    });
                }
            }
            decided.await;
        }
    }

    /// The commit in flight of the call with this invocation id.
    pub(crate) fn find_call(&self, invocation: &str) -> Option<Arc<InFlightCommit>> {
        let inner = self.inner.lock();
        let mut calls = inner.commits.iter().filter(|_| !invocation.is_empty());
        calls.rfind(|call| *call.invocation == *invocation).cloned()
    }

    /// Adds a commit that was proposed in `term`. `head` is the object after it, or `None` if no
    /// turn may build on it.
    pub(crate) fn push(
        &self,
        term: u64,
        head: Option<Head>,
        writes: Vec<(FieldKey, Option<Bytes>)>,
        invocation: &str,
    ) -> Arc<InFlightCommit> {
        let mut inner = self.inner.lock();
        let number = inner.next_number;
        inner.next_number += 1;
        match head {
            Some(head) => {
                inner.term = term;
                inner.head = head;
            }
            None => inner.aborted = true,
        }

        let size = |(key, value): &(FieldKey, Option<Bytes>)| {
            key.as_str().len() + value.as_ref().map_or(0, Bytes::len) + ITEM_MEMORY_BYTES
        };
        let bytes = writes.iter().map(size).sum();
        inner.bytes += bytes;
        let keys = writes.iter().map(|(key, _)| key.clone()).collect();
        let is_long = writes.len() >= BUILT_WRITES_MIN;
        let writes = writes
            .into_iter()
            .map(|(key, value)| (key, (value, number)));
        if is_long && inner.fields.is_empty() {
            inner.fields = writes.collect();
        } else {
            inner.fields.extend(writes);
        }

        let commit = Arc::new(InFlightCommit {
            number,
            invocation: invocation.into(),
            keys,
            bytes,
            result: SetOnce::new(),
        });
        inner.commits.push_back(commit.clone());
        commit
    }

    /// Removes a commit that is decided. `succeeded` says whether it had the foreseen effect.
    pub(crate) fn complete(&self, commit: &InFlightCommit, succeeded: bool) {
        let mut inner = self.inner.lock();
        inner.commits.retain(|other| other.number != commit.number);
        inner.bytes -= commit.bytes;
        inner.aborted |= !succeeded;
        if inner.commits.is_empty() {
            inner.aborted = false;
            inner.fields.clear();
        }
        for key in &commit.keys {
            if matches!(inner.fields.get(key), Some((_, number)) if *number == commit.number) {
                inner.fields.remove(key);
            }
        }

        drop(inner);
        let is_first = commit.result.set(succeeded).is_ok();
        debug_assert!(is_first, "a commit was decided twice");
        self.decided.notify_one();
    }

    /// Lets no further turn build on the commits in flight.
    pub(crate) fn abort(&self) {
        let mut inner = self.inner.lock();
        inner.aborted = !inner.commits.is_empty();
    }

    /// A field as the commits in flight leave it. To be read before the committed state: then a
    /// commit that is applied in between is seen in one of the two.
    pub(crate) fn field(&self, key: &FieldKey) -> Lookup {
        let inner = self.inner.lock();
        inner
            .fields
            .get(key)
            .map_or(Lookup::NotBuffered, |(value, _)| {
                Lookup::Buffered(value.clone())
            })
    }

    /// All writes in flight. To be read before the committed state, like [`Self::field`].
    pub(crate) fn writes(&self) -> WriteBuffer {
        let inner = self.inner.lock();
        let writes = inner
            .fields
            .iter()
            .map(|(key, (value, _))| (key.clone(), value.clone()));
        WriteBuffer::of(writes.collect())
    }
}

#[cfg(test)]
#[path = "commit_pipeline_tests.rs"]
mod tests;
