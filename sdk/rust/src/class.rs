//! Calls, messages and timers with the types of a class.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::object::{self, CallError, Delivery, Due, Object, with_typed_error};

/// Declares methods of a class, so that the compiler checks their calls.
///
/// ```no_run
/// use oprc_sdk::{CallError, Due, Reply, message, remote};
///
/// oprc_sdk::class! {
///     /// The name is that of the deployed class.
///     pub struct Stock {
///         fn take(count: u32) -> Result<u64, String>;
///         fn put_back(count: u32);
///     }
/// }
///
/// let price: Result<u64, CallError<String>> = remote::<Stock>("tea").take(2);
/// message::<Stock>("tea", Due::Now).put_back(2);
/// message::<Stock>("tea", Reply::to("taken").key("tea")).take(2);
/// ```
///
/// The signatures are those of the class's trait `Guest`. Declare only the methods that you call.
/// Arguments and results travel as JSON, so a record, variant or enum needs
/// `#[serde(rename_all = "kebab-case")]`, and a `list<u8>` is [`Bytes`](crate::Bytes).
///
/// The functions and tasks in `[class.external]` of the manifest are declared in the same way.
/// Their members have the names that the worker uses.
///
/// In a test with a server, `Stock(server.object("Stock"))` has the same methods.
#[macro_export]
macro_rules! class {
    ($($(#[$attribute:meta])* $visibility:vis struct $class:ident { $($methods:tt)* })*) => {$(
        $(#[$attribute])*
        $visibility struct $class<CallTarget = $crate::Object>(pub CallTarget);

        impl $crate::Class for $class {
            const NAME: &'static str = stringify!($class);
            type Methods<CallTarget> = $class<CallTarget>;

            fn methods<CallTarget>(target: CallTarget) -> $class<CallTarget> {
                $class(target)
            }
        }

        impl<CallTarget: $crate::Target> $class<CallTarget> {
            $crate::class_methods!($($methods)*);
        }
    )*};
}

/// The methods of [`class!`]. A method without a `Result` gets the error type `Json`.
#[doc(hidden)]
#[macro_export]
macro_rules! class_methods {
    () => {};
    (
        $(#[$attribute:meta])* fn $name:ident($($argument:ident: $type:ty),* $(,)?) -> Result<$result:ty, $error:ty>;
        $($rest:tt)*
    ) => {
        $(#[$attribute])*
        pub fn $name(&self, $($argument: $type),*) -> CallTarget::Output<$result, $error> {
            $crate::Target::invoke(&self.0, &$crate::wit_name(stringify!($name)), ($($argument,)*))
        }

        $crate::class_methods!($($rest)*);
    };
    ($(#[$attribute:meta])* fn $name:ident $arguments:tt $(-> $result:ty)?; $($rest:tt)*) => {
        $crate::class_methods!(
            $(#[$attribute])* fn $name $arguments -> Result<$crate::class_methods!(@result $($result)?), $crate::Json>;
            $($rest)*
        );
    };
    (@result) => { () };
    (@result $result:ty) => { $result };
}

/// A class that [`class!`] has declared.
pub trait Class {
    /// The name of the deployed class.
    const NAME: &'static str;
    /// The declared methods, for calls to a `T`.
    type Methods<T>;

    /// Returns the methods for calls to `target`.
    fn methods<T>(target: T) -> Self::Methods<T>;
}

/// Where the calls of declared methods go.
pub trait Target {
    /// What a call returns, if the method has the result `R` and the error `E`.
    type Output<R, E>;

    /// Calls the method with this name in WIT.
    ///
    /// # Panics
    /// If the result is not an `R`, or the error is not an `E`.
    fn invoke<R: DeserializeOwned, E: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Self::Output<R, E>;
}

/// Returns an object whose methods wait for the result, like [`Object::call`].
pub fn remote<C: Class>(id: impl Into<String>) -> C::Methods<Object> {
    C::methods(Object::new(C::NAME, id))
}

/// Returns the functions of a class, which run without an object.
pub fn functions<C: Class>() -> C::Methods<Functions> {
    C::methods(Functions { class: C::NAME })
}

/// Returns an object whose methods send a durable message, like [`Object::send`].
pub fn message<C: Class>(
    id: impl Into<String>,
    delivery: impl Into<Delivery>,
) -> C::Methods<Message> {
    C::methods(Message {
        to: Object::new(C::NAME, id),
        delivery: delivery.into(),
    })
}

/// Returns this object, whose methods set a timer, like [`set_timer`](crate::set_timer).
pub fn timer<C: Class>(key: impl Into<String>, due: Due) -> C::Methods<Timer> {
    let key = key.into();
    C::methods(Timer { key, due })
}

/// The target of [`functions`].
pub struct Functions {
    class: &'static str,
}

/// The target of [`message`].
pub struct Message {
    to: Object,
    delivery: Delivery,
}

/// The target of [`timer`].
pub struct Timer {
    key: String,
    due: Due,
}

impl Target for Object {
    type Output<R, E> = Result<R, CallError<E>>;

    fn invoke<R: DeserializeOwned, E: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Self::Output<R, E> {
        self.call_typed(method, &arguments)
    }
}

impl Target for Functions {
    type Output<R, E> = Result<R, CallError<E>>;

    fn invoke<R: DeserializeOwned, E: DeserializeOwned>(
        &self,
        function: &str,
        arguments: impl Serialize,
    ) -> Self::Output<R, E> {
        let result = object::call_function(self.class, function, &arguments);
        with_typed_error(function, result)
    }
}

impl Target for Message {
    type Output<R, E> = ();

    fn invoke<R, E>(&self, method: &str, arguments: impl Serialize) {
        self.to.send(self.delivery.clone(), method, arguments);
    }
}

impl Target for Timer {
    type Output<R, E> = ();

    fn invoke<R, E>(&self, method: &str, arguments: impl Serialize) {
        object::set_timer(&self.key, self.due, method, arguments);
    }
}

/// Returns the name in WIT: `put-back` for `put_back`, `type` for `type_` and `r#type`.
#[doc(hidden)]
pub fn wit_name(name: &str) -> String {
    let name = name.trim_start_matches("r#").trim_end_matches('_');
    name.replace('_', "-")
}

#[cfg(test)]
mod tests {
    use super::*;

    class! {
        struct Stock {
            /// Has a comment.
            fn take_all(item: &str, count: u32) -> Result<u64, (String, u32)>;
            fn r#type() -> Vec<String>;
            fn put_back(count: u32,);
        }
    }

    /// Returns the call as text, with the types that it expects.
    struct Echo;

    impl Target for Echo {
        type Output<R, E> = (String, Option<Result<R, E>>);

        fn invoke<R, E>(&self, method: &str, arguments: impl Serialize) -> Self::Output<R, E> {
            let payload = object::to_payload(method, &arguments);
            let call = format!("{method}{}", String::from_utf8_lossy(&payload));
            (call, None)
        }
    }

    #[test]
    fn declared_methods_have_the_names_of_wit() {
        let stock = Stock(Echo);
        let (call, _): (_, Option<Result<u64, (String, u32)>>) = stock.take_all("tea", 2);
        assert_eq!(call, r#"take-all["tea",2]"#);
        let (call, _): (_, Option<Result<Vec<String>, _>>) = stock.r#type();
        assert_eq!(call, "type");
        let (call, _): (_, Option<Result<(), _>>) = stock.put_back(3);
        assert_eq!(call, "put-back[3]");
        assert_eq!(<Stock as Class>::NAME, "Stock");
    }

    #[test]
    fn error_of_a_method_gets_its_declared_type() {
        let failed = Err::<(), _>(CallError::Method(r#"["tea",3]"#.to_owned()));
        let typed = CallError::Method(("tea".to_owned(), 3));
        assert_eq!(with_typed_error("take-all", failed), Err(typed));
    }

    #[test]
    fn error_of_another_type_is_a_problem() {
        let failed = Err::<(), _>(CallError::Method("3".to_owned()));
        let Err(CallError::<bool>::Problem { code, detail }) = with_typed_error("pay", failed)
        else {
            panic!("3 is no bool");
        };
        assert_eq!(code, "function-error");
        assert!(
            detail.starts_with("the error of pay is no bool"),
            "{detail}"
        );
    }
}
