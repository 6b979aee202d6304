//! Workflows: methods that wait for days, while their object answers other calls. A workflow takes
//! a [`Flow`] in place of `self`, and gets the state of its object in its steps.
//!
//! ```
//! use std::time::Duration;
//!
//! use oprc::workflow::{self, Flow, StepError};
//!
//! #[oprc::interface]
//! trait Stock {
//!     fn take(&mut self, count: u32) -> Result<u64, String>;
//!     fn put_back(&mut self, count: u32);
//! }
//!
//! #[oprc::class]
//! #[derive(Default)]
//! struct Order {
//!     parcel: String,
//! }
//!
//! #[oprc::methods]
//! impl Order {
//!     pub fn checkout(flow: &Flow<Self>, count: u32) -> Result<u64, StepError> {
//!         let price = flow.call::<Stock>("reserve", "tea").take(count).wait()?;
//!         match flow.signal::<String>("shipped", Some(Duration::from_hours(72))).wait() {
//!             Ok(parcel) => flow.step("close", |order| order.parcel = parcel.clone()),
//!             Err(error) => {
//!                 flow.call::<Stock>("release", "tea").put_back(count).wait()?;
//!                 return Err(error);
//!             }
//!         }
//!         Ok(price)
//!     }
//!
//!     pub fn shipped(&mut self, parcel: &str) {
//!         workflow::signal("shipped", parcel);
//!     }
//! }
//! ```
//!
//! If it returns a [`StepError`], the workflow ends with that failure. One with an error of its own
//! returns `Result<Result<T, E>, StepError>`. The changes of steps stay in all these cases.
//!
//! **Each wait ends the turn.** Later the method runs again from its beginning, in the newest code,
//! and the steps that have ended return their recorded results. So each step has its own name. The
//! clock and the system's random numbers are replayed too. The configuration and queries belong in
//! [`Flow::step`]: a use outside a step pauses the workflow at its next wait, and names the line.
//! HTTP requests belong in a [task](Flow::task).
//!
//! A replay that does not reach the same steps with the same arguments pauses before it sends
//! anything. New code declares its changes with [`Flow::patched`], [`Flow::removed`] and
//! [`Flow::renamed`]. A replay skips the bodies of local steps, so they must pass on what they
//! compute as their value. That includes the state of a generator such as `rand::rng()`: outside
//! steps, use `getrandom` or `uuid`. The `HashMap` and `HashSet` of the standard library have the
//! same order in each replay.

mod hash_keys;
mod steps;

use std::borrow::Borrow;
use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;

use self::hash_keys::HashKeys;
use self::steps::{Kind, Steps, flush_output};
use crate::bindings::odgm::types::{Failure, ObjectRef};
use crate::bindings::odgm::workflows::{self, Completion};
use crate::calls::{Address, Answer, Callee, Due, StartsWorkflows, Target};
use crate::duration::milliseconds;
use crate::state::{self, State};
use crate::value::{self, Value, to_json};
use crate::{access, host, task};

/// The return type of a workflow.
#[doc(hidden)]
#[diagnostic::on_unimplemented(
    message = "a workflow must return a `Result<_, StepError>`",
    note = "with an error of its own, that is `Result<Result<T, E>, StepError>`"
)]
pub trait WorkflowResult {
    /// What another method would return.
    type Returned;

    fn into_result(self) -> Result<Self::Returned, StepError>;
}

#[diagnostic::do_not_recommend]
impl<T> WorkflowResult for Result<T, StepError> {
    type Returned = T;

    fn into_result(self) -> Self {
        self
    }
}

/// Runs the body of a workflow, and returns its value. If the body returns the failure of a step,
/// the workflow ends with that.
#[doc(hidden)]
pub fn run_workflow<C, R: WorkflowResult>(body: impl FnOnce(&Flow<C>) -> R) -> R::Returned {
    let flow = Flow {
        steps: RefCell::default(),
        hash_keys: HashKeys::new(),
        class: PhantomData,
    };
    access::set_outside_step(true);
    let result = body(&flow).into_result();
    access::set_outside_step(false);
    flush_output();

    let value = result.unwrap_or_else(|error| {
        workflows::propagate(&error.step);
        unreachable!("`propagate` ends the turn")
    });
    flow.steps.borrow_mut().finish();
    value
}

