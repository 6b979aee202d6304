//! The functions of `oprc:odgm` that the SDK uses, for a unit test. `wit/odgm.wit` describes them.

use std::time::{Duration, SystemTime};

use super::world::{Message, Work, World, with};
use crate::bindings::odgm::messages::Due;

/// The limits of a server.
const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 1024 * 1024;

fn check_key(key: &str) {
    assert!(
        (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control),
        "{key:?} is no key: that has 1 to {KEY_BYTES_MAX} bytes, without control characters"
    );
}

/// Adds work to the outbox of the current object.
fn send(world: &mut World, due: Due, key: Option<String>, work: Work) {
    let now = world.now();
    let due = match due {
        Due::Now => now,
        Due::Delay(ms) => now + Duration::from_millis(ms),
        Due::At(ms) => now.max(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)),
    };
    world.sent += 1;
    let message = Message {
        due,
        number: world.sent,
        key,
        work,
    };
    world.object_to_change("a message").outbox.push(message);
}

/// Adds work that ends the test when it is due.
fn send_unsupported(what: String) {
    with(|world| send(world, Due::Now, None, Work::Unsupported(what)));
}

/// Precedes a change that no code of the test can see.
fn change_unseen(operation: &str) {
    with(|world| _ = world.object_to_change(operation));
}

pub(crate) mod fields {
    use std::ops::Bound;
    use std::time::Duration;

    use super::{Message, VALUE_BYTES_MAX, Work, check_key, with};
    use crate::bindings::odgm::fields::{Field, Page};

    pub(crate) fn get(key: &str) -> Option<Vec<u8>> {
        check_key(key);
        with(|world| {
            let stored = world.object().fields.get(key).cloned();
            stored.or_else(|| world.run().tentative.get(key).cloned())
        })
    }

    pub(crate) fn missing(keys: &[String]) -> Vec<String> {
        let is_stored = |key: &String| with(|world| world.object().fields.contains_key(key));
        keys.iter().filter(|key| !is_stored(key)).cloned().collect()
    }

    pub(crate) fn set(key: &str, value: &[u8]) {
        check_key(key);
        assert!(
            value.len() <= VALUE_BYTES_MAX,
            "the field {key} has more than {VALUE_BYTES_MAX} bytes"
        );
        with(|world| {
            let tentative = std::mem::take(&mut world.run().tentative);
            let object = world.object_to_change("a write");
            object.exists = true;
            object.fields.extend(tentative);
            object.fields.insert(key.to_owned(), value.to_owned());
        });
    }

    pub(crate) fn initialize(key: &str, value: &[u8]) {
        with(|world| {
            let fields = if world.object().exists {
                &mut world.object().fields
            } else {
                &mut world.run().tentative
            };
            fields.insert(key.to_owned(), value.to_owned());
        });
    }

    pub(crate) fn delete(key: &str) -> bool {
        with(|world| {
            let object = world.object_to_change("a write");
            let existed = object.fields.remove(key).is_some();
            if existed {
                object.expirations.remove(key);
            }
            existed
        })
    }

    pub(crate) fn collection_size(name: &str) -> u64 {
        scan(&format!("{name}/"), "", None, false, u32::MAX)
            .items
            .len() as u64
    }

    pub(crate) fn clear_collection(name: &str) -> bool {
        let entries = scan(&format!("{name}/"), "", None, false, u32::MAX).items;
        for entry in &entries {
            delete(&entry.key);
        }
        !entries.is_empty()
    }

    pub(crate) fn scan(
        prefix: &str,
        start: &str,
        end: Option<&str>,
        reverse: bool,
        limit: u32,
    ) -> Page {
        with(|world| {
            let fields = &world.object().fields;
            let following = fields.range::<str, _>((Bound::Included(start), Bound::Unbounded));
            let mut matching: Vec<_> = following
                .filter(|(key, _)| key.starts_with(prefix))
                .filter(|(key, _)| end.is_none_or(|end| key.as_str() < end))
                .collect();
            if reverse {
                matching.reverse();
            }

            let mut matching = matching.into_iter();
            let field = |(key, value): (&String, &Vec<u8>)| Field {
                key: key.clone(),
                value: value.clone(),
            };
            Page {
                items: matching.by_ref().take(limit as usize).map(field).collect(),
                more: matching.next().is_some(),
            }
        })
    }

    pub(crate) fn expire(key: &str, after_ms: Option<u64>) {
        with(|world| {
            let due = after_ms.map(|ms| world.now() + Duration::from_millis(ms));
            let expirations = &mut world.object_to_change("an expiry").expirations;
            expirations.remove(key);
            expirations.extend(due.map(|due| (key.to_owned(), due)));
        });
    }

    pub(crate) fn clear() {
        with(|world| {
            let own = (world.run().class.clone(), world.run().id.clone());
            let is_for_itself = |message: &Message| match &message.work {
                Work::Call { to, .. } => own == (to.class.clone(), Some(to.id.clone())),
                Work::Unsupported(_) => false,
            };
            let object = world.object_to_change("a deletion");
            object.exists = false;
            object.fields.clear();
            object.expirations.clear();
            object.outbox.retain(|message| !is_for_itself(message));
        });
    }

    pub(crate) use clear as erase;
}

