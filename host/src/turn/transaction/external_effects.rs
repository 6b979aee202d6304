//! What a run did outside its own object.

/// How often a run had an effect outside its own object. These effects stay if the run fails.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ExternalEffects {
    /// Nested calls. If the run is repeated, stored outcomes answer them.
    pub(crate) calls: u64,
    /// HTTP requests, and writes of a function to buckets. If the run is repeated, those whose responses are not stored are sent again.
    pub(crate) requests: u64,
}

impl ExternalEffects {
    pub(crate) fn any(self) -> bool {
        self != Self::default()
    }
}
