//! Rate limits of callers and classes. Each gateway counts by itself: a common count would need
//! coordination for every call.

use crate::error::{Code, Problem};
use crate::limits::{BURST, CONCURRENCY, LimitSetting, PAYLOAD_KIB, RATE};

/// The limits that an API key can have, in the order of [`RateLimits::values`].
pub const RATE_SETTINGS: [LimitSetting; 4] = [
    RATE,
    BURST,
    CONCURRENCY,
    LimitSetting {
        default: 0,
        ..PAYLOAD_KIB
    },
];

/// Limits at one gateway; 0 for none.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RateLimits {
    /// Average rate of calls, in calls per second.
    #[prost(uint64, tag = "1")]
    pub rate: u64,
    /// Calls that may arrive at once after a pause; 0 for those of one second.
    #[prost(uint64, tag = "2")]
    pub burst: u64,
    /// Concurrent calls.
    #[prost(uint64, tag = "3")]
    pub concurrency: u64,
    /// Size of a request body, in KiB.
    #[prost(uint64, tag = "4")]
    pub payload_kib: u64,
}

impl RateLimits {
    /// One value per entry of [`RATE_SETTINGS`], in that order.
    pub const fn values(&self) -> [u64; RATE_SETTINGS.len()] {
        [self.rate, self.burst, self.concurrency, self.payload_kib]
    }

    /// Checks the values.
    ///
    /// # Errors
    /// `invalid` if a value exceeds its cap, or if there is a burst without a rate.
    pub fn check(&self) -> Result<(), Problem> {
        for (value, LimitSetting { key, cap, .. }) in self.values().into_iter().zip(RATE_SETTINGS) {
            if value > cap {
                let detail = format!("{key} = {value} is not allowed; it may be 1 to {cap}");
                return Err(Problem::new(Code::Invalid, detail));
            }
        }
        check_burst(self.rate, self.burst)
    }
}

/// Checks that a burst comes with a rate.
///
/// # Errors
/// `invalid`.
pub fn check_burst(rate: u64, burst: u64) -> Result<(), Problem> {
    if burst > 0 && rate == 0 {
        let detail = "a burst is allowed only together with rate";
        return Err(Problem::new(Code::Invalid, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_above_cap_is_rejected() {
        let most = RateLimits {
            rate: RATE.cap,
            burst: BURST.cap,
            concurrency: CONCURRENCY.cap,
            payload_kib: PAYLOAD_KIB.cap,
        };
        assert!(most.check().is_ok() && RateLimits::default().check().is_ok());
        for past in [
            RateLimits {
                rate: most.rate + 1,
                ..most
            },
            RateLimits {
                burst: most.burst + 1,
                ..most
            },
            RateLimits {
                concurrency: most.concurrency + 1,
                ..most
            },
            RateLimits {
                payload_kib: most.payload_kib + 1,
                ..most
            },
            RateLimits { rate: 0, ..most },
        ] {
            assert_eq!(
                past.check().map_err(|problem| problem.kind()),
                Err(Code::Invalid),
                "{past:?}"
            );
        }
    }
}
