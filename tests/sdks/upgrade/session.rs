//! A class with an expiring field and a timer, which the SDK of each release can build.

use std::time::{Duration, UNIX_EPOCH};

use oprc::Class as _;

#[oprc::class]
#[derive(Default)]
pub struct Session {
    token: String,
    /// When the timer has fired, in milliseconds since the Unix epoch.
    rings: Vec<u64>,
}

#[oprc::methods]
impl Session {
    pub fn open(&mut self, ms: u64) {
        let delay = Duration::from_millis(ms);
        self.token = "secret".to_owned();
        Self::FIELDS.token.expire(Some(delay));
        Self::timer("ring", delay).ring();
    }

    pub fn ring(&mut self) {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        self.rings.push(now.as_millis() as u64);
    }

    pub fn state(&self) -> (String, Vec<u64>) {
        (self.token.clone(), self.rings.clone())
    }
}
