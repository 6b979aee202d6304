//! How a method ends: with its result, or with its own error if it returns a `Result`.

use std::fmt;
use std::marker::PhantomData;

use serde_json::Value as Json;

use crate::bindings::odgm::objects::Error as Refusal;
use crate::failure::{abort, propagate};
use crate::value::{Value, parse_answer, to_json};

/// The return type of a method, taken apart.
pub trait Answer: 'static {
    /// The return type.
    type Declared;
    /// The result.
    type Value: Value;
    /// The own error.
    type Error: Value;
    /// Whether the return type is a `Result`.
    const CAN_FAIL: bool;

    fn split(declared: Self::Declared) -> Result<Self::Value, Self::Error>;

    /// Undoes [`Self::split`]. An error stays one if the return type has no place for it.
    fn join(parts: Result<Self::Value, Self::Error>) -> Result<Self::Declared, Self::Error>;
}

/// The answer of a method that returns a `T`, which is no `Result`.
pub struct Plain<T>(PhantomData<T>);

impl<T: Value> Answer for Plain<T> {
    type Declared = T;
    type Value = T;
    type Error = Json;
    const CAN_FAIL: bool = false;

    fn split(declared: T) -> Result<T, Json> {
        Ok(declared)
    }

    fn join(parts: Result<T, Json>) -> Result<T, Json> {
        parts
    }
}

/// The answer of a method that returns a `Result<T, E>`.
pub struct Fallible<T, E>(PhantomData<(T, E)>);

impl<T: Value, E: Value> Answer for Fallible<T, E> {
    type Declared = Result<T, E>;
    type Value = T;
    type Error = E;
    const CAN_FAIL: bool = true;

    fn split(declared: Result<T, E>) -> Result<T, E> {
        declared
    }

    fn join(parts: Result<T, E>) -> Result<Result<T, E>, E> {
        Ok(parts)
    }
}

/// Finds the [`Answer`] of a return type, given `Probe::<Self>::IS_RESULT`. A macro sees only the
/// name of a type, which can be an alias.
pub trait Classify<const IS_RESULT: bool> {
    type Answer;
}

impl<T> Classify<false> for T {
    type Answer = Plain<T>;
}

impl<T, E> Classify<true> for Result<T, E> {
    type Answer = Fallible<T, E>;
}

/// Tells whether `T` is a `Result`: an inherent constant hides that of [`NotResult`].
pub struct Probe<T>(PhantomData<T>);

impl<T, E> Probe<Result<T, E>> {
    pub const IS_RESULT: bool = true;
}

/// See [`Probe`].
pub trait NotResult {
    const IS_RESULT: bool = false;
}

impl<T> NotResult for Probe<T> {}

/// Returns the JSON of the result or of the own error of a method.
pub fn encode<A: Answer>(method: &str, returned: A::Declared) -> Result<String, String> {
    match A::split(returned) {
        Ok(value) => Ok(to_json(format_args!("the result of {method}"), &value)),
        Err(error) => Err(to_json(format_args!("the error of {method}"), &error)),
    }
}

/// Why a call has not returned what its method declares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallError {
    /// The method could not run or was aborted, and has stored nothing.
    Problem {
        /// A stable code, such as `not-found` or `denied`.
        code: String,
        /// A description for people.
        detail: String,
    },
    /// The method has failed with an error that it does not declare, and has stored nothing. That
    /// can be the error of another method, which it has passed on.
    UndeclaredError(Json),
    /// The method **has succeeded** and stored its writes, but its result does not have the
    /// declared type. The text describes the difference.
    UnexpectedResult(String),
}

/// The code of the problem with which a unique index refuses a write.
pub(super) const UNIQUE_VIOLATION: &str = "unique-violation";

impl CallError {
    /// Returns whether a unique index has refused the method's writes, because another object has
    /// the value.
    pub fn is_unique_violation(&self) -> bool {
        matches!(self, Self::Problem { code, .. } if code == UNIQUE_VIOLATION)
    }

    /// Returns the name of the unique index that has refused the method's writes.
    pub fn violated_index(&self) -> Option<&str> {
        match self {
            Self::Problem { detail, .. } if self.is_unique_violation() => {
                let (_, name) = detail.rsplit_once("the unique index ")?;
                name.split(' ').next()
            }
            _ => None,
        }
    }

    /// Ends the caller, like an exception that it does not catch.
    pub(crate) fn end_caller(&self, callee: &str) -> ! {
        match self {
            Self::UndeclaredError(error) => propagate(&error.to_string()),
            _ => abort(&format!("the call of {callee} has no result: {self}")),
        }
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Problem { code, detail } => write!(f, "{detail} ({code})"),
            Self::UndeclaredError(error) => write!(f, "the method returned {error}"),
            Self::UnexpectedResult(detail) => write!(f, "the method succeeded, but {detail}"),
        }
    }
}

impl std::error::Error for CallError {}

/// Parses what a call of `method` has ended with.
pub(crate) fn decode<A: Answer>(
    method: &str,
    ended: Result<Vec<u8>, Refusal>,
) -> Result<A::Declared, CallError> {
    let undeclared = |json: &str| CallError::UndeclaredError(json.parse().unwrap_or_default());
    match ended {
        Ok(json) => {
            let value = parse_answer(format_args!("the result of {method}"), &json);
            let value = value.map_err(CallError::UnexpectedResult)?;
            A::join(Ok(value)).map_err(|_| unreachable!("a result stays one"))
        }
        Err(Refusal::Failed(json)) => {
            let error = parse_answer("the error", json.as_bytes());
            let declared = error.ok().and_then(|error| A::join(Err(error)).ok());
            declared.ok_or_else(|| undeclared(&json))
        }
        Err(Refusal::Problem(problem)) => Err(CallError::Problem {
            code: problem.code,
            detail: problem.detail,
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_error_is_returned_only_with_its_declared_type() {
        let failed = || Err(Refusal::Failed("3".to_owned()));
        assert_eq!(decode::<Fallible<(), u8>>("m", failed()), Ok(Err(3)));

        let undeclared = CallError::UndeclaredError(3.into());
        assert_eq!(decode::<Plain<u8>>("m", failed()), Err(undeclared.clone()));
        assert_eq!(decode::<Fallible<(), bool>>("m", failed()), Err(undeclared));
    }

    #[test]
    fn result_of_another_type_is_no_failure_of_the_callee() {
        let ended = decode::<Plain<bool>>("m", Ok(b"3".to_vec()));
        assert!(matches!(ended, Err(CallError::UnexpectedResult(_))));
    }
}
