//! Limits the HTTP handlers that run for each caller.
//!
//! A handler keeps a place of its class on a host while its client sends or reads. Call slots do not cover that time.
//! The limit is fixed, because a gateway does not know how many places of a class are free.

use std::sync::Arc;

use oprc_types::error::{Code, Execution};
use oprc_types::rate_limits::RateLimits;

use super::caller_share_pool::{CallerPool, CallerShare};
use crate::http::api_error::ApiError;

/// Handlers of a caller without a limit `concurrency`: a quarter of the places that one class can have on a host.
const HANDLERS_DEFAULT: usize = 256;
/// While the subjects of JWTs have this many handlers together, half of the places of a class ...
const CROWDED_HANDLERS: usize = 512;
/// ... each can have this many. A browser opens six connections to a server.
const CROWDED_SUBJECT_HANDLERS: usize = 8;

/// The running handlers of all callers.
pub(super) struct HandlerLimits(Arc<CallerPool>);

impl HandlerLimits {
    pub(super) fn new() -> Self {
        Self(CallerPool::new(usize::MAX)) // the hosts limit the total
    }

    /// Counts a handler of `caller` until the share is dropped. Anonymous callers have no limit, and administrators no default.
    ///
    /// # Errors
    /// `overloaded` at the limit.
    pub(super) fn admit(
        &self,
        caller: &str,
        rates: RateLimits,
        is_admin: bool,
    ) -> Result<CallerShare, ApiError> {
        let mut max = match rates.concurrency {
            0 if is_admin => usize::MAX,
            0 => HANDLERS_DEFAULT,
            concurrency => usize::try_from(concurrency).unwrap_or(usize::MAX),
        };
        let share = self.0.take_if(caller, 1, |held| {
            if held.by_subjects >= Some(CROWDED_HANDLERS) {
                max = max.min(CROWDED_SUBJECT_HANDLERS);
            }
            held.own < max
        });
        share.map_err(|_| {
            let detail =
                format!("this caller has {max} running HTTP handlers, its limit at this gateway");
            ApiError::new(Code::Overloaded, detail)
                .hint("close unused responses, or raise --concurrency of the key or --jwt-concurrency")
                .execution(Execution::NotRun)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ATTEMPTS: usize = 4 * HANDLERS_DEFAULT;

    #[test]
    fn subjects_get_few_handlers_while_they_have_many_together() {
        let limits = HandlerLimits::new();
        let held = ["jwt:a", "jwt:b", "jwt:c", "key:d"].map(|caller| {
            let admit = || limits.admit(caller, RateLimits::default(), false).ok();
            std::iter::from_fn(admit).collect::<Vec<_>>()
        });
        assert_eq!(held.map(|shares| shares.len()), [256, 256, 8, 256]);
    }

    #[test]
    fn caller_gets_handlers_up_to_its_limit() {
        let limits = HandlerLimits::new();
        let mut held = Vec::new();
        for (caller, concurrency, is_admin, expected) in [
            ("jwt:alice", 0, false, HANDLERS_DEFAULT),
            ("key:shop", 0, false, HANDLERS_DEFAULT),
            ("key:narrow", 2, false, 2),
            ("key:backend", 1_000, false, 1_000),
            ("key:root", 0, true, ATTEMPTS),
            ("key:narrow-admin", 2, true, 2),
            ("", 0, false, ATTEMPTS),
        ] {
            let rates = RateLimits {
                concurrency,
                ..RateLimits::default()
            };
            let admit = || limits.admit(caller, rates, is_admin).ok();
            let mut shares: Vec<_> = std::iter::from_fn(admit).take(ATTEMPTS).collect();
            assert_eq!(shares.len(), expected, "{caller}");
            drop(shares.pop());
            assert!(admit().is_some(), "{caller}");
            held.push(shares);
        }
        drop(held);
        assert_eq!(limits.0.in_use(), 0);
    }
}
