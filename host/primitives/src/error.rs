//! The errors that a guest can handle.

use std::fmt::Display;

/// The result of a primitive.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a primitive has failed. No message contains a key or data.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The algorithm or a parameter is not available.
    #[error("{0}")]
    Unsupported(String),
    /// A parameter or the output exceeds its limit.
    #[error("{0}")]
    TooLarge(String),
    /// The key is malformed, or does not fit the algorithm.
    #[error("{0}")]
    InvalidKey(String),
    /// Any other input is malformed or not authentic.
    #[error("{0}")]
    InvalidData(String),
}

pub(crate) fn invalid_key(reason: impl Display) -> Error {
    Error::InvalidKey(format!("the key is invalid: {reason}"))
}

pub(crate) fn invalid_data(reason: impl Display) -> Error {
    Error::InvalidData(reason.to_string())
}

/// Checks the parameter that `what` names.
pub(crate) fn check_limit(what: &str, value: usize, limit: usize) -> Result<()> {
    if value > limit {
        return Err(Error::TooLarge(format!(
            "{what} is {value}; the limit is {limit}"
        )));
    }
    Ok(())
}
