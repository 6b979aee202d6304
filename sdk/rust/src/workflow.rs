//! Workflows: methods that wait for days, while their object answers other calls. The manifest
//! lists them in `workflows`.
//!
//! ```
//! use std::time::Duration;
//!
//! use oprc_sdk::{Field, workflow};
//!
//! oprc_sdk::class! {
//!     struct Stock {
//!         fn take(count: u32) -> Result<u64, String>;
//!         fn put_back(count: u32);
//!     }
//! }
//!
//! const PARCEL: Field<String> = Field::new("parcel");
//! const THREE_DAYS: Duration = Duration::from_secs(3 * 86_400);
//!
//! fn checkout(count: u32) -> u64 {
//!     workflow::run(|flow| {
//!         let price = flow.call::<Stock>("reserve", "tea").take(count).wait()?;
//!         match flow.signal("shipped", Some(THREE_DAYS)).wait() {
//!             Ok(parcel) => flow.step("close", || PARCEL.set(&parcel)),
//!             Err(error) => {
//!                 flow.call::<Stock>("release", "tea").put_back(count).wait()?;
//!                 return Err(error);
//!             }
//!         }
//!         Ok(price)
//!     })
//! }
//!
//! fn shipped(parcel: String) {
//!     workflow::signal("shipped", &parcel);
//! }
//! # shipped("P-1".to_owned());
//! ```
//!
//! **Each wait ends the turn.** Later the method runs again from its beginning, in the newest code,
//! and the steps that have ended return their recorded results. So give each step its own name, and
//! use fields, the time and random numbers only in [`Flow::step`]. A change outside a step fails
//! the next wait. HTTP requests belong in a [task](Flow::task).

use std::cell::RefCell;
use std::fmt;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bindings::oprc::odgm::types::Failure;
use crate::bindings::oprc::odgm::workflows::{self, Completion};
use crate::class::{Class, Target};
use crate::object::{self, Due, Object, to_payload};
use crate::{IS_COMPONENT, abort, require_component, storage};

/// Runs the body of a workflow, and returns its value. If the body returns the failure of a step,
/// the workflow ends with that. A method with an error of its own returns it as `Ok(Err(error))`.
/// The changes of steps stay in all these cases.
///
/// # Panics
/// In a unit test.
pub fn run<T>(body: impl FnOnce(&Flow) -> Result<T, StepError>) -> T {
    require_component(format_args!(
        "a unit test cannot run a workflow; start it on a `testing::TestServer`"
    ));
    let flow = Flow {
        ended: RefCell::default(),
    };
    body(&flow).unwrap_or_else(|error| {
        workflows::propagate(&error.step);
        unreachable!("`propagate` ends the turn")
    })
}

/// In any method: sends a signal to all workflows of this object. Each keeps it until it waits for
/// it.
pub fn signal(name: &str, value: &impl Serialize) {
    send_signal(None, name, value);
}

/// Like [`signal`], for only the workflow with this [id](Flow::id).
pub fn signal_one(id: &str, name: &str, value: &impl Serialize) {
    send_signal(Some(id), name, value);
}

/// In any method: cancels all workflows of this object. The steps that they wait for fail, and
/// later ones work as usual.
pub fn cancel() {
    if IS_COMPONENT {
        workflows::cancel(None);
    }
}

/// Like [`cancel`], for only the workflow with this [id](Flow::id).
pub fn cancel_one(id: &str) {
    if IS_COMPONENT {
        workflows::cancel(Some(id));
    }
}

fn send_signal(id: Option<&str>, name: &str, value: &impl Serialize) {
    let payload = storage::to_json(name, value);
    if IS_COMPONENT {
        workflows::signal(name, &payload, id);
    }
}

/// Begins the steps of a workflow.
///
/// A result that does not have the declared type ends the turn like a panic. The workflow can then
/// go on in corrected code.
pub struct Flow {
    /// The steps that have ended before the code waited for them, in that order.
    ended: RefCell<Vec<Completion>>,
}

impl Flow {
    /// The id of this workflow.
    pub fn id(&self) -> String {
        workflows::id()
    }

    /// Runs `body` once, which can read and change this object. Later turns get its value without
    /// running it.
    ///
    /// Its changes also stay if that value is an `Err`.
    pub fn step<T: Serialize + DeserializeOwned>(&self, name: &str, body: impl FnOnce() -> T) -> T {
        let json = workflows::begin_step(name).unwrap_or_else(|| {
            let json = storage::to_json(&format!("the result of the step `{name}`"), &body());
            workflows::end_step(&json);
            json
        });
        // Also in the first run, so that it sees the same value as the later ones.
        parse("result", name, &json)
    }