/// In any method that writes: sends a signal to all workflows of this object. Each keeps it until
/// it waits for it. Without a workflow, it becomes a dead letter.
pub fn signal(name: &str, value: &(impl Serialize + ?Sized)) {
    host::workflows::signal(name, to_json(name, value).as_bytes(), None);
}

/// Like [`signal`], for only the workflow with this [id](Flow::id).
pub fn signal_one(id: &str, name: &str, value: &(impl Serialize + ?Sized)) {
    host::workflows::signal(name, to_json(name, value).as_bytes(), Some(id));
}

/// In any method that writes: cancels all workflows of this object, with their children. Their
/// calls and tasks go on, and their next sleep, signal or [interruptible](Step::interruptible) step
/// fails. Later steps work as usual.
pub fn cancel() {
    host::workflows::cancel(None);
}

/// Like [`cancel`], for only the workflow with this [id](Flow::id).
pub fn cancel_one(id: &str) {
    host::workflows::cancel(Some(id));
}

/// Begins the steps of a workflow of the class `C`.
///
/// A result that does not have the declared type pauses the workflow, which can then go on in
/// corrected code.
pub struct Flow<C> {
    steps: RefCell<Steps>,
    hash_keys: HashKeys,
    class: PhantomData<fn() -> C>,
}

impl<C: State> Flow<C> {
    /// The id of this workflow.
    pub fn id(&self) -> String {
        workflows::id()
    }

    /// Runs `body` once, with the state of this object as it is then. Later turns get its value
    /// without running it.
    ///
    /// Its changes also stay if that value is an `Err`. It is an `Fn`, because a replay would lose
    /// its assignments to the variables of the workflow: return the value instead.
    pub fn step<T: Value>(&self, name: &str, body: impl Fn(&mut C) -> T) -> T {
        let what = format_args!("the result of the step `{name}`");
        flush_output();
        let json = if let Some(json) = workflows::begin_step(name) {
            accept(name, self.hash_keys.restore(&json));
            json
        } else {
            access::set_outside_step(false);
            let mut json = to_json(what, &state::change(body)).into_bytes();
            self.hash_keys.record(&mut json);
            access::set_outside_step(true);
            flush_output();
            workflows::end_step(&json);
            json
        };
        if json.starts_with(br#"{"Err":"#) {
            workflows::note_failure();
        }
        // Also in the first run, so that it sees the same value as the later ones.
        accept(name, value::parse(what, &json))
    }

