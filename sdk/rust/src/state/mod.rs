//! The fields of a struct as the state of an object.
//!
//! A method gets the struct's `Default` with the stored values in it. If it succeeds, the fields
//! that have changed are stored. Once it has written anything, the initial values of the missing
//! fields are stored too, so that a query sees what a method sees.

mod changes;
mod class_struct;
pub(crate) mod expiry;
mod field_list;
mod field_map;
mod lazy;
pub(crate) mod new_members;
pub(crate) mod own_writes;
mod read_entries;
mod replacement;
mod round_trip;
pub(crate) mod storage;
mod stored;
mod upgrade;

use std::convert::Infallible;

pub use self::class_struct::State;
pub use self::field_list::FieldList;
pub use self::field_map::{Entry, FieldMap};
pub use self::lazy::Lazy;
use self::own_writes::Tracker;
pub use self::own_writes::{lend, with_changes};
use self::stored::SecondDefault;
pub use self::stored::{Stored, erase};
pub use self::upgrade::StoredState;
use crate::access;
use crate::failure::abort;
use crate::host::{context, fields};
use crate::turn::{self, Deletion};

/// Deletes this object with all its fields, and ends its connections and subscriptions.
///
/// That happens when the method succeeds, or at the end of a workflow's step. Until then the fields
/// keep their values, and no change of them is stored.
pub fn delete_object() {
    request(Deletion::Delete);
}

/// Like [`delete_object`], and makes the object's events, task output, timelines and stored results
/// unreadable.
pub fn erase_object() {
    request(Deletion::Erase);
}

fn request(deletion: Deletion) {
    if context::self_().is_none() {
        abort("a function has no object that it could delete");
    }
    if access::is_outside_step() {
        abort("a workflow can delete its object only in a step; use `flow.step`");
    }
    turn::request_deletion(deletion);
}

/// Runs a method that takes `&self`.
pub fn read<S: State, R>(method: impl FnOnce(&S) -> R) -> R {
    let (state, _) = load::<S>(Some(second_default::<S>));
    let result = method(&state);
    // The host refuses it, and explains why.
    finish_deletion();
    result
}

/// Runs the rule of a class. Computed initial values are stored when a method uses them.
pub fn authorize<S: State>(rule: impl FnOnce(&S) -> bool) -> bool {
    let (state, _) = load::<S>(None);
    let admits = rule(&state);
    finish_deletion();
    admits
}

/// Runs a method that takes `&mut self`, and stores its changes unless it fails.
pub fn write<S: State, R, E>(method: impl FnOnce(&mut S) -> Result<R, E>) -> Result<R, E> {
    let (mut state, maybe_missing) = load::<S>(Some(second_default::<S>));
    let tracker = Tracker::begin(&state, maybe_missing);
    let result = method(&mut state);
    // An error can stem from a stale query too.
    let (baselines, maybe_missing) = tracker.check(&state);
    let result = result?;
    if finish_deletion() {
        return Ok(result);
    }

    let mut fields = state.fields();
    for (key, field) in &mut fields {
        field.detach_unless(key);
    }
    for ((key, field), baseline) in fields.iter_mut().zip(&baselines) {
        expiry::settle::<S>(key, &**field, baseline.as_ref());
        field.save(key, baseline.as_ref());
    }
    turn::forget_expiries();
    if turn::take_write() && !maybe_missing.is_empty() {
        store_initial_values(&fields, &maybe_missing);
    }
    Ok(result)
}

/// Like [`write`], for code that cannot fail.
pub(crate) fn change<S: State, R>(body: impl FnOnce(&mut S) -> R) -> R {
    let Ok(result) = write(|state| Ok::<_, Infallible>(body(state)));
    result
}

/// Runs the `hook` if the object is older than the state `version`. Then checks that the class can
/// read the result, and stores the initial values of new fields and members.
pub fn upgrade<S: State>(from: u32, version: u32, hook: fn(u32, &mut StoredState)) {
    if from < version {
        hook(from, &mut StoredState::new());
        // The hook has stored its values, so its expiries do not concern the write below.
        turn::forget_expiries();
        upgrade::check_declared(&S::initial().fields());
    }
    for (key, field) in S::initial().shared_fields() {
        field.store_member_defaults(key);
    }
    change(|state: &mut S| {
        for (_, field) in state.fields() {
            field.check();
        }
        turn::note_write();
    });
}

/// Returns the state of the current object, and the keys of the fields that it may lack.
fn load<S: State>(second: Option<SecondDefault>) -> (S, Vec<String>) {
    let mut state = S::initial();
    let mut maybe_missing = Vec::new();
    for (key, field) in state.fields() {
        if field.load(key, second) {
            maybe_missing.push(key.to_owned());
        }
    }
    (state, maybe_missing)
}

fn second_default<S: State>(key: &str) -> Option<String> {
    let mut state = S::initial();
    let (_, field) = state.fields().into_iter().find(|(own, _)| *own == key)?;
    field.json()
}

fn store_initial_values(state: &[(&str, &mut dyn Stored)], maybe_missing: &[String]) {
    let missing = fields::missing(maybe_missing);
    for (key, field) in state {
        if missing.iter().any(|missing| missing == key)
            && let Some(json) = field.storable()
        {
            fields::set(key, json.as_bytes());
        }
    }
}

/// Deletes the object if the method has asked for that. Returns whether it has.
fn finish_deletion() -> bool {
    match turn::take_deletion() {
        Some(Deletion::Delete) => fields::clear(),
        Some(Deletion::Erase) => fields::erase(),
        None => return false,
    }
    // A workflow goes on, and its next step must not create the object again.
    turn::take_write();
    true
}
