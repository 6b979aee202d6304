//! Runs the calls and messages of a unit test, each as a turn that commits or leaves nothing.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use serde_json::value::RawValue;

use super::queries;
use super::world::{Object, Run, Work, World, refuse, with};
use crate::bindings::odgm::objects::{Error, Problem};
use crate::bindings::odgm::types::{Identity, ObjectRef};
use crate::foreign::letters;
use crate::registry::{self, ClassEntry, Kind, MethodEntry, Public};
use crate::turn;

/// The messages that one advance of the clock runs. Some classes set timers for ever.
const MESSAGES_MAX: usize = 100_000;

/// The limit of a server.
const ID_BYTES_MAX: usize = 256;

/// The keys of the fields whose initial values are computed, by class.
static COMPUTED_FIELDS: LazyLock<BTreeMap<&str, Vec<String>>> = LazyLock::new(|| {
    let keys = |class: &ClassEntry| {
        serde_json::from_value((class.state_schema)()["computedFields"].take()).unwrap_or_default()
    };
    registry::classes().map(|it| (it.name, keys(it))).collect()
});

/// How a method passes on the JSON of its callee's error.
pub(super) struct Propagated(pub(super) String);

/// Calls a method, or without `id` a function, for the test or for the running method.
pub(super) fn call(
    class: &str,
    id: Option<&str>,
    method: &str,
    payload: &[u8],
) -> Result<Vec<u8>, Error> {
    let (entry, method) = find(class, method);
    let caller = with(|world| world.runs.last().map(|run| (run.class.clone(), run.kind)));
    let (user, is_visitor) = client();
    let is_for_client = with(|world| world.runs.last().map(|run| run.is_for_client))
        .unwrap_or(user.is_some() || is_visitor);
    let is_guarded = matches!(method.public, Some(Public::Method)) && entry.authorize.is_some();

    let is_callee = |run: &Run| run.class == class && id.is_some() && run.id.as_deref() == id;
    if with(|world| world.runs.iter().any(is_callee)) {
        return Err(problem("reentrant-call", "the object waits for this call"));
    }
    match (&caller, &user) {
        (Some((_, Kind::ReadOnly)), _) if method.kind != Kind::ReadOnly || id.is_none() => {
            panic!("a read-only method can call only read-only methods")
        }
        (None, _) if method.is_private => {
            return Err(problem("denied", &format!("{} is private", method.name)));
        }
        (None, Some(user)) => admit(entry, id, method, Some(user))?,
        (None, None) if is_visitor => admit(entry, id, method, None)?,
        (Some(_), user) if is_for_client && is_guarded => admit(entry, id, method, user.as_ref())?,
        _ => {}
    }

    let run = Run {
        user,
        is_visitor,
        is_for_client,
        calling_class: caller.map(|(class, _)| class),
        ..new_run(entry, id, method.kind)
    };
    run_method(entry, method, run, payload)
}

/// Checks that an object can have this id.
pub(super) fn check_id(id: &str) -> Result<(), Error> {
    let is_text = (1..=ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control);
    if is_text && !matches!(id, "." | "..") {
        return Ok(());
    }
    let given: String = id.chars().take(64).collect();
    let detail = format!(
        "{given:?} is not a valid object id: allowed is 1 to {ID_BYTES_MAX} bytes of UTF-8 \
         without control characters, except '.' and '..'"
    );
    Err(problem("invalid", &detail))
}

/// The user that the present call came from, and whether it has only the rights of a visitor.
fn client() -> (Option<Identity>, bool) {
    with(|world| match world.runs.last() {
        Some(run) => (run.user.clone(), run.is_visitor),
        None => (world.user.clone(), world.is_visitor),
    })
}

/// Applies the rules for end users to a call in the name of the present client.
pub(super) fn admit_client(class: &str, id: &str, method: &str) -> Result<(), Error> {
    let (entry, method) = find(class, method);
    match client() {
        (None, false) => Ok(()),
        (user, _) => admit(entry, Some(id), method, user.as_ref()),
    }
}

/// Runs `body` like a method of an object, and returns its value.
pub(crate) fn run_on_object<T>(class: &str, id: &str, body: impl FnOnce() -> T) -> T {
    run_for_test(class, Some(id), body)
}

/// Runs `body` like the HTTP handler of a class, and returns its value.
pub(crate) fn run_handler<T>(class: &str, body: impl FnOnce() -> T) -> T {
    run_for_test(class, None, body)
}

fn run_for_test<T>(class: &str, id: Option<&str>, body: impl FnOnce() -> T) -> T {
    let class = find_class(class);
    let run = Run {
        user: with(|world| world.user.clone()),
        is_visitor: with(|world| world.is_visitor),
        is_for_client: with(|world| world.user.is_some() || world.is_visitor),
        ..new_run(class, id, Kind::Plain)
    };
    in_turn(class, run, || Ok(body())).unwrap_or_else(|error| panic!("{error:?}"))
}

