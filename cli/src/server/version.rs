//! The version that this program reports.

/// A development build says so, because it is much slower than a release and should not be measured
/// or operated.
pub(crate) const VERSION: &str = if cfg!(debug_assertions) {
    concat!(env!("CARGO_PKG_VERSION"), " (development build)")
} else {
    env!("CARGO_PKG_VERSION")
};
