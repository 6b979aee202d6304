//! Runs an `async func` of a guest in the engine's event loop, which also runs the timers, streams and requests of WASI 0.3.
//!
//! The loop is part of the turn's future, so the limits on time apply to it; see [`super::loop_budget`]. What it has not finished ends
//! with the turn.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Wake, Waker, ready};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use wasmtime::component::Accessor;
use wasmtime::{AsContextMut as _, Store};

use super::event_order::EventOrder;
use super::result_memory::ResultKind;
use super::store_data::StoreData;

/// Work that needs the event loop.
type Work<'a, T> = BoxFuture<'a, wasmtime::Result<T>>;

/// The event loop of one run.
pub(super) struct EventLoop<'s> {
    pub(super) store: &'s mut Store<StoreData>,
    /// See [`super::result_memory::ResultMemory::expect_async`].
    copy_bytes: Arc<AtomicUsize>,
}

/// The waker of a call's result. The guest passes its result to the host while it runs, and can go on for long after that.
#[derive(Default)]
struct ReturnSignal(AtomicBool);

impl Wake for ReturnSignal {
    /// Wakes no task: the event loop polls the call each time that the guest has run.
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<'s> EventLoop<'s> {
    /// Prepares the call of a function with this kind of result. Its arguments take at least this many `allocations`.
    pub(super) fn new(
        store: &'s mut Store<StoreData>,
        kind: ResultKind,
        allocations: usize,
    ) -> Self {
        let data = store.data_mut();
        let journal = data.access.journal();
        data.event_order = journal.map(|journal| Arc::new(EventOrder::new(journal)));
        let copy_bytes = data.result.expect_async(kind, allocations);
        Self { store, copy_bytes }
    }

    /// Runs the loop until `call` has the result of its function. Counts the host's copy of the result while the guest goes on.
    ///
    /// # Errors
    /// Those of [`Self::run`]; `overloaded` if the class has no memory for the copy.
    pub(super) async fn call<T: Send + 'static>(
        &mut self,
        call: impl for<'a> FnOnce(&'a Accessor<StoreData>) -> Work<'a, T> + Send,
    ) -> wasmtime::Result<T> {
        let has_returned = Arc::new(ReturnSignal::default());
        let waker = Waker::from(Arc::clone(&has_returned));
        let mut memory = self.store.data().buffers.another();
        let copy_bytes = Arc::clone(&self.copy_bytes);
        let mut running = pin!(self.run(move |accessor| {
            let mut call = call(accessor);
            poll_fn(move |_| call.poll_unpin(&mut Context::from_waker(&waker))).boxed()
        }));
        poll_fn(|cx| {
            let poll = running.as_mut().poll(cx);
            if poll.is_pending() && has_returned.0.load(Ordering::Relaxed) {
                memory.reserve(copy_bytes.load(Ordering::Relaxed))?;
            }
            poll
        })
        .await
    }

    /// Runs the loop until `work` has ended.
    ///
    /// # Errors
    /// That of `work`, or why the guest was stopped.
    pub(super) async fn run<T: Send + 'static>(
        &mut self,
        work: impl for<'a> FnOnce(&'a Accessor<StoreData>) -> Work<'a, T> + Send,
    ) -> wasmtime::Result<T> {
        let data = self.store.data();
        let order = data.event_order.clone();
        let budget = data.loop_budget.clone();
        let execution_time = Arc::clone(&data.execution_time);
        let cpu_ms = data.call.limits.cpu_ms;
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
            execution_time.check(cpu_ms)?;
            // a guest whose writes wait for the budget is not idle
            if let Some(budget) = &budget {
                ready!(budget.poll_ready(cx));
            }
            if let Some(order) = &order {
                order.deliver_next(cx.waker())?;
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
            order.set_guest_idle(true);
        }
        let fuel = data.result.enter_event_loop();
        store.as_context_mut().set_hostcall_fuel(fuel);
    });
}

impl Drop for EventLoop<'_> {
    fn drop(&mut self) {
        // The store drops the guest's requests before its data. The journal must not take them as given up by the guest.
        if let Some(order) = &self.store.data().event_order {
            order.journal.responses().end_run();
        }
    }
}
