//! Calls that wait for their result.

use super::answer::{Answer, CallError, decode};
use super::target::Target;
use crate::bindings::odgm::types::ObjectRef;
use crate::host::objects;
use crate::state::own_writes;

/// The characters of an id that an error shows. The host truncates a long message, and must find
/// the problem's detail at its end to report an impossible id as `invalid`.
const SHOWN_ID_CHARS_MAX: usize = 256;

/// The target of calls that return what their method declares, and otherwise end their caller.
#[derive(Debug, Clone)]
pub enum Remote {
    /// The methods of an object.
    Object(ObjectRef),
    /// The same with only the rights of the client.
    ObjectAsCaller(ObjectRef),
    /// The functions of the class with this name.
    Functions(String),
}

/// The target of calls that also return the failures which their method does not declare.
#[derive(Debug, Clone)]
pub struct Checked<T>(pub(crate) T);

impl Remote {
    fn call<A: Answer>(&self, method: &str, payload: &[u8]) -> Result<A::Declared, CallError> {
        let ended = own_writes::call(|| match self {
            Self::Object(object) => objects::invoke(object, method, payload),
            Self::ObjectAsCaller(object) => objects::invoke_as_caller(object, method, payload),
            Self::Functions(class) => objects::call(class, method, payload),
        });
        decode::<A>(method, ended)
    }
}

impl<A: Answer> Target<A> for Remote {
    type Output = A::Declared;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> A::Declared {
        self.call::<A>(method, &payload).unwrap_or_else(|error| {
            error.end_caller(&match self {
                Self::Object(object) | Self::ObjectAsCaller(object) => {
                    format!(
                        "{}/{:.SHOWN_ID_CHARS_MAX$}.{method}",
                        object.class, object.id
                    )
                }
                Self::Functions(class) => format!("{class}.{method}"),
            })
        })
    }
}

impl<A: Answer> Target<A> for Checked<Remote> {
    type Output = Result<A::Declared, CallError>;

    fn invoke(&self, method: &'static str, payload: Vec<u8>) -> Self::Output {
        self.0.call::<A>(method, &payload)
    }
}
