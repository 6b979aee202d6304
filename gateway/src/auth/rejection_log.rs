//! Logs rejected credentials and denied requests with their sender, at a limited rate.
//!
//! Each sender has its own limit, so that a flood hides no other sender. Senders without valid
//! credentials can have many addresses, so they are limited apart from known callers.

use std::net::IpAddr;
use std::time::Instant;

use axum::http::header::{AUTHORIZATION, HeaderMap};
use oprc_types::access::{Token, bearer_token};
use oprc_types::error::Code;
use parking_lot::Mutex;

use crate::error::ApiError;
use crate::log_budget::LineBudget;

/// A line has this much of the reason, which can contain text of the client.
const REASON_CHARS_MAX: usize = 400;

/// The log of a gateway's 401 and 403 responses.
#[derive(Default)]
pub(crate) struct RejectionLog {
    addresses: Mutex<LineBudget<Option<IpAddr>>>,
    callers: Mutex<LineBudget<String>>,
}

impl RejectionLog {
    /// Logs a failed authentication, unless the request has no credentials or the gateway could not
    /// check them.
    pub(crate) fn unauthenticated(
        &self,
        headers: &HeaderMap,
        address: Option<IpAddr>,
        error: &ApiError,
    ) {
        let is_rejection = matches!(error.problem().kind(), Code::Unauthenticated | Code::Denied);
        if !is_rejection || !headers.contains_key(AUTHORIZATION) {
            return;
        }
        let Some(omitted) = self.addresses.lock().take(address, Instant::now()) else {
            return;
        };
        let values = headers.get_all(AUTHORIZATION).iter();
        let text = bearer_token(values.map(|value| value.to_str().ok()));
        // only the public part of an API key: other text could be a secret, and the claims of an
        // invalid JWT prove nothing
        let token = text.ok().flatten().and_then(Token::parse);
        tracing::info!(
            token = token.map(|token| token.hash().public_part()),
            address = address.map(tracing::field::display),
            reason = error
                .logged_reason()
                .chars()
                .take(REASON_CHARS_MAX)
                .collect::<String>(),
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
