//! What connects the stub of a class with the places that its calls go to.

use crate::bindings::odgm::types::ObjectRef;
use crate::turn;

/// A class whose methods can be called. `#[oprc::methods]` and `#[oprc::interface]` implement it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no methods that can be called",
    note = "add `#[oprc::methods]` to its `impl`; for a class of another project, declare a trait with `#[oprc::interface]`"
)]
pub trait Callee: 'static {
    /// Its name in the source.
    const NAME: &'static str;
    /// The stub with its methods and workflows.
    type Methods<T>;
    /// The stub with its functions.
    type Functions<T>;
    /// The stub with its tasks.
    type Tasks<T>;

    fn methods_on<T>(target: T) -> Self::Methods<T>;
    fn functions_on<T>(target: T) -> Self::Functions<T>;
    fn tasks_on<T>(target: T) -> Self::Tasks<T>;

    /// Returns the name under which it is deployed.
    fn deployed_name() -> String {
        turn::deployed_name(Self::NAME)
    }
}

/// Where the calls of a stub go, for methods that end with the [`Answer`](super::Answer) `A`.
pub trait Target<A> {
    /// What the method of the stub returns.
    type Output;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> Self::Output;
}

/// A target that does not wait in the caller's turn.
#[diagnostic::on_unimplemented(
    message = "a call cannot wait for a workflow",
    note = "start it with `Class::message(id, Due::Now)`, as a step with `flow.call`, or in a test with `server.workflow`"
)]
pub trait StartsWorkflows {}

/// No target has it. It explains why a stub refuses a function of its class.
#[diagnostic::on_unimplemented(
    message = "this is a helper, which only Rust code can call",
    note = "make it `pub`; or mark it with `#[private]` if timers and messages may call it, but no client"
)]
pub trait IsHelper {}

/// The id of an object. An [`ObjectRef`] also names the class, if only the running code knows that.
pub trait Address {
    #[doc(hidden)]
    fn of<C: Callee>(self) -> ObjectRef;
}

impl<T: AsRef<str>> Address for T {
    fn of<C: Callee>(self) -> ObjectRef {
        ObjectRef {
            class: C::deployed_name(),
            id: self.as_ref().to_owned(),
        }
    }
}

impl Address for ObjectRef {
    fn of<C: Callee>(self) -> ObjectRef {
        self
    }
}
