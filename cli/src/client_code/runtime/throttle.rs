/// Holds back attempts while the server rejects many, because a rejection costs it time as well.
///
/// Attempts are then sent at `SURPLUS` times the rate of those that the server accepts. Rejected
/// retries have a budget of a tenth of these. See "Handling Overload" in *Site Reliability
/// Engineering* (Beyer et al., 2016).
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// Numbers of attempts. All decay, and span about a second.
    sent: f64,
    accepted: f64,
    rejected: f64,
    rejected_retries: f64,
    counted_at: Option<std::time::Instant>,
}

impl Throttle {
    const SURPLUS: f64 = 1.4;
    /// The throttle ignores this many rejections, so it never delays a client with few calls.
    const ALLOWANCE: f64 = 10.0;

    /// Whether an attempt may be sent.
    pub(crate) fn admits(&mut self, is_retry: bool) -> bool {
        self.decay();
        let has_budget = self.rejected_retries < 0.1 * self.accepted + Self::ALLOWANCE;
        let wanted = Self::SURPLUS * self.accepted + Self::ALLOWANCE;
        let is_throttling = self.rejected >= Self::ALLOWANCE;
        let is_admitted = (!is_throttling || self.sent < wanted) && (has_budget || !is_retry);
        self.sent += f64::from(is_admitted);
        // A burst before the throttling must leave no debt. Both sides of the comparison decay, so
        // the client would send nothing for seconds.
        if !is_throttling {
            self.sent = self.sent.min(wanted);
        }
        is_admitted
    }

    /// Counts an attempt that was sent. It is rejected if the server had no capacity for it.
    pub(crate) fn record(&mut self, is_retry: bool, is_rejected: bool) {
        self.decay();
        self.accepted += f64::from(!is_rejected);
        self.rejected += f64::from(is_rejected);
        self.rejected_retries += f64::from(is_retry && is_rejected);
    }

    fn decay(&mut self) {
        let now = std::time::Instant::now();
        let before = self.counted_at.replace(now).unwrap_or(now);
        let factor = (-(now - before).as_secs_f64()).exp();
        self.sent *= factor;
        self.accepted *= factor;
        self.rejected *= factor;
        self.rejected_retries *= factor;
    }
}
