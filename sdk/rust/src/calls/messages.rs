//! Messages and timers.

use std::time::{Duration, SystemTime};

use super::answer::Answer;
use super::outcome::Reply;
use super::target::{StartsWorkflows, Target};
use crate::bindings::odgm::messages::{self as wit, Options};
use crate::bindings::odgm::types::ObjectRef;
use crate::duration::milliseconds;
use crate::failure::abort;
use crate::host::{context, messages};
use crate::turn;

/// When a message is due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Immediately.
    Now,
    /// After this time.
    After(Duration),
    /// At this time. A time in the past means now.
    At(SystemTime),
}

/// A duration is due after it has passed.
impl From<Duration> for Due {
    fn from(time: Duration) -> Self {
        Self::After(time)
    }
}

impl From<SystemTime> for Due {
    fn from(time: SystemTime) -> Self {
        Self::At(time)
    }
}

impl From<Due> for wit::Due {
    fn from(due: Due) -> Self {
        match due {
            Due::Now => Self::Now,
            Due::After(time) => Self::Delay(milliseconds(time)),
            Due::At(time) => {
                let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
                Self::At(milliseconds(since_epoch.unwrap_or_default()))
            }
        }
    }
}

/// The target of messages. `D` is when they are due, or the [`Reply`] that they ask for.
pub struct Message<D> {
    pub(crate) to: ObjectRef,
    pub(crate) delivery: D,
}

impl<A: Answer, D: Into<Due> + Copy> Target<A> for Message<D> {
    type Output = ();

    fn invoke(&self, method: &'static str, payload: Vec<u8>) {
        let due = self.delivery.into().into();
        messages::send(&self.to, method, &payload, &Options { due, key: None });
    }
}

impl<A: Answer> Target<A> for Message<Reply<A::Value>> {
    type Output = ();

    fn invoke(&self, method: &'static str, payload: Vec<u8>) {
        let reply = &self.delivery;
        let key = reply.key.as_deref().unwrap_or(method);
        messages::request(&self.to, method, &payload, reply.method, key);
    }
}

impl<D> StartsWorkflows for Message<D> {}

/// The target of timers.
pub struct Timer {
    pub(crate) class: String,
    pub(crate) key: String,
    pub(crate) due: Due,
}

impl<A: Answer> Target<A> for Timer {
    type Output = ();

    fn invoke(&self, method: &'static str, payload: Vec<u8>) {
        let Self { class, key, due } = self;
        let Some(own) = context::self_().filter(|own| own.class == *class) else {
            abort(&format!(
                "only a method of {class} can set a timer for {method}; send a delayed message"
            ));
        };
        let options = Options {
            due: (*due).into(),
            key: Some(key.clone()),
        };
        messages::send(&own, method, &payload, &options);
        turn::note_write();
    }
}

impl StartsWorkflows for Timer {}

/// Cancels a timer of this object. Returns whether there was one that was not due yet.
pub fn cancel_timer(key: &str) -> bool {
    messages::cancel(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn due_times_are_milliseconds() {
        let second = Duration::from_secs(1);
        let at = |time| wit::Due::from(Due::At(time));
        assert!(matches!(Due::After(second).into(), wit::Due::Delay(1000)));
        assert!(matches!(
            at(SystemTime::UNIX_EPOCH + second),
            wit::Due::At(1000)
        ));
        assert!(matches!(
            at(SystemTime::UNIX_EPOCH - second),
            wit::Due::At(0)
        ));
    }
}