/// Prepares a query of `class` as a server does: an object whose field has expired gets that
/// field's computed initial value. All classes need that, because a query can include others.
pub(super) fn prepare_query(class: &str) {
    find_class(class);
    // Outside of `with`, because the `Default` of a class can read the clock of the test.
    let computed = &*COMPUTED_FIELDS;
    let incomplete: Vec<_> = with(|world| {
        let now = world.now();
        let is_incomplete = |((class, id), object): &(&(String, String), &Object)| {
            let lacks =
                |key: &String| !object.fields.contains_key(key) || object.has_expired(key, now);
            let is_own = |run: &Run| run.class == *class && run.id.as_ref() == Some(id);
            object.exists
                && computed[class.as_str()].iter().any(lacks)
                && !world.runs.iter().any(is_own)
        };
        let objects = world.objects.iter().filter(is_incomplete);
        objects.map(|(key, _)| key.clone()).collect()
    });
    for (class, id) in incomplete {
        let entry = find_class(&class);
        run_on_object(&class, &id, || (entry.upgrade)(entry.state_version));
    }
}

/// Moves the clock, and runs each message at the time at which it is due.
pub(crate) fn advance(time: Duration) {
    let end = with(World::now) + time;
    for _ in 0..MESSAGES_MAX {
        let Some((sender, work)) = with(|world| take_due(world, end)) else {
            return with(|world| world.time = Some(end));
        };
        deliver(sender, work);
    }
    panic!("more than {MESSAGES_MAX} messages were due; advance the clock by less");
}

/// Removes the next message that is due by `end`, and moves the clock to its time. Returns it with
/// the class of its sender.
fn take_due(world: &mut World, end: SystemTime) -> Option<(String, Work)> {
    let waiting = world.objects.iter().flat_map(|(sender, object)| {
        let messages = object.outbox.iter().enumerate();
        messages.map(move |(index, message)| (message.due, message.number, sender, index))
    });
    let (due, _, sender, index) = waiting.min().filter(|(due, ..)| *due <= end)?;

    let sender = sender.clone();
    let message = world.objects.get_mut(&sender)?.outbox.remove(index);
    world.time = world.time.max(Some(due));
    Some((sender.0, message.work))
}

fn deliver(sender: String, work: Work) {
    let (ObjectRef { class, id }, method, payload) = match work {
        Work::Call {
            to,
            method,
            payload,
        } => (to, method, payload),
        Work::Unsupported(what) => refuse(&what),
    };
    let (entry, method) = find(&class, &method);
    let run = Run {
        calling_class: Some(sender),
        is_visitor: true,
        ..new_run(entry, Some(&id), method.kind)
    };
    if let Err(error) = run_method(entry, method, run, &payload) {
        let name = method.name;
        refuse(&format!(
            "retry the message to {class}/{id}.{name}, which has failed with {error:?}"
        ));
    }
}

fn find_class(name: &str) -> &'static ClassEntry {
    let class = registry::classes().find(|class| class.name == name);
    class.unwrap_or_else(|| refuse(&format!("call {name}, which is no class of this crate")))
}

fn find(class: &str, method: &str) -> (&'static ClassEntry, &'static MethodEntry) {
    let entry = find_class(class);
    match entry.method(method) {
        Some(found) if found.kind != Kind::Workflow => (entry, found),
        Some(_) => refuse(&format!("run the workflow {class}.{method}")),
        None => refuse(&format!(
            "call {class}.{method}, which is not in this crate"
        )),
    }
}

fn new_run(class: &ClassEntry, id: Option<&str>, kind: Kind) -> Run {
    Run {
        class: class.name.to_owned(),
        id: id.map(str::to_owned),
        kind,
        before: None,
        has_changed_others: false,
        tentative: BTreeMap::new(),
        user: None,
        is_visitor: false,
        is_for_client: false,
        calling_class: None,
    }
}

/// Applies the rules for end users.
fn admit(
    class: &'static ClassEntry,
    id: Option<&str>,
    method: &MethodEntry,
    user: Option<&Identity>,
) -> Result<(), Error> {
    let name = method.name;
    if user.is_none() && !method.public_options.contains(&"visitors") {
        return Err(problem(
            "unauthenticated",
            &format!("{name} is not open to visitors"),
        ));
    }
    let rule = match (method.public, class.authorize) {
        (Some(Public::Function), _) => return Ok(()),
        (Some(Public::Method), Some(rule)) => rule,
        (Some(Public::Method), None) => {
            return Err(problem("denied", "the class has no `authorize`"));
        }
        _ => {
            return Err(problem(
                "denied",
                &format!("{name} is not public for users"),
            ));
        }
    };

    let run = Run {
        user: user.cloned(),
        is_visitor: user.is_none(),
        calling_class: with(|world| world.runs.last().map(|run| run.class.clone())),
        ..new_run(class, id, Kind::ReadOnly)
    };
    let ask = || Ok(rule(user.cloned().map(Into::into).as_ref(), name));
    match in_turn(class, run, ask) {
        Ok(true) => Ok(()),
        _ => Err(problem("denied", "`authorize` has refused the user")),
    }
}

