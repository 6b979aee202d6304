//! Errors of the conversion from JSON to WIT values.

/// Where and why a text is not valid JSON.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not JSON: {reason} at byte {position}")]
pub(super) struct SyntaxError {
    pub(super) reason: &'static str,
    pub(super) position: usize,
}

/// Why a text does not convert to a value of the expected type, as one sentence for the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct ValueError(pub(super) String);

impl From<SyntaxError> for ValueError {
    fn from(error: SyntaxError) -> Self {
        Self(error.to_string())
    }
}
