//! Replaces a query that the server has refused with a walk.

use crate::failure::Result;

/// Returns the result of an ordinary query. If that query was refused or ran out of time, returns
/// the result of `walk` instead. A malformed query fails in the first step of the walk.
pub(super) async fn or_walk<T>(
    queried: Result<T>,
    walk: impl Future<Output = Result<T>>,
) -> Result<T> {
    match queried {
        Err(refusal) if matches!(refusal.code(), "invalid" | "deadline") => match walk.await {
            // Before cluster version 33, a walk cannot have conditions.
            Err(failure) if failure.code() == "conflict" => Err(refusal),
            walked => walked,
        },
        queried => queried,
    }
}
