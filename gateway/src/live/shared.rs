//! The runs that all subscribers of one method with the same arguments have in common.
//!
//! Such a run has no caller, and no `authorize` has run in its instance. So its outcome cannot
//! depend on any user. If the method asks for its caller, the run fails with `needs-caller`.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};

use oprc_types::error::Code;
use oprc_types::id::ClassId;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::run::Run;
use super::runs::{LiveCall, Payers, Runs};
use crate::auth::Caller;

type Key = (ClassId, Arc<LiveCall>);

/// All shared runs of a gateway.
#[derive(Default)]
pub(crate) struct SharedRuns(Mutex<HashMap<Key, Weak<SharedRun>>>);

/// Repeats one call until its last subscriber drops this.
struct SharedRun {
    /// `None` before the first run has ended.
    newest: watch::Receiver<Option<Arc<Run>>>,
    payers: Payers,
    key: Key,
    registry: Arc<SharedRuns>,
    _task: AbortOnDropHandle<()>,
}

/// One subscriber of a [`SharedRun`].
pub(super) struct Membership {
    shared: Arc<SharedRun>,
    payer: String,
}

impl SharedRuns {
    /// Returns the shared runs of the call of `own`, and starts them if there are none.
    pub(super) fn join(self: &Arc<Self>, own: &Runs) -> Membership {
        let key = (own.class_id, own.call.clone());
        let caller = &own.context().caller;
        let mut all = self.0.lock();
        if let Some(shared) = all.get(&key).and_then(Weak::upgrade) {
            let payer = add_payer(&shared.payers, caller);
            return Membership { shared, payer };
        }

        let runs = own.to_shared();
        let payer = add_payer(&runs.payers, caller);
        let (sender, newest) = watch::channel(None);
        let shared = Arc::new(SharedRun {
            newest,
            payers: runs.payers.clone(),
            key: key.clone(),
            registry: self.clone(),
            _task: AbortOnDropHandle::new(tokio::spawn(repeat(runs, sender))),
        });
        all.insert(key, Arc::downgrade(&shared));
        Membership { shared, payer }
    }
}

fn add_payer(payers: &Payers, caller: &Caller) -> String {
    let name = caller.consumer().map_or("", |it| it.name).to_owned();
    let mut payers = payers.lock();
    payers
        .entry(name.clone())
        .or_insert_with(|| (caller.clone(), 0))
        .1 += 1;
    name
}

impl Membership {
    /// Follows the newest run.
    pub(super) fn follow(&self) -> watch::Receiver<Option<Arc<Run>>> {
        self.shared.newest.clone()
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        let name = std::mem::take(&mut self.payer);
        if let Entry::Occupied(mut entry) = self.shared.payers.lock().entry(name) {
            entry.get_mut().1 -= 1;
            if entry.get().1 == 0 {
                entry.remove();
            }
        }
    }
}

impl Drop for SharedRun {
    fn drop(&mut self) {
        let mut all = self.registry.0.lock();
        // A new subscriber can have replaced the entry already.
        if all.get(&self.key).is_some_and(|it| it.strong_count() == 0) {
            all.remove(&self.key);
        }
    }
}

/// Whether each subscriber needs runs of its own.
pub(super) fn needs_caller(run: &Run) -> bool {
    let error = run.result.as_ref().err();
    error.is_some_and(|error| error.problem().kind() == Code::NeedsCaller)
}

async fn repeat(mut runs: Runs, newest: watch::Sender<Option<Arc<Run>>>) {
    loop {
        runs.due_after_pause().await;
        let mut run = runs.run().await;
        if let (Ok(result), Some(last)) = (&mut run.result, &*newest.borrow())
            && let Ok(last) = &last.result
            && last.is_same(result)
        {
            // Subscribers that lag then still share their base.
            result.clone_from(last);
        }
        newest.send_replace(Some(Arc::new(run)));
    }
}