pub(crate) mod context {
    use super::super::turns::Propagated;
    use super::super::world::refuse;
    use super::with;
    use crate::bindings::odgm::context::AbortKind;
    use crate::bindings::odgm::types::{Identity, ObjectRef};

    pub(crate) fn self_() -> Option<ObjectRef> {
        let (class, id) = with(|world| (world.run().class.clone(), world.run().id.clone()));
        id.map(|id| ObjectRef { class, id })
    }

    pub(crate) fn user() -> Option<Identity> {
        with(|world| {
            world
                .runs
                .last()
                .map_or(&world.user, |run| &run.user)
                .clone()
        })
    }

    pub(crate) fn calling_class() -> Option<String> {
        with(|world| world.run().calling_class.clone())
    }

    pub(crate) fn headers() -> Vec<(String, String)> {
        Vec::new()
    }

    pub(crate) fn invocation_id() -> String {
        refuse("know the id of a call")
    }

    pub(crate) fn version() -> u64 {
        refuse("know the version of an object")
    }

    pub(crate) fn has_client_left() -> bool {
        false
    }

    pub(crate) fn deadline() -> u64 {
        refuse("know the deadline of a call")
    }

    pub(crate) fn abort(_: AbortKind, message: &str, _stack: &str) {
        panic!("{message}");
    }

    pub(crate) fn propagate(error: &str) {
        let is_in_method = with(|world| !world.runs.is_empty());
        assert!(is_in_method, "the method has failed with {error}");
        std::panic::resume_unwind(Box::new(Propagated(error.to_owned())));
    }
}

pub(crate) mod objects {
    use super::super::{queries, turns};
    use crate::bindings::odgm::objects::{Error, Problem};
    use crate::bindings::odgm::types::ObjectRef;

    pub(crate) fn invoke(to: &ObjectRef, method: &str, payload: &[u8]) -> Result<Vec<u8>, Error> {
        turns::check_id(&to.id)?;
        turns::call(&to.class, Some(&to.id), method, payload)
    }

    pub(crate) fn invoke_as_caller(
        to: &ObjectRef,
        method: &str,
        payload: &[u8],
    ) -> Result<Vec<u8>, Error> {
        turns::check_id(&to.id)?;
        turns::admit_client(&to.class, &to.id, method)?;
        invoke(to, method, payload)
    }

    pub(crate) fn call(class: &str, function: &str, payload: &[u8]) -> Result<Vec<u8>, Error> {
        turns::call(class, None, function, payload)
    }

    pub(crate) fn run_query(class: &str, request: &str) -> Result<String, Problem> {
        turns::prepare_query(class);
        queries::run(class, request)
    }
}

pub(crate) mod messages {
    use super::{Message, Work, check_key, with};
    use crate::bindings::odgm::messages::Options;
    use crate::bindings::odgm::types::ObjectRef;

    pub(crate) fn send(to: &ObjectRef, method: &str, payload: &[u8], options: &Options) {
        if let Some(key) = &options.key {
            cancel(key);
        }
        let work = Work::Call {
            to: to.clone(),
            method: method.to_owned(),
            payload: payload.to_owned(),
        };
        with(|world| super::send(world, options.due, options.key.clone(), work));
    }

    pub(crate) fn cancel(key: &str) -> bool {
        check_key(key);
        with(|world| {
            let now = world.now();
            let is_timer = |it: &mut Message| it.key.as_deref() == Some(key) && it.due > now;
            let outbox = &mut world.object_to_change("a timer").outbox;
            outbox.extract_if(.., is_timer).count() > 0
        })
    }

    pub(crate) fn request(_: &ObjectRef, method: &str, _: &[u8], _reply: &str, _key: &str) {
        super::send_unsupported(format!("reply to the message for {method}"));
    }
}

pub(crate) mod tasks {
    use crate::bindings::odgm::tasks::Task;

    pub(crate) fn start(function: &str, _: &[u8], _key: Option<&str>, _reply: Option<&str>) {
        super::send_unsupported(format!("run the task {function}"));
    }

    pub(crate) fn cancel(_key: &str) {
        super::change_unseen("the cancellation of a task");
    }

    pub(crate) fn current() -> Option<Task> {
        None
    }
}

/// No workflow runs in a unit test, so a signal reaches none.
pub(crate) mod workflows {
    pub(crate) fn signal(_name: &str, _payload: &[u8], _workflow: Option<&str>) {
        super::change_unseen("a signal");
    }

    pub(crate) fn cancel(_workflow: Option<&str>) {
        super::change_unseen("the cancellation of a workflow");
    }
}

pub(crate) mod events {
    pub(crate) fn emit(topic: &str, _payload: &[u8]) {
        super::check_key(topic);
        super::change_unseen("an event");
    }
}

/// No client is connected in a unit test.
pub(crate) mod connections {
    use crate::bindings::odgm::connections::{Connection, Receiver};

    pub(crate) fn list() -> Vec<Connection> {
        Vec::new()
    }

    pub(crate) fn send_text(_: &Receiver, _text: &str) {
        super::change_unseen("a message to a connection");
    }

    pub(crate) fn send_bytes(_: &Receiver, _bytes: &[u8]) {
        super::change_unseen("a message to a connection");
    }

    pub(crate) fn close(_: &Receiver, _reason: &str) {
        super::change_unseen("the end of a connection");
    }
}