fn run_method(
    class: &'static ClassEntry,
    method: &MethodEntry,
    run: Run,
    payload: &[u8],
) -> Result<Vec<u8>, Error> {
    let arguments = arguments_of(method, payload)?;
    let body = || (method.run)(arguments).map_err(Error::Failed);
    in_turn(class, run, body).map(String::into_bytes)
}

/// Puts the arguments of a stub into the order of the method's parameters, as the host does.
fn arguments_of(method: &MethodEntry, payload: &[u8]) -> Result<Vec<Option<String>>, Error> {
    let given: BTreeMap<&str, &RawValue> = serde_json::from_slice(payload).unwrap_or_default();
    let params = || method.params.iter();
    let mut arguments = vec![None; method.params.len()];
    for (name, json) in given {
        let exact = params().position(|param| *param == name);
        let index = exact.or_else(|| params().position(|param| letters(param) == letters(name)));
        let Some(index) = index else {
            let known = method.params.join(", ");
            let detail = format!("{name}: unknown parameter, expected {known}");
            return Err(problem("invalid", &detail));
        };
        arguments[index] = Some(json.get().to_owned());
    }
    Ok(arguments)
}

/// Runs `body`. If it fails, its object is as before, and for an atomic method all objects are.
fn in_turn<T>(
    class: &'static ClassEntry,
    run: Run,
    body: impl FnOnce() -> Result<T, Error>,
) -> Result<T, Error> {
    let key = run.id.clone().map(|id| (run.class.clone(), id));
    let is_atomic = run.kind == Kind::Atomic;
    let all_before = with(|world| {
        world.runs.push(run);
        world.run().before = key.is_some().then(|| without_expired(world).clone());
        is_atomic.then(|| world.objects.clone())
    });

    let ended = catch_unwind(AssertUnwindSafe(|| {
        let _turn = turn::begin(class.name, class.name.to_owned());
        body()
    }));

    let run = with(|world| world.runs.pop()).expect("it was pushed");
    let mut result = ended.unwrap_or_else(|panic| Err(failure_of(panic)));
    let in_transaction = with(|world| world.runs.iter().any(|run| run.kind == Kind::Atomic));
    if result.is_err() && in_transaction && run.has_changed_others {
        refuse("undo a call of an atomic method that has changed further objects before it failed");
    }

    let has_changed = |world: &mut World| {
        let own = key.as_ref().and_then(|key| world.objects.get(key));
        run.has_changed_others || own != run.before.as_ref()
    };
    // An atomic method is checked as a whole.
    if result.is_ok()
        && !in_transaction
        && with(has_changed)
        && let Err(violation) = queries::check_unique()
    {
        result = Err(Error::Problem(violation));
    }

    with(|world| {
        match (result.is_ok(), all_before) {
            (true, _) => {}
            (false, Some(objects)) => world.objects = objects,
            (false, None) => world.objects.extend(key.clone().zip(run.before.clone())),
        }
        let has_changed = has_changed(world);
        if let Some(caller) = world.runs.last_mut() {
            caller.has_changed_others |= has_changed;
        }
    });
    result
}

/// Deletes the fields of the current object whose time has come, and returns it.
fn without_expired(world: &mut World) -> &Object {
    let now = world.now();
    let object = world.object();
    for (key, _) in object.expirations.extract_if(.., |_, due| *due <= now) {
        object.fields.remove(&key);
    }
    // A field that did not exist at the end of its turn has got no expiry.
    let fields = &object.fields;
    object.expirations.retain(|key, _| fields.contains_key(key));
    object
}

fn failure_of(panic: Box<dyn Any + Send>) -> Error {
    if with(|world| world.has_refused) {
        resume_unwind(panic);
    }
    if let Some(Propagated(json)) = panic.downcast_ref() {
        return Error::Failed(json.clone());
    }
    if let Some(problem) = panic.downcast_ref::<Problem>() {
        return Error::Problem(problem.clone());
    }
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    problem("trap", text.unwrap_or("the method has panicked"))
}

fn problem(code: &str, detail: &str) -> Error {
    Error::Problem(Problem {
        code: code.to_owned(),
        detail: detail.to_owned(),
    })
}
