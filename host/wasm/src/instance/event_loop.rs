//! Runs an `async func` of a guest in the engine's event loop, which also runs the timers, streams
//! and requests of WASI 0.3.
//!
//! The loop is part of the turn's future, so the limits on time apply to it. What it has not
//! finished ends with the turn.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use wasmtime::Store;
use wasmtime::component::Accessor;

use super::store_data::StoreData;
use crate::journal::EventOrder;

/// Work that needs the event loop.
type Work<'a, T> = BoxFuture<'a, wasmtime::Result<T>>;

/// The event loop of one run.
pub(crate) struct EventLoop<'s> {
    pub(crate) store: &'s mut Store<StoreData>,
}

impl<'s> EventLoop<'s> {
    /// Prepares the call of an `async func`.
    pub(crate) fn new(store: &'s mut Store<StoreData>) -> Self {
        let data = store.data_mut();
        let journal = data.access.journal();
        data.event_order = journal.map(|journal| Arc::new(EventOrder::new(journal)));
        Self { store }
    }

    /// Runs the loop until `work` has ended.
    ///
    /// # Errors
    /// That of `work`, or why the guest was stopped.
    pub(crate) async fn run<T: Send + 'static>(
        &mut self,
        work: impl for<'a> FnOnce(&'a Accessor<StoreData>) -> Work<'a, T> + Send,
    ) -> wasmtime::Result<T> {
        let data = self.store.data();
        let order = data.event_order.clone();
        let execution_time = Arc::clone(&data.execution_time);
        let call = Arc::clone(&data.call);
        let mut running = pin!(self.store.run_concurrent(async move |accessor| {
            let mut work = work(accessor);
            // the engine polls this first in each round of the loop
            poll_fn(|cx| {
                begin_round(accessor);
                work.poll_unpin(cx)
            })
            .await
        }));
        poll_fn(|cx| {
            let poll = running.as_mut().poll(cx);
            if poll.is_ready() {
                return poll;
            }
            execution_time.check(&call)?;
            if let Some(order) = &order {
                order.pause(cx.waker())?;
            }
            poll
        })
        .await?
    }
}

fn begin_round(accessor: &Accessor<StoreData>) {
    accessor.with(|mut store| {
        let data = store.data_mut();
        if let Some(order) = &data.event_order {
            order.begin_round();
        }
    });
}

impl Drop for EventLoop<'_> {
    fn drop(&mut self) {
        // The store drops the guest's requests before its data. The journal must not take them as
        // given up by the guest.
        if let Some(order) = &self.store.data().event_order {
            order.journal.responses().end_run();
        }
    }
}