    /// Returns an object whose methods begin a step that calls them, exactly once.
    #[must_use = "call a method"]
    pub fn call<D: Callee>(&self, name: &str, id: impl Address) -> D::Methods<CallStep<'_>> {
        D::methods_on(CallStep {
            steps: &self.steps,
            name: name.to_owned(),
            to: id.of::<D>(),
        })
    }

    /// Returns the [tasks](crate::task) of this object's class, which begin a step that runs them.
    /// `D` is `Self`, or the interface of its workers.
    #[must_use = "call the task that is to run"]
    pub fn task<D: Callee>(&self, name: &str) -> D::Tasks<TaskStep<'_>> {
        task::check_own_class::<D>();
        D::tasks_on(TaskStep {
            steps: &self.steps,
            name: name.to_owned(),
        })
    }

    /// Begins a step that ends at a time. Unlike `std::thread::sleep`, it leaves the object free.
    pub fn sleep(&self, name: &str, until: impl Into<Due>) -> Step<'_, ()> {
        workflows::sleep(name, until.into().into());
        Step::begun(&self.steps, name, Kind::Wait)
    }

    /// Begins a step that takes the oldest [`signal`] with its name. Without one, it fails after
    /// the `timeout`.
    pub fn signal<T: Value>(&self, name: &str, timeout: Option<Duration>) -> Step<'_, T> {
        self.signal_as(name, name, timeout)
    }

    /// Like [`Self::signal`], with another name for the step. So a loop can wait for the same
    /// signal again.
    pub fn signal_as<T: Value>(
        &self,
        name: &str,
        signal: &str,
        timeout: Option<Duration>,
    ) -> Step<'_, T> {
        workflows::await_signal(name, signal, timeout.map(milliseconds));
        Step::begun(&self.steps, name, Kind::Wait)
    }

    /// Waits for the first of these steps. [`Step::map`] gives their results one type.
    ///
    /// The losers take no signal. With references, as in `flow.race([&answer, &deadline])`, the
    /// code can wait for them again. A loser that is dropped is [abandoned](Step::abandon).
    ///
    /// # Errors
    /// If that step has failed.
    ///
    /// # Panics
    /// If there are no steps.
    pub fn race<'f, T>(
        &'f self,
        steps: impl IntoIterator<Item = impl Borrow<Step<'f, T>>>,
    ) -> Result<T, StepError> {
        let held = Vec::from_iter(steps);
        let steps: Vec<&Step<'f, T>> = held.iter().map(Borrow::borrow).collect();
        assert!(!steps.is_empty(), "a race needs at least one step");

        let names: Vec<_> = steps.iter().map(|step| &*step.handle.name).collect();
        let (winner, end) = self.steps.borrow_mut().race(&names);
        steps[winner].result(&end)
    }

    /// Runs `body`, and holds a cancellation back until it has ended. Sleeps and signals need
    /// that, and children that follow no failure. A cancellation stops no call or task.
    pub fn compensate<T>(&self, body: impl FnOnce() -> T) -> T {
        workflows::begin_compensation();
        let value = body();
        workflows::end_compensation();
        value
    }

    /// Returns whether this workflow takes the new path of the change with this name: false if it
    /// has passed this place in older code.
    #[must_use]
    pub fn patched(&self, name: &str) -> bool {
        workflows::patched(name)
    }

    /// Stands where older code had the step `name`. If this workflow has begun it, it is abandoned.
    pub fn removed(&self, name: &str) {
        flush_output();
        workflows::removed(name);
    }

    /// Stands before the step `new`. If this workflow has begun the step `old`, `new` continues it
    /// or gets its result.
    pub fn renamed(&self, old: &str, new: &str) {
        workflows::renamed(old, new);
    }

    /// Forgets all steps, and runs the method again with `arguments`, a tuple such as `(3, "red")`,
    /// or `()`. The workflow keeps its id, its caller and its waiting signals.
    pub fn continue_as_new(&self, arguments: impl Serialize) -> ! {
        let json = to_json("the arguments of `continue_as_new`", &arguments);
        // no body means no arguments
        let payload = if json == "null" { "" } else { &json };
        self.steps.borrow_mut().finish();
        flush_output();
        workflows::continue_as_new(payload.as_bytes());
        unreachable!("`continue_as_new` ends the turn")
    }
}

/// A step that has begun. To run several at once, begin them all before you wait for one.
///
/// The workflow must wait for it, race it or abandon it. Otherwise it pauses at its return, unless
/// another step has failed meanwhile.
#[must_use = "`wait` for a step, or `abandon` it"]
pub struct Step<'f, T> {
    handle: Handle<'f>,
    read: ReadResult<'f, T>,
}

impl<'f, T: Value> Step<'f, T> {
    fn begun(steps: &'f RefCell<Steps>, name: &str, kind: Kind) -> Self {
        steps.borrow_mut().begin(name, kind);
        Self {
            handle: Handle {
                steps,
                name: name.to_owned(),
                attempts: None,
                timeout_ms: None,
            },
            read: Box::new(|name, json| parse("result", name, json)),
        }
    }
}

impl<T> Step<'_, T> {
    fn result(&self, end: &Completion) -> Result<T, StepError> {
        match &end.outcome {
            Ok(json) => Ok((self.read)(&end.step, json)),
            Err(failure) => {
                self.handle.steps.borrow_mut().fail();
                Err(StepError {
                    step: end.step.clone(),
                    failure: failure.clone(),
                })
            }
        }
    }
}

/// Makes a result from the name of its step and its JSON.
type ReadResult<'f, T> = Box<dyn Fn(&str, &[u8]) -> T + 'f>;

/// The part of a [`Step`] that does not depend on the type of its result.
struct Handle<'f> {
    steps: &'f RefCell<Steps>,
    name: String,
    attempts: Option<u32>,
    timeout_ms: Option<u64>,
}

impl Handle<'_> {
    fn apply_limits(&self) {
        workflows::limit(&self.name, self.attempts, self.timeout_ms);
    }
}

impl Drop for Handle<'_> {
    fn drop(&mut self) {
        self.steps.borrow_mut().release(&self.name);
    }
}

