//! What the SDK remembers while one method runs. An instance can run many, and a unit test nests
//! them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ptr;

thread_local! {
    /// The name of the running class in the source, and the one under which it is deployed.
    static CLASS: RefCell<Option<(&'static str, String)>> = const { RefCell::new(None) };
    static HAS_WRITTEN: Cell<bool> = const { Cell::new(false) };
    static DELETION: Cell<Option<Deletion>> = const { Cell::new(None) };
    /// The fields whose expiry the method or step has set or kept.
    static TIMED: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
    /// The fields that the method or step has assigned. The address tells a field of the object
    /// from the same field of another value of the struct.
    static ASSIGNED: RefCell<BTreeSet<(&'static str, usize)>> =
        const { RefCell::new(BTreeSet::new()) };
}

/// How a method has asked to end its object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Deletion {
    Delete,
    Erase,
}

/// The values of the caller, which are back when this is dropped.
pub(crate) struct Outer {
    class: Option<(&'static str, String)>,
    has_written: bool,
    deletion: Option<Deletion>,
    timed: BTreeSet<String>,
    assigned: BTreeSet<(&'static str, usize)>,
}

/// Begins a run of the class with the name `declared`, which is deployed as `deployed`.
pub(crate) fn begin(declared: &'static str, deployed: String) -> Outer {
    Outer {
        class: CLASS.replace(Some((declared, deployed))),
        has_written: HAS_WRITTEN.take(),
        deletion: DELETION.take(),
        timed: TIMED.take(),
        assigned: ASSIGNED.take(),
    }
}

impl Drop for Outer {
    fn drop(&mut self) {
        CLASS.set(self.class.take());
        HAS_WRITTEN.set(self.has_written);
        DELETION.set(self.deletion);
        TIMED.set(std::mem::take(&mut self.timed));
        ASSIGNED.set(std::mem::take(&mut self.assigned));
    }
}

/// Returns the name under which the running class is deployed.
pub fn running_class() -> String {
    let name = CLASS.with_borrow(|class| Some(class.as_ref()?.1.clone()));
    name.expect("only the code of a class can use its workers")
}

/// Returns whether the running class is deployed under this name.
pub(crate) fn is_running(deployed: &str) -> bool {
    CLASS.with_borrow(|class| class.as_ref().is_some_and(|(_, own)| own == deployed))
}

/// Returns the deployed name of a class. The only class of a component can have any.
pub(crate) fn deployed_name(declared: &str) -> String {
    CLASS.with_borrow(|class| match class {
        Some((running, deployed)) if *running == declared => deployed.clone(),
        _ => declared.to_owned(),
    })
}

/// Notes a change after which the object must exist, with all its initial values.
pub(crate) fn note_write() {
    HAS_WRITTEN.set(true);
}

/// Like [`take_write`], but keeps the note.
pub(crate) fn has_written() -> bool {
    HAS_WRITTEN.get()
}

/// Returns whether there was such a change since the last call of this function.
pub(crate) fn take_write() -> bool {
    HAS_WRITTEN.take()
}

/// Notes that the method has set or kept the expiry of a field. It applies to the value that is
/// stored when the method or step ends.
pub(crate) fn note_expiry(key: &str) {
    TIMED.with_borrow_mut(|timed| timed.insert(key.to_owned()));
}

pub(crate) fn has_set_expiry(key: &str) -> bool {
    TIMED.with_borrow(|timed| timed.contains(key))
}

/// Notes that `field` is about to be assigned, and returns it. `#[oprc::methods]` calls this.
pub fn assigned<'f, T>(key: &'static str, field: &'f mut T) -> &'f mut T {
    ASSIGNED.with_borrow_mut(|assigned| assigned.insert((key, ptr::from_ref(field).addr())));
    field
}

pub(crate) fn has_assigned<T: ?Sized>(key: &'static str, field: &T) -> bool {
    ASSIGNED.with_borrow(|assigned| assigned.contains(&(key, ptr::from_ref(field).addr())))
}

/// Like [`has_assigned`], for any value of the struct.
pub(crate) fn has_assigned_key(key: &str) -> bool {
    ASSIGNED.with_borrow(|assigned| assigned.iter().any(|(own, _)| *own == key))
}

pub(crate) fn forget_expiries() {
    TIMED.take();
    ASSIGNED.take();
}

pub(crate) fn request_deletion(deletion: Deletion) {
    DELETION.set(DELETION.get().max(Some(deletion)));
}

pub(crate) fn has_deletion() -> bool {
    DELETION.get().is_some()
}

pub(crate) fn take_deletion() -> Option<Deletion> {
    DELETION.take()
}
