//! The minimum data rate at which clients must read, for connections and for single responses. Pure.

/// Length of a window. It is long because the gateway notices reads only when socket buffers have free space
/// again, which happens in steps of about 128 KiB.
pub(crate) const WINDOW_MS: u64 = 30_000;

/// A time window, with the number of bytes that had been sent at its start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RateWindow {
    pub(crate) start_ms: u64,
    pub(crate) sent_bytes: u64,
}

impl RateWindow {
    /// Returns whether the rate since the start of the window is below the minimum. `sent_bytes` is the total
    /// so far. Returns `false` before the window is complete; afterwards the next window starts.
    pub(crate) fn is_too_slow(
        &mut self,
        sent_bytes: u64,
        now_ms: u64,
        bytes_per_s_min: u64,
    ) -> bool {
        let elapsed_ms = now_ms.saturating_sub(self.start_ms);
        if elapsed_ms < WINDOW_MS {
            return false;
        }
        let window = std::mem::replace(
            self,
            Self {
                start_ms: now_ms,
                sent_bytes,
            },
        );
        let sent_in_window = sent_bytes.saturating_sub(window.sent_bytes);
        sent_in_window.saturating_mul(1_000) < bytes_per_s_min.saturating_mul(elapsed_ms)
    }
}
