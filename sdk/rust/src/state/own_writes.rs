//! Lets a query see the changes that the running method has made to its struct.
//!
//! The SDK stores the struct when the method returns. Until then the method holds `&mut self`, so
//! only the method can grant access to the struct. A writing method is in one of two states:
//!
//! - **Lent.** `#[oprc::methods]` wraps each expression that can query the class in [`lend`]. The
//!   [`Loan`] borrows the struct, so the changes that `lend` collects stay current. The SDK writes
//!   these changes before each query or call, and takes them back afterwards. Maps, lazy fields and
//!   the final save therefore find the store as they have left it.
//! - **Not lent.** The macro has not recognized the query, which thus runs on the stored fields.
//!   [`Tracker::check`] fails the method if the method has changed a field that the query has used.

use std::any::TypeId;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::{mem, ptr};

use super::changes::{Changes, name_of};
use super::class_struct::State;
use super::storage::Baseline;
use crate::failure::abort;
use crate::host::fields;
use crate::turn;

thread_local! {
    /// None unless the code of a writing method or of a workflow's step is running.
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

struct Run {
    /// The type and the address tell the object's struct from other values.
    identity: (TypeId, usize),
    /// For each field of the struct, in order.
    baselines: Vec<Option<Baseline>>,
    maybe_missing: Vec<String>,
    /// The changes, while the struct is lent.
    lent: Option<Changes>,
    /// The keys that queries have used while the struct was not lent. None without such a query.
    unchecked_keys: Option<BTreeSet<String>>,
    /// The expiries that the method has set, in milliseconds by key.
    expiries: BTreeMap<String, Option<u64>>,
}

/// Tracks one run of a writing method. Restores the caller's run when it is dropped.
pub(super) struct Tracker(Option<Run>);

/// Keeps the struct from changing while queries rely on the collected changes.
pub struct Loan<'s> {
    is_outermost: bool,
    state: PhantomData<&'s ()>,
}

impl Run {
    /// Returns what the method would store if it returned now.
    fn changes<S: State>(&self, state: &S) -> Changes {
        let (own, mut changes) = (state.shared_fields(), Changes::default());
        for ((key, field), baseline) in own.iter().zip(&self.baselines) {
            field.collect_changes(key, baseline.as_ref(), &mut changes);
        }
        if (!changes.is_empty() || turn::has_written()) && !self.maybe_missing.is_empty() {
            let missing = fields::missing(&self.maybe_missing);
            for (key, field) in own {
                if missing.iter().any(|missing| missing == key)
                    && let Some(json) = field.json()
                {
                    changes.set(key, Some(json));
                }
            }
        }
        changes
    }

    /// Runs `request` while the host has the changes of the lent struct.
    fn with_changes<R>(&self, request: impl FnOnce() -> R) -> R {
        let values = self.lent.iter().flat_map(|changes| &changes.values);
        let mut originals = Vec::new();
        for (key, json) in values {
            originals.push((key, fields::get(key)));
            put(key, json.as_ref().map(String::as_bytes));
        }
        let result = request();
        for (key, original) in originals {
            put(key, original.as_deref());
            // Deleting a field also removes the expiry that the method has set for its new value.
            if let Some(after_ms) = self.expiries.get(key) {
                fields::expire(key, *after_ms);
            }
        }
        result
    }
}

fn put(key: &str, value: Option<&[u8]>) {
    match value {
        Some(value) => fields::set(key, value),
        None => _ = fields::delete(key),
    }
}

fn identity<S: State>(state: &S) -> (TypeId, usize) {
    (TypeId::of::<S>(), ptr::from_ref(state).addr())
}

impl Tracker {
    /// Begins a run on the loaded `state`, which must not move until the run ends.
    pub(super) fn begin<S: State>(state: &S, maybe_missing: Vec<String>) -> Self {
        let own = state.shared_fields().into_iter();
        Self(RUN.replace(Some(Run {
            identity: identity(state),
            baselines: own.map(|(_, field)| field.baseline()).collect(),
            maybe_missing,
            lent: None,
            unchecked_keys: None,
            expiries: BTreeMap::new(),
        })))
    }