impl<'f, T: 'f> Step<'f, T> {
    /// Waits for the result.
    ///
    /// # Errors
    /// If the step has failed or timed out, or the workflow is cancelled.
    pub fn wait(self) -> Result<T, StepError> {
        let (_, end) = self.handle.steps.borrow_mut().race(&[&self.handle.name]);
        self.result(&end)
    }

    /// Waits for the result, and returns none after a timeout.
    ///
    /// # Errors
    /// If the step has failed, or the workflow is cancelled.
    pub fn wait_or_timeout(self) -> Result<Option<T>, StepError> {
        let Handle { steps, name, .. } = &self.handle;
        let (_, end) = steps.borrow_mut().race(&[name]);
        match &end.outcome {
            Err(failure) if failure.code == "timeout" => Ok(None),
            _ => self.result(&end).map(Some),
        }
    }

    /// For a call or task: pauses the workflow after this number of failed attempts, from 1.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.handle.attempts = Some(attempts);
        self.handle.apply_limits();
        self
    }

    /// For a call or task: stops it after this time, over all attempts. It then fails with
    /// `timeout`, unless it has succeeded.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.handle.timeout_ms = Some(milliseconds(timeout));
        self.handle.apply_limits();
        self
    }

    /// For a call or task: lets a cancellation of the workflow stop it, as it ends a sleep. A task
    /// may then have had a part of its effects.
    pub fn interruptible(self) -> Self {
        workflows::allow_interruption(&self.handle.name);
        self
    }

    /// Gives up the step. Its task or child workflow is cancelled, and it takes no signal. The call
    /// of a method still gets its first attempt.
    pub fn abandon(self) {
        let Handle { steps, name, .. } = &self.handle;
        steps.borrow_mut().abandon(name);
    }

    /// The same step with a converted result.
    pub fn map<U>(self, convert: impl Fn(T) -> U + 'f) -> Step<'f, U> {
        let Self { handle, read } = self;
        Step {
            handle,
            read: Box::new(move |name, json| convert(read(name, json))),
        }
    }
}

/// Why a step has no result.
#[derive(Debug, Clone)]
pub struct StepError {
    step: String,
    failure: Failure,
}

impl StepError {
    /// The name of the step.
    pub fn step(&self) -> &str {
        &self.step
    }

    /// `function-error` for the own error of a method or task, `cancelled` or `timeout`. After any
    /// other failure the host repeats the step.
    pub fn code(&self) -> &str {
        &self.failure.code
    }

    /// The own error of the method or task; none after any other failure. One that is no `E`
    /// pauses the workflow.
    pub fn method_error<E: Value>(&self) -> Option<E> {
        let json = self.failure.error.as_ref()?;
        Some(parse("error", &self.step, json.as_bytes()))
    }
}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure { code, detail, .. } = &self.failure;
        write!(f, "the step `{}` failed: {detail} ({code})", self.step)
    }
}

impl std::error::Error for StepError {}

/// The target of [`Flow::call`].
#[doc(hidden)]
pub struct CallStep<'f> {
    steps: &'f RefCell<Steps>,
    name: String,
    to: ObjectRef,
}

impl<'f, A: Answer> Target<A> for CallStep<'f> {
    type Output = Step<'f, A::Value>;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> Self::Output {
        workflows::call(&self.name, &self.to, method, &payload);
        Step::begun(self.steps, &self.name, Kind::Work)
    }
}

impl StartsWorkflows for CallStep<'_> {}

/// The target of [`Flow::task`].
#[doc(hidden)]
pub struct TaskStep<'f> {
    steps: &'f RefCell<Steps>,
    name: String,
}

impl<'f, A: Answer> Target<A> for TaskStep<'f> {
    type Output = Step<'f, A::Value>;

    fn invoke(&self, function: &'static str, payload: Vec<u8>) -> Self::Output {
        workflows::run_task(&self.name, function, &payload);
        Step::begun(self.steps, &self.name, Kind::Work)
    }
}

/// Parses the result or the error of a step that other code has ended.
fn parse<T: Value>(part: &str, step: &str, json: &[u8]) -> T {
    let what = format_args!("the {part} of the step `{step}`");
    accept(step, value::parse_answer(what, json))
}

/// Pauses the workflow if the value of a step has another type. That is no [`StepError`]:
/// compensation would take a call that has succeeded for one that has failed.
fn accept<T>(step: &str, parsed: Result<T, String>) -> T {
    parsed.unwrap_or_else(|detail| {
        workflows::reject_value(step, &detail);
        unreachable!("`reject_value` ends the turn")
    })
}
