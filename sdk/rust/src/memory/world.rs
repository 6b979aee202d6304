//! The data of a unit test.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::bindings::odgm::objects::Problem;
use crate::bindings::odgm::types::{Identity, ObjectRef};
use crate::registry::Kind;

thread_local! {
    static WORLD: RefCell<World> = RefCell::default();
}

/// All that a test has.
#[derive(Default)]
pub(crate) struct World {
    /// By class and id.
    pub(super) objects: BTreeMap<(String, String), Object>,
    /// The runs that have begun, from the outermost one.
    pub(super) runs: Vec<Run>,
    /// The number of messages that were sent.
    pub(super) sent: u64,
    /// Set when the test has asked for something that only a server can do.
    pub(super) has_refused: bool,
    /// None until the test or its code needs a time.
    pub(crate) time: Option<SystemTime>,
    pub(crate) user: Option<Identity>,
    /// Without a user, the test is a visitor, and no operator.
    pub(crate) is_visitor: bool,
    pub(crate) config: BTreeMap<String, Option<String>>,
}

/// What a turn commits.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Object {
    /// It was written and not deleted. An object continues to exist without fields.
    pub(super) exists: bool,
    pub(super) fields: BTreeMap<String, Vec<u8>>,
    /// When fields are deleted, by key.
    pub(super) expirations: BTreeMap<String, SystemTime>,
    /// The messages that it has sent, and that have not run.
    pub(super) outbox: Vec<Message>,
}

impl Object {
    pub(super) fn has_expired(&self, key: &str, now: SystemTime) -> bool {
        self.expirations.get(key).is_some_and(|due| *due <= now)
    }
}

#[derive(Clone)]
pub(super) struct Message {
    pub(super) due: SystemTime,
    /// Orders messages with the same time.
    pub(super) number: u64,
    /// The key of a timer.
    pub(super) key: Option<String>,
    pub(super) work: Work,
}

impl PartialEq for Message {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

#[derive(Clone)]
pub(super) enum Work {
    Call {
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
    },
    /// Says what a server would do now.
    Unsupported(String),
}

/// A method or function that runs.
pub(super) struct Run {
    pub(super) class: String,
    /// None for a function.
    pub(super) id: Option<String>,
    pub(super) kind: Kind,
    /// Its object as it was when the run began.
    pub(super) before: Option<Object>,
    /// Whether one of its calls has changed an object.
    pub(super) has_changed_others: bool,
    /// The computed initial values of an object that does not exist. A write stores them.
    pub(super) tentative: BTreeMap<String, Vec<u8>>,
    pub(super) user: Option<Identity>,
    /// Without a user, its client has only the rights of a visitor.
    pub(super) is_visitor: bool,
    /// It runs for a user or visitor, so `authorize` decides about its calls of public methods.
    pub(super) is_for_client: bool,
    pub(super) calling_class: Option<String>,
}

/// Gives access to the data of this thread's test.
pub(crate) fn with<T>(access: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(access)
}

/// The time of the test, which stands still unless the test moves it.
pub(crate) fn now() -> SystemTime {
    with(World::now)
}

/// Ends a test that is about to do `what`. No caller can handle that like the failure of a call.
#[track_caller]
pub(crate) fn refuse(what: &str) -> ! {
    fail(&format!(
        "a unit test cannot {what}; use `oprc::testing::TestServer`"
    ))
}

/// Ends the test with a message, even if a caller handles the failures of its calls.
#[track_caller]
pub(super) fn fail(message: &str) -> ! {
    with(|world| world.has_refused = true);
    panic!("{message}")
}

/// Ends the running method, whose caller gets the problem.
pub(super) fn end_call(problem: Problem) -> ! {
    let is_in_method = with(|world| !world.runs.is_empty());
    assert!(is_in_method, "{}: {}", problem.code, problem.detail);
    std::panic::resume_unwind(Box::new(problem))
}

impl World {
    pub(super) fn now(&mut self) -> SystemTime {
        // without a fraction, because messages are due at whole milliseconds
        *self.time.get_or_insert_with(|| {
            let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            SystemTime::UNIX_EPOCH + Duration::from_secs(since_epoch.as_secs())
        })
    }

    /// The innermost run.
    pub(super) fn run(&mut self) -> &mut Run {
        self.runs.last_mut().expect(
            "this needs a running method, but the test has called the struct directly; \
             call it through its class, as in `Counter::at(\"id\").increment(1)`",
        )
    }

    /// The object of the innermost run.
    pub(super) fn object(&mut self) -> &mut Object {
        let run = self.run();
        let id = run.id.clone();
        let key = (run.class.clone(), id.expect("a function has no object"));
        self.objects.entry(key).or_default()
    }

    /// Like [`Self::object`], for the change that `operation` names.
    pub(super) fn object_to_change(&mut self, operation: &str) -> &mut Object {
        assert!(
            self.run().kind != Kind::ReadOnly,
            "{operation} in a read-only method or in `authorize`; a method that writes takes \
             `&mut self`"
        );
        self.object()
    }
}
