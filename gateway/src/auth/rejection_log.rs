//! Logs rejected credentials and denied requests with their sender, at a limited rate.
//!
//! Each sender has its own limit, so that a flood hides no other sender. Senders without valid credentials can have many
//! addresses, so they are limited apart from known callers.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use hyper::header::{AUTHORIZATION, HeaderMap};
use oprc_types::access::{Token, bearer_token};
use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;

/// The limits apply to periods of this length.
const PERIOD: Duration = Duration::from_mins(1);
/// Lines about one sender in a period.
const LINES_MAX: u32 = 10;
/// Callers that get lines in a period, and as many addresses with invalid credentials.
const SENDERS_MAX: usize = 100;
/// A line has this much of the reason, which can contain text of the client.
const REASON_CHARS_MAX: usize = 400;

/// The log of a gateway's 401 and 403 responses.
#[derive(Default)]
pub(crate) struct RejectionLog {
    addresses: Mutex<LineBudget<Option<IpAddr>>>,
    callers: Mutex<LineBudget<String>>,
}

/// The lines of each sender in the present period.
#[derive(Default)]
struct LineBudget<S> {
    period_end: Option<Instant>,
    lines: HashMap<S, u32>,
    /// Lines that were omitted since the last one.
    omitted: u64,
}

impl RejectionLog {
    /// Logs a failed authentication, unless the request has no credentials or the gateway could not check them.
    pub(crate) fn unauthenticated(
        &self,
        headers: &HeaderMap,
        address: Option<IpAddr>,
        problem: &Problem,
    ) {
        let is_rejection = matches!(problem.kind(), Code::Unauthenticated | Code::Denied);
        if !is_rejection || !headers.contains_key(AUTHORIZATION) {
            return;
        }
        let Some(omitted) = self.addresses.lock().take(address, Instant::now()) else {
            return;
        };
        let values = headers.get_all(AUTHORIZATION).iter();
        let text = bearer_token(values.map(|value| value.to_str().ok()));
        // only the public part of an API key: other text could be a secret, and the claims of an invalid JWT prove nothing
        let token = text.ok().flatten().and_then(Token::parse);
        tracing::info!(
            token = token.map(|token| token.hash().public_part()),
            address = address.map(tracing::field::display),
            reason = problem.detail,
            omitted = (omitted > 0).then_some(omitted),
            "rejected credentials"
        );
    }

    /// Logs that a caller has no permission for a request.
    pub(crate) fn denied(&self, caller: &str, address: Option<IpAddr>, reason: &str) {
        let Some(omitted) = self.callers.lock().take(caller.to_owned(), Instant::now()) else {
            return;
        };
        tracing::info!(
            caller,
            address = address.map(tracing::field::display),
            reason = reason.chars().take(REASON_CHARS_MAX).collect::<String>(),
            omitted = (omitted > 0).then_some(omitted),
            "denied a request"
        );
    }
}

impl<S: Eq + Hash> LineBudget<S> {
    /// Counts a line, and returns the number of lines that were omitted before it. Returns `None` if it is omitted too.
    fn take(&mut self, sender: S, now: Instant) -> Option<u64> {
        if self.period_end.is_none_or(|end| now >= end) {
            self.period_end = Some(now + PERIOD);
            self.lines.clear();
        }
        let has_room = match self.lines.get(&sender) {
            Some(lines) => *lines < LINES_MAX,
            None => self.lines.len() < SENDERS_MAX,
        };
        if !has_room {
            self.omitted += 1;
            return None;
        }
        *self.lines.entry(sender).or_default() += 1;
        Some(std::mem::take(&mut self.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_limited_for_each_sender_and_period() {
        let mut budget = LineBudget::default();
        let now = Instant::now();
        for _ in 0..LINES_MAX {
            assert_eq!(budget.take(0, now), Some(0));
        }
        assert_eq!(budget.take(0, now), None);
        assert_eq!(budget.take(1, now), Some(1));
        for sender in 2..SENDERS_MAX {
            assert_eq!(budget.take(sender, now), Some(0));
        }
        assert_eq!(budget.take(SENDERS_MAX, now), None);
        assert_eq!(budget.take(0, now + PERIOD), Some(1));
    }
}
