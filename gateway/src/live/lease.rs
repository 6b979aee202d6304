//! The authorization lease of a stream: for whom, and for how long, a run of `authorize` holds if
//! no commit changes what it has read.
//!
//! A lease ends at the earliest of these moments, which cause no event:
//!
//! - The caller's token expires or is revoked, or a renewal brings other claims or scopes.
//! - A field expires that the run has read. The deletion of that field can be much later.
//! - The run has read the clock, and a second has passed.

use std::time::Duration;

use oprc_types::clock::now_ms;
use oprc_types::read_set::ReadSet;
use tokio::time::Instant;

use crate::auth::Rights;
use crate::context::Context;

/// A run of `authorize` that has read the clock holds for this long at most.
const CLOCK_LEASE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Lease {
    /// Those of the caller that the run was made for.
    rights: Rights,
    /// When the run was sent. Its host has measured the time until an expiry later than this, so
    /// the lease ends early and never late, whatever the clocks of host and gateway differ by.
    begun: Instant,
    /// The same by the wall clock, which also goes on while a virtual machine is paused.
    begun_ms: u64,
    /// `None` if the passing of time does not end the lease.
    length: Option<Duration>,
}

impl Lease {
    /// The lease of a run that was sent at `begun`, and has reported these `reads`.
    pub(super) fn new(rights: Rights, begun: Instant, reads: Option<&ReadSet>) -> Self {
        let clock = reads.filter(|it| it.has_clock).map(|_| CLOCK_LEASE);
        let expiry = reads.and_then(|it| it.expires_in_ms);
        Self {
            rights,
            begun,
            begun_ms: wall_ms(begun),
            length: expiry
                .map(Duration::from_millis)
                .into_iter()
                .chain(clock)
                .min(),
        }
    }

    /// Whether the run still decides about something that has happened before `time`. `context` is
    /// that of the stream.
    pub(super) fn holds_at(&self, context: &Context, time: Instant) -> bool {
        if time < self.begun {
            return true;
        }
        let by_wall_clock = Duration::from_millis(wall_ms(time).saturating_sub(self.begun_ms));
        let age = (time - self.begun).max(by_wall_clock);
        self.length.is_none_or(|length| age < length) && context.has_rights(&self.rights)
    }
}

/// A past `time` in milliseconds since the Unix epoch.
fn wall_ms(time: Instant) -> u64 {
    now_ms().saturating_sub(time.elapsed().as_millis() as u64)
}
