//! Implements `wasi:io/poll` for turns that may run again: if something else was ready first, the
//! guest could take another branch. So the journal records which of several things were ready, and
//! a replay waits for the same ones.

use std::sync::Arc;

use wasmtime::component::{HasData, Resource, ResourceTable};
use wasmtime_wasi::p2::DynPollable;
use wasmtime_wasi::p2::bindings::io::poll::{Host, HostPollable};

use crate::error::misuse;
use crate::instance::StoreData;
use crate::journal::Journal;

/// Entries in the list of one poll. A guest can repeat a pollable, and the host needs memory for
/// each entry while it waits.
const POLLABLES_MAX: usize = 4_096;

/// The pollables of one turn.
pub(crate) struct RecordedPoll<'a> {
    table: &'a mut ResourceTable,
    /// `None` if the run is never repeated.
    journal: Option<Arc<Journal>>,
}

/// Gives the linker access to a turn's [`RecordedPoll`].
pub(crate) struct HasRecordedPoll;

impl HasData for HasRecordedPoll {
    type Data<'a> = RecordedPoll<'a>;
}

impl StoreData {
    pub(crate) fn recorded_poll(&mut self) -> RecordedPoll<'_> {
        self.has_polled = true;
        RecordedPoll {
            journal: self.access.journal(),
            table: &mut self.table,
        }
    }
}

impl RecordedPoll<'_> {
    /// Waits until the things with these indexes are ready.
    async fn wait_for(
        &mut self,
        pollables: &[Resource<DynPollable>],
        ready: &[u32],
    ) -> wasmtime::Result<()> {
        for &index in ready {
            if let Some(pollable) = pollables.get(index as usize) {
                HostPollable::block(self.table, Resource::new_borrow(pollable.rep())).await?;
            }
        }
        Ok(())
    }
}

impl Host for RecordedPoll<'_> {
    async fn poll(&mut self, pollables: Vec<Resource<DynPollable>>) -> wasmtime::Result<Vec<u32>> {
        if pollables.len() > POLLABLES_MAX {
            let what = format!("{} pollables; allowed are {POLLABLES_MAX}", pollables.len());
            return Err(misuse("poll.poll", &what).into());
        }
        // A poll of a single thing has only one result.
        let Some(journal) = self.journal.clone().filter(|_| pollables.len() > 1) else {
            return Host::poll(self.table, pollables).await;
        };
        let count = u32::try_from(pollables.len()).unwrap_or(u32::MAX);
        if let Some(ready) = journal.next_poll(count)? {
            self.wait_for(&pollables, &ready).await?;
            return Ok(ready);
        }
        let ready = Host::poll(self.table, pollables).await?;
        journal.record_poll(count, &ready);
        Ok(ready)
    }
}

impl HostPollable for RecordedPoll<'_> {
    async fn block(&mut self, pollable: Resource<DynPollable>) -> wasmtime::Result<()> {
        HostPollable::block(self.table, pollable).await
    }

    async fn ready(&mut self, pollable: Resource<DynPollable>) -> wasmtime::Result<bool> {
        let Some(journal) = self.journal.clone() else {
            return HostPollable::ready(self.table, pollable).await;
        };
        if let Some(ready) = journal.next_poll(1)? {
            self.wait_for(&[pollable], &ready).await?;
            return Ok(!ready.is_empty());
        }
        let is_ready = HostPollable::ready(self.table, pollable).await?;
        journal.record_poll(1, if is_ready { &[0] } else { &[] });
        Ok(is_ready)
    }

    fn drop(&mut self, pollable: Resource<DynPollable>) -> wasmtime::Result<()> {
        HostPollable::drop(self.table, pollable)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt as _;
    use tokio::sync::watch;
    use wasmtime_wasi::async_trait;
    use wasmtime_wasi::p2::{Pollable, subscribe};

    use super::*;

    /// Ready once its test says so.
    struct Signal(watch::Receiver<bool>);

    #[async_trait]
    impl Pollable for Signal {
        async fn ready(&mut self) {
            self.0.wait_for(|is_ready| *is_ready).await.unwrap();
        }
    }

    /// A run that waits for two things.
    struct Run {
        table: ResourceTable,
        journal: Arc<Journal>,
        signals: [watch::Sender<bool>; 2],
        pollables: [u32; 2],
    }

    impl Run {
        fn new(journal: Journal) -> Self {
            let mut table = ResourceTable::new();
            let signals = [(); 2].map(|()| watch::Sender::new(false));
            let pollables = signals.each_ref().map(|signal| {
                let signal = table.push(Signal(signal.subscribe())).unwrap();
                subscribe(&mut table, signal).unwrap().rep()
            });
            Self {
                table,
                journal: Arc::new(journal),
                signals,
                pollables,
            }
        }

        /// A later run with these inputs.
        fn again(inputs: &Bytes) -> Self {
            Self::new(Journal::replay([0; 32], std::slice::from_ref(inputs)).unwrap())
        }

        fn io(&mut self) -> RecordedPoll<'_> {
            RecordedPoll {
                table: &mut self.table,
                journal: Some(self.journal.clone()),
            }
        }

        async fn poll(&mut self) -> Vec<u32> {
            let pollables = self.pollables.map(Resource::new_borrow);
            self.io().poll(pollables.into()).await.unwrap()
        }

        async fn is_ready(&mut self, index: usize) -> bool {
            let pollable = Resource::new_borrow(self.pollables[index]);
            self.io().ready(pollable).await.unwrap()
        }
    }

    #[tokio::test]
    async fn poll_past_the_limit_ends_the_turn() {
        let mut run = Run::new(Journal::new([0; 32]));
        run.signals[0].send_replace(true);
        for (count, is_allowed) in [(POLLABLES_MAX, true), (POLLABLES_MAX + 1, false)] {
            let pollables = (0..count).map(|_| Resource::new_borrow(run.pollables[0]));
            let pollables = pollables.collect();
            assert_eq!(run.io().poll(pollables).await.is_ok(), is_allowed);
        }
    }

    #[tokio::test]
    async fn replay_sees_the_same_thing_ready_first() {
        let mut first = Run::new(Journal::new([0; 32]));
        assert!(!first.is_ready(1).await);
        first.signals[1].send_replace(true);
        assert_eq!(first.poll().await, [1]);
        assert!(first.is_ready(1).await);
        let inputs = first.journal.take_new().unwrap();
        let mut second = Run::again(&inputs);
        second.signals[0].send_replace(true); // the other one is faster now
        assert!(!second.is_ready(1).await);
        assert!(
            second.poll().now_or_never().is_none(),
            "it waits for the one that was ready"
        );
        let mut third = Run::again(&inputs);
        for signal in &third.signals {
            signal.send_replace(true);
        }
        assert!(!third.is_ready(1).await, "it was not ready at this time");
        assert_eq!(third.poll().await, [1]);
        assert!(third.is_ready(1).await);
        assert_eq!(
            third.poll().await,
            [0, 1],
            "the first run did not get so far"
        );
    }
}
