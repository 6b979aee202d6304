//! Logs the error `internal` at a limited rate. A client that has found a way to cause it must not fill the disk.

use std::sync::LazyLock;
use std::time::Instant;

use oprc_types::error::{Code, Problem};
use oprc_types::text::truncated;
use parking_lot::Mutex;

use crate::line_budget::LineBudget;

/// Errors share a limit if their details begin with the same bytes.
const KIND_BYTES: usize = 32;

/// One for the process, like its log.
static BUDGET: LazyLock<Mutex<LineBudget<String>>> = LazyLock::new(Mutex::default);

/// Logs the problem of a failed request if it is `internal`.
pub(crate) fn log_if_internal(problem: &Problem) {
    if let Some(omitted) = take_line(&BUDGET, problem) {
        let omitted = (omitted > 0).then_some(omitted);
        tracing::error!(%problem, omitted, "request failed");
    }
}

/// Like [`LineBudget::take`]. Other problems get no line.
fn take_line(budget: &Mutex<LineBudget<String>>, problem: &Problem) -> Option<u64> {
    if problem.kind() != Code::Internal {
        return None;
    }
    let kind = truncated(&problem.detail, KIND_BYTES);
    budget.lock().take(kind, Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_of_one_error_hides_no_other() {
        let budget = Mutex::default();
        let take = |code, detail: &str| take_line(&budget, &Problem::new(code, detail));
        let flood = (0..100).filter_map(|number| {
            let detail = format!("a client can cause this error again and again: {number}");
            take(Code::Internal, &detail)
        });
        assert_eq!(flood.count(), 10);
        assert_eq!(take(Code::NotFound, "no such class"), None);
        assert_eq!(take(Code::Internal, "another fault"), Some(90));
    }
}