    /// Ends the run, and returns its baselines and the keys of the fields that may be missing.
    /// Ends the call if a query may have missed a change of `state`.
    pub(super) fn check<S: State>(self, state: &S) -> (Vec<Option<Baseline>>, Vec<String>) {
        let run = RUN.take().expect("the tracker has begun a run");
        drop(self);
        if let Some(keys) = &run.unchecked_keys {
            let changes = run.changes(state);
            let is_changed =
                |key: &&String| changes.values.contains_key(*key) || changes.lacks(key);
            if let Some(key) = keys.iter().find(is_changed) {
                refuse_unlent(&format!("changes the field {key}"));
            }
            if !changes.is_empty() && fields::scan("", "", None, false, 1).items.is_empty() {
                refuse_unlent("creates its object");
            }
        }
        (run.baselines, run.maybe_missing)
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        RUN.set(self.0.take());
    }
}

fn refuse_unlent(change: &str) -> ! {
    abort(&format!(
        "the method {change}, and queries its own class in code that has no access to the \
         changes; write `oprc::with_changes(self, || …)` around the query or its helper"
    ))
}

/// Collects the changes of `state`, if that is the struct of the running writing method.
pub fn lend<S: State>(state: &S) -> Loan<'_> {
    // The run leaves its cell, because collecting runs the class's own `Serialize`.
    let mut tracker = Tracker(RUN.take());
    let run = tracker.0.as_mut();
    let run = run.filter(|run| run.identity == identity(state) && run.lent.is_none());
    let is_outermost = run.is_some();
    if let Some(run) = run {
        run.lent = Some(run.changes(state));
    }
    Loan {
        is_outermost,
        state: PhantomData,
    }
}

impl Loan<'_> {
    /// Ends the loan after `value` was evaluated, and returns `value`.
    pub fn until<T>(self, value: T) -> T {
        drop(self);
        value
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        if self.is_outermost {
            with_run(|run| run.lent = None);
        }
    }
}

/// Runs `body`, whose queries see the changes that this method has made to `state`. Pass `self`.
///
/// `#[oprc::methods]` does this for the queries that it recognizes. Call it yourself if a method
/// fails with an error that names this function.
pub fn with_changes<S: State, R>(state: &S, body: impl FnOnce() -> R) -> R {
    lend(state).until(body())
}

fn with_run(change: impl FnOnce(&mut Run)) {
    RUN.with_borrow_mut(|run| run.as_mut().map(change));
}

/// Notes an expiry that the method has given to the host.
pub(super) fn note_expiry(key: &str, after_ms: Option<u64>) {
    with_run(|run| _ = run.expiries.insert(key.to_owned(), after_ms));
}

/// Makes a call, whose queries in this transaction see the changes of the lent struct.
pub(crate) fn call<R>(request: impl FnOnce() -> R) -> R {
    // In a unit test, the callee runs on this thread, and must not find the caller's run.
    let tracker = Tracker(RUN.take());
    match &tracker.0 {
        Some(run) => run.with_changes(request),
        None => request(),
    }
}

/// Runs a query of the running class, which uses the fields with these keys. Ends the call if the
/// query cannot see a change that the method has made.
pub(crate) fn query<R>(keys: &[&str], request: impl FnOnce() -> R) -> R {
    let mut tracker = Tracker(RUN.take());
    let Some(run) = &mut tracker.0 else {
        return request();
    };
    if turn::has_deletion() {
        abort(
            "the object is deleted when the method returns, so a query of its class would still \
             find it; run the query before `delete_object` or `erase_object`",
        );
    }

    if let Some(changes) = &run.lent {
        if let Some(key) = keys.iter().find(|key| changes.lacks(key)) {
            abort(&format!(
                "a query cannot see the change of the field {key}, because the method has replaced \
                 its whole map, or its value cannot be stored; run the query before that change"
            ));
        }
    } else {
        // The method could restore the old value before it returns.
        if let Some(key) = keys.iter().find(|key| turn::has_assigned_key(name_of(key))) {
            refuse_unlent(&format!("changes the field {key}"));
        }
        let mut unchecked = mem::take(&mut run.unchecked_keys).unwrap_or_default();
        unchecked.extend(keys.iter().map(|&key| key.to_owned()));
        run.unchecked_keys = Some(unchecked);
    }
    run.with_changes(request)
}