    /// Returns an object whose methods begin a step that calls them, exactly once.
    #[must_use = "call a method"]
    pub fn call<C: Class>(&self, name: &str, id: impl Into<String>) -> C::Methods<CallStep<'_>> {
        C::methods(CallStep {
            flow: self,
            name: name.to_owned(),
            to: Object::new(C::NAME, id),
        })
    }

    /// Like [`Self::call`], without a declared class. `arguments` is a tuple such as `(3, "red")`,
    /// or `()`.
    pub fn call_object<R: DeserializeOwned>(
        &self,
        name: &str,
        to: &Object,
        method: &str,
        arguments: impl Serialize,
    ) -> Step<'_, R> {
        workflows::call(name, &to.0, method, &to_payload(method, &arguments));
        self.begun(name)
    }

    /// Returns the functions of this object's class `C`, which begin a step that runs them as a
    /// [task](crate::task).
    #[must_use = "call the function that is to run"]
    pub fn task<C: Class>(&self, name: &str) -> C::Methods<TaskStep<'_>> {
        C::methods(TaskStep {
            flow: self,
            name: name.to_owned(),
        })
    }

    /// Begins a step that ends at a time. Unlike `std::thread::sleep`, it leaves the object free.
    pub fn sleep(&self, name: &str, until: Due) -> Step<'_, ()> {
        workflows::sleep(name, until.into());
        self.begun(name)
    }

    /// Begins a step that takes the oldest [`signal`] with its name. Without one, it fails after
    /// the `timeout`.
    pub fn signal<T: DeserializeOwned>(
        &self,
        name: &str,
        timeout: Option<Duration>,
    ) -> Step<'_, T> {
        self.signal_as(name, name, timeout)
    }

    /// Like [`Self::signal`], with another name for the step. So a loop can wait for the same
    /// signal again.
    pub fn signal_as<T: DeserializeOwned>(
        &self,
        name: &str,
        signal: &str,
        timeout: Option<Duration>,
    ) -> Step<'_, T> {
        workflows::await_signal(name, signal, timeout.map(storage::milliseconds));
        self.begun(name)
    }

    /// Waits for the first of these steps, and drops the others. [`Step::map`] gives their results
    /// one type.
    ///
    /// # Errors
    /// If that step has failed.
    ///
    /// # Panics
    /// If there are no steps.
    pub fn race<'f, T>(
        &'f self,
        steps: impl IntoIterator<Item = Step<'f, T>>,
    ) -> Result<T, StepError> {
        let mut steps = Vec::from_iter(steps);
        assert!(!steps.is_empty(), "a race needs at least one step");
        let (winner, Completion { step, outcome }) = self.first_end(&steps);
        let read = steps.remove(winner).read;
        drop(steps);
        match outcome {
            Ok(json) => Ok(read(&step, &json)),
            Err(failure) => Err(StepError { step, failure }),
        }
    }

    /// Takes the earliest end of one of `steps`, and returns it with the index of its step.
    fn first_end<T>(&self, steps: &[Step<'_, T>]) -> (usize, Completion) {
        let mut ended = self.ended.borrow_mut();
        let mut at = 0;
        loop {
            if at == ended.len() {
                ended.push(workflows::next());
            }
            if let Some(index) = steps.iter().position(|step| step.begun.0 == ended[at].step) {
                return (index, ended.remove(at));
            }
            at += 1;
        }
    }

    fn begun<T: DeserializeOwned>(&self, name: &str) -> Step<'_, T> {
        Step {
            flow: self,
            begun: Begun(name.to_owned()),
            read: Box::new(|name, json| parse("result", name, json)),
        }
    }
}

/// A step that has begun. To run several at once, begin them all before you wait for one.
///
/// Dropping it abandons the step: its task is cancelled, and it takes no signal from then on. A
/// call goes on.
#[must_use = "a step is abandoned unless you `wait` for it"]
pub struct Step<'f, T> {
    flow: &'f Flow,
    begun: Begun,
    read: ReadResult<'f, T>,
}

/// Makes a result from the name of its step and its JSON.
type ReadResult<'f, T> = Box<dyn FnOnce(&str, &[u8]) -> T + 'f>;

/// The name of a step, which is abandoned with this value. That has no effect if the step has
/// ended.
struct Begun(String);

impl Drop for Begun {
    fn drop(&mut self) {
        workflows::abandon(&self.0);
    }
}

impl<'f, T: 'f> Step<'f, T> {
    /// Waits for the result.
    ///
    /// # Errors
    /// If the step has failed or timed out, or the workflow is cancelled.
    pub fn wait(self) -> Result<T, StepError> {
        self.flow.race([self])
    }

    /// The same step with a converted result.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U + 'f) -> Step<'f, U> {
        let Self { flow, begun, read } = self;
        Step {
            flow,
            begun,
            read: Box::new(|name, json| convert(read(name, json))),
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

    /// `function-error` for the own error of a method or task, `cancelled`, `timeout`, or the code
    /// of a problem such as `trap`.
    pub fn code(&self) -> &str {
        &self.failure.code
    }

    /// The own error of the method or task; none after any other failure. One that is no `E` ends
    /// the turn.
    pub fn method_error<E: DeserializeOwned>(&self) -> Option<E> {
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
pub struct CallStep<'f> {
    flow: &'f Flow,
    name: String,
    to: Object,
}

impl<'f> Target for CallStep<'f> {
    type Output<R, E> = Step<'f, R>;

    fn invoke<R: DeserializeOwned, E>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Step<'f, R> {
        self.flow
            .call_object(&self.name, &self.to, method, arguments)
    }
}

/// The target of [`Flow::task`].
pub struct TaskStep<'f> {
    flow: &'f Flow,
    name: String,
}

impl<'f> Target for TaskStep<'f> {
    type Output<R, E> = Step<'f, R>;

    fn invoke<R: DeserializeOwned, E>(
        &self,
        function: &str,
        arguments: impl Serialize,
    ) -> Step<'f, R> {
        workflows::run_task(&self.name, function, &to_payload(function, &arguments));
        self.flow.begun(&self.name)
    }
}

/// Parses the result or the error of a step. Another type is no [`StepError`]: compensation would
/// take a call that has succeeded for one that has failed.
fn parse<T: DeserializeOwned>(part: &str, step: &str, json: &[u8]) -> T {
    object::parse(part, &format!("the step `{step}`"), json).unwrap_or_else(|detail| abort(&detail))
}
