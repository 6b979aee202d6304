//! The ways to reach a class from code.

use crate::calls::{Address, Callee, Checked, Due, Message, Remote, Timer};
use crate::context::ObjectRef;
use crate::query::{Object, Query};
use crate::task::Task;

/// Calls, messages, timers, tasks and queries. Each class and each [`interface`](crate::interface)
/// has these functions, once this trait is imported.
///
/// Most return a value with the methods of the class, so the compiler checks names and types.
///
/// ```
/// use std::time::Duration;
///
/// use oprc::{Class, Due, Outcome};
///
/// #[oprc::interface]
/// trait Stock {
///     fn take(&mut self, count: u32) -> Result<u64, String>;
/// }
///
/// #[oprc::class]
/// #[derive(Default)]
/// struct Order {
///     price: u64,
/// }
///
/// #[oprc::methods]
/// impl Order {
///     pub fn place(&mut self) -> Result<(), String> {
///         Self::timer("expiry", Duration::from_secs(600)).expire();
///         Stock::message("cup", Due::Now).take(1);
///         Stock::message("pot", Self::REPLIES.taken).take(1);
///         self.price = Stock::at("tea").take(2)?;
///         Ok(())
///     }
///
///     fn taken(&mut self, outcome: Outcome<u64>) {
///         self.price += outcome.result.unwrap_or(0);
///     }
///
///     #[private]
///     fn expire(&mut self) {
///         oprc::delete_object();
///     }
/// }
/// ```
///
/// If your class has a function with one of these names, write `<Order as Class>::timer`.
pub trait Class: Callee + Sized {
    /// Returns an object whose methods wait for the result, and return what they declare.
    ///
    /// Any other failure ends this method too, like an exception that it does not catch. A call is
    /// committed when its result arrives, also if this method fails later. So make calls last, or
    /// mark this method as `#[atomic]`.
    ///
    /// In a call for a user, the object's `authorize` decides about each `#[public]` method, unless
    /// `allow.as_class` in the manifest lists it.
    #[must_use = "call a method"]
    fn at(id: impl Address) -> Self::Methods<Remote> {
        Self::methods_on(Remote::Object(id.of::<Self>()))
    }

    /// Like [`Self::at`], but each method returns the other failures as a
    /// [`CallError`](crate::CallError). An id that no object can have is the problem `invalid`.
    #[must_use = "call a method"]
    fn try_at(id: impl Address) -> Self::Methods<Checked<Remote>> {
        Self::methods_on(Checked(Remote::Object(id.of::<Self>())))
    }

    /// Like [`Self::at`], with only the rights of the client that this call came from: it reaches
    /// no method that is not `#[public]`.
    #[must_use = "call a method"]
    fn as_caller(id: impl Address) -> Self::Methods<Remote> {
        Self::methods_on(Remote::ObjectAsCaller(id.of::<Self>()))
    }

    /// Like [`Self::as_caller`], but each method returns a refusal and the other failures as a
    /// [`CallError`](crate::CallError).
    #[must_use = "call a method"]
    fn try_as_caller(id: impl Address) -> Self::Methods<Checked<Remote>> {
        Self::methods_on(Checked(Remote::ObjectAsCaller(id.of::<Self>())))
    }

    /// Like [`Self::at`], for the functions of the class, which run without an object.
    #[must_use = "call a function"]
    fn functions() -> Self::Functions<Remote> {
        Self::functions_on(Remote::Functions(Self::deployed_name()))
    }

    /// Like [`Self::try_at`], for the functions of the class.
    #[must_use = "call a function"]
    fn try_functions() -> Self::Functions<Checked<Remote>> {
        Self::functions_on(Checked(Remote::Functions(Self::deployed_name())))
    }

    /// Returns an object whose methods send a durable message: the method runs later, exactly once,
    /// if this method succeeds.
    ///
    /// `delivery` says when: it is a [`Due`], a `Duration` or a `SystemTime`. Or it is a
    /// [`Reply`](crate::Reply); the message is then due at once.
    #[must_use = "call the method that is to run"]
    fn message<D>(id: impl Address, delivery: D) -> Self::Methods<Message<D>> {
        let to = id.of::<Self>();
        Self::methods_on(Message { to, delivery })
    }

    /// Returns this object, whose methods set a timer: a message to itself. It replaces the timer
    /// with the same key, if that is not due yet. [`cancel_timer`](crate::cancel_timer) ends it.
    #[must_use = "call the method that is to run"]
    fn timer(key: impl Into<String>, due: impl Into<Due>) -> Self::Methods<Timer> {
        Self::methods_on(Timer {
            class: Self::deployed_name(),
            key: key.into(),
            due: due.into(),
        })
    }

    /// Returns the [tasks](crate::task) of this object's class. Calling one starts it, if this
    /// method succeeds.
    #[must_use = "call the task that is to run"]
    fn start<R>(task: Task<R>) -> Self::Tasks<Task<R>> {
        crate::task::check_own_class::<Self>();
        Self::tasks_on(task)
    }

    /// Returns a query for all objects of the class.
    fn query() -> Query<Self> {
        Query::new(Self::deployed_name())
    }

    /// Returns the stored state of one object, to ask whether it exists or to read its fields. The
    /// class needs no method for that.
    fn object(id: impl Address) -> Object<Self> {
        let ObjectRef { class, id } = id.of::<Self>();
        Object(Query::new(class).ids([id]))
    }
}

impl<C: Callee> Class for C {}
