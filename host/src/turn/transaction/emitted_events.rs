//! The events that a turn has emitted so far.

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{EMITTED_BYTES_MAX, EMITTED_EVENTS_MAX};
use oprc_types::wire::Emitted;

/// The events that a turn has emitted so far. They are published if the turn commits.
#[derive(Debug, Default, Clone)]
pub(crate) struct EmittedEvents {
    items: Vec<Emitted>,
    /// Size of all topics and payloads.
    bytes: usize,
}

impl EmittedEvents {
    /// Their size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of events.
    pub(super) fn items(&self) -> usize {
        self.items.len()
    }

    /// Adds an event.
    ///
    /// # Errors
    /// `write-limit` if the turn emits too many events or bytes.
    pub(super) fn add(&mut self, emitted: Emitted) -> Result<(), Problem> {
        let bytes = self.bytes + emitted.topic.len() + emitted.payload.len();
        if self.items.len() == EMITTED_EVENTS_MAX || bytes > EMITTED_BYTES_MAX {
            let detail = format!(
                "the turn emits more than {EMITTED_EVENTS_MAX} events or {EMITTED_BYTES_MAX} bytes"
            );
            return Err(Problem::new(Code::WriteLimit, detail)
                .hint("emit a reference, and write the rest into fields"));
        }
        self.bytes = bytes;
        self.items.push(emitted);
        Ok(())
    }

    pub(crate) fn into_items(self) -> Vec<Emitted> {
        self.items
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn emitted(bytes: usize) -> Emitted {
        Emitted {
            topic: "t".into(),
            payload: vec![0; bytes - 1].into(),
        }
    }

    #[test]
    fn number_of_events_is_limited() {
        let mut events = EmittedEvents::default();
        for _ in 0..EMITTED_EVENTS_MAX {
            events.add(emitted(1)).unwrap();
        }
        assert_eq!(events.add(emitted(1)).unwrap_err().kind(), Code::WriteLimit);
        assert_eq!(events.into_items().len(), EMITTED_EVENTS_MAX);
    }

    #[test]
    fn bytes_of_events_are_limited() {
        let mut events = EmittedEvents::default();
        assert_eq!(
            events
                .add(emitted(EMITTED_BYTES_MAX + 1))
                .unwrap_err()
                .kind(),
            Code::WriteLimit
        );
        events.add(emitted(EMITTED_BYTES_MAX - 1)).unwrap();
        assert_eq!(events.add(emitted(2)).unwrap_err().kind(), Code::WriteLimit);
        events.add(emitted(1)).unwrap();
    }
}
