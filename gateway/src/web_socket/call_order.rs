//! Lets a client send a call before the reply to the one that it must follow.
//!
//! A call with `after` begins when that call of the same socket has an outcome. If that call is to
//! be repeated, or is not known, this one is skipped. So a retry is never overtaken.

use std::collections::VecDeque;

use oprc_types::error::Code;
use tokio::sync::watch;

use crate::error::ApiError;

/// Calls that can be named in `after`. A socket has at most half as many in progress.
const CALLS_MAX: usize = 128;

/// The latest calls of one socket, by their ids. Each says whether it has an outcome.
#[derive(Default)]
pub(super) struct CallOrder(VecDeque<(String, watch::Receiver<bool>)>);

/// The position of one call. Dropping it skips the calls that follow.
pub(super) struct Position {
    /// `None` if it follows no call.
    earlier: Option<watch::Receiver<bool>>,
    own: watch::Sender<bool>,
}

impl CallOrder {
    pub(super) fn add(&mut self, id: &str, after: Option<&str>) -> Position {
        let earlier = after.map(|after| {
            let known = self.0.iter().rfind(|(id, _)| id == after);
            known.map_or_else(|| watch::channel(false).1, |(_, call)| call.clone())
        });
        if self.0.len() == CALLS_MAX {
            self.0.pop_front();
        }
        let (own, receiver) = watch::channel(false);
        self.0.push_back((id.to_owned(), receiver));
        Position { earlier, own }
    }
}

impl Position {
    /// Waits until the call may begin. Returns `false` if it is to be skipped.
    pub(super) async fn wait(&mut self) -> bool {
        match &mut self.earlier {
            Some(earlier) => earlier.wait_for(|has_outcome| *has_outcome).await.is_ok(),
            None => true,
        }
    }

    /// Ends the call, with this error if it has failed.
    pub(super) fn finish(self, error: Option<&ApiError>) {
        // A client renews its token, its key or its types, and then repeats the call.
        let is_repeated = |error: &ApiError| {
            let problem = error.problem();
            let needs_renewal = matches!(
                problem.kind(),
                Code::Unauthenticated | Code::KeyExpired | Code::Invalid
            );
            problem.leaves_undecided() || needs_renewal
        };
        self.own.send_replace(!error.is_some_and(is_repeated));
    }
}
