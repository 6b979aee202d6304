//! The queries and unique indexes of a unit test. Before each use of the
//! [`evaluator`](super::evaluator), the test updates a copy of its objects there.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{LazyLock, Mutex, PoisonError};

use super::evaluator::{self, Action, ObjectChange, Reply, Request};
use super::world::{Object, World, end_call, fail, with};
use crate::bindings::odgm::objects::Problem;
use crate::registry::Kind;

/// The copies of tests that have ended. A new copy costs a deployment, so tests reuse them.
static IDLE: Mutex<Vec<Replica>> = Mutex::new(Vec::new());
static REPLICAS: AtomicU32 = AtomicU32::new(0);

/// Whether the manifest may have a unique index. Without one, only a query starts the evaluator.
static MAY_HAVE_UNIQUE: LazyLock<bool> = LazyLock::new(|| {
    let manifest = std::fs::read_to_string("oprc.toml").unwrap_or_default();
    let manifest = manifest.replace([' ', '\t', '"', '\''], "");
    let mut lines = manifest.lines();
    lines.any(|line| !line.starts_with('#') && line.contains("unique=true"))
});

thread_local! {
    static OWN: RefCell<Lease> = const { RefCell::new(Lease(None)) };
}

/// A set of objects in the evaluator.
struct Replica {
    number: u32,
    /// The fields that the evaluator has, by class and id.
    objects: BTreeMap<(String, String), BTreeMap<String, Vec<u8>>>,
}

/// The replica of this thread's test. It becomes idle when the thread ends.
struct Lease(Option<Replica>);

impl Drop for Lease {
    fn drop(&mut self) {
        let mut idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner);
        idle.extend(take(&mut self.0));
    }
}

/// Runs a query. It sees the uncommitted writes of the innermost run, and those of the atomic
/// method that this run belongs to.
pub(super) fn run(class: &str, request: &str) -> Result<String, Problem> {
    let waiting = with(|world| {
        let atomic = world.runs.iter().position(|run| run.kind == Kind::Atomic);
        atomic.unwrap_or(world.runs.len().saturating_sub(1))
    });
    match send(waiting, Action::Query { class, request }) {
        Reply::Done(result) => Ok(result),
        Reply::Malformed(detail) => Err(problem("invalid", detail)),
        Reply::Unusable(reason) => fail(&reason),
        // The arguments of a call can cause this one, for example with a wrong cursor.
        Reply::Problem { code, detail, .. } if code == "invalid" => {
            end_call(problem(&code, detail))
        }
        Reply::Problem { code, detail, hint } => fail(&format!(
            "the query of {class} has failed with {code}: {detail}\nhint: {hint}"
        )),
    }
}

/// Checks the unique indexes after a run that is about to commit has left the stack.
pub(super) fn check_unique() -> Result<(), Problem> {
    if !*MAY_HAVE_UNIQUE {
        return Ok(());
    }
    match send(with(|world| world.runs.len()), Action::CheckUnique) {
        Reply::Done(_) => Ok(()),
        Reply::Malformed(reason) | Reply::Unusable(reason) => fail(&reason),
        Reply::Problem { code, detail, .. } => Err(problem(&code, detail)),
    }
}

fn problem(code: &str, detail: String) -> Problem {
    let code = code.to_owned();
    Problem { code, detail }
}

/// Runs an action on the test's objects, without the writes of the `waiting` outermost runs.
fn send(waiting: usize, action: Action<'_>) -> Reply {
    let request = OWN.with_borrow_mut(|lease| {
        let replica = lease.0.get_or_insert_with(Replica::idle_or_new);
        Request {
            world: replica.number,
            changes: with(|world| replica.update(world, waiting)),
            action,
        }
    });
    evaluator::send(&request).unwrap_or_else(Reply::Unusable)
}

impl Replica {
    fn idle_or_new() -> Self {
        let idle = IDLE.lock().unwrap_or_else(PoisonError::into_inner).pop();
        idle.unwrap_or_else(|| Self {
            number: REPLICAS.fetch_add(1, Ordering::Relaxed),
            objects: BTreeMap::new(),
        })
    }

    /// Takes the objects of `world` without their expired fields, and returns what has changed.
    fn update(&mut self, world: &mut World, waiting: usize) -> Vec<ObjectChange> {
        let now = world.now();
        let visible = visible_objects(world, waiting);
        let change = |(class, id): &(String, String), fields| ObjectChange {
            class: class.clone(),
            id: id.clone(),
            fields,
        };

        let deleted = self
            .objects
            .extract_if(.., |key, _| !visible.contains_key(key));
        let mut changes: Vec<_> = deleted.map(|(key, _)| change(&key, None)).collect();
        for (key, object) in visible {
            let fields = || {
                object
                    .fields
                    .iter()
                    .filter(|(key, _)| !object.has_expired(key, now))
            };
            if self
                .objects
                .get(key)
                .is_some_and(|sent| sent.iter().eq(fields()))
            {
                continue;
            }
            let text = |value| String::from_utf8_lossy(value).into_owned();
            let texts = fields().map(|(key, value)| (key.clone(), text(value)));
            changes.push(change(key, Some(texts.collect())));
            let copies = fields().map(|(key, value)| (key.clone(), value.clone()));
            self.objects.insert(key.clone(), copies.collect());
        }
        changes
    }
}

/// The existing objects. Those of the `waiting` outermost runs have their committed state.
fn visible_objects(world: &World, waiting: usize) -> BTreeMap<&(String, String), &Object> {
    let committed = |(class, id): &(String, String)| {
        let mut runs = world.runs[..waiting].iter();
        let run = runs.find(|run| run.class == *class && run.id.as_ref() == Some(id))?;
        run.before.as_ref()
    };
    let objects = world.objects.iter();
    let objects = objects.map(|(key, object)| (key, committed(key).unwrap_or(object)));
    objects.filter(|(_, object)| object.exists).collect()
}
