//! Interrupts running guests at regular intervals: a thread advances the epochs of the engines
//! while turns run, and sleeps otherwise.
//!
//! The thread also keeps timers and sockets working during a long poll. Only one idle thread of
//! tokio watches them. If that one begins a poll, the others sleep on until a task wakes one of
//! them (tokio issue 4730).

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use wasmtime::Engine;

/// The interval of interrupts. An interrupted guest yields to other tasks, and the host checks its
/// processor time.
pub(crate) const TICK: Duration = Duration::from_millis(2);
/// Ticks before the thread sleeps after the last turn. So steady traffic does not wake it for every
/// turn.
const IDLE_TICKS: u32 = 50;
/// Ticks between two empty tasks that wake a thread of the runtime.
const WAKE_TICKS: u32 = 10;

/// Owns the thread. Dropping it stops and joins the thread.
pub(crate) struct EpochTicker {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Shared {
    turns: AtomicUsize,
    asleep: AtomicBool,
    stop: AtomicBool,
    async_engine: OnceLock<Engine>,
}

/// Keeps the thread awake while its turn runs.
pub(crate) struct TickerGuard<'a>(&'a Shared);

impl EpochTicker {
    /// Starts the thread. A simulation has none, so its guests are never interrupted.
    pub(crate) fn start(engine: &Engine) -> std::io::Result<Self> {
        let shared = Arc::new(Shared::default());
        if oprc_system::is_simulated() {
            return Ok(Self {
                shared,
                thread: None,
            });
        }
        let thread = std::thread::Builder::new()
            .name("oprc-epoch".into())
            .spawn({
                let engine = engine.clone();
                let shared = Arc::clone(&shared);
                let runtime = Handle::try_current()
                    .ok()
                    .filter(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
                move || shared.tick(&engine, runtime.as_ref())
            })?;
        let thread = Some(thread);
        Ok(Self { shared, thread })
    }

    /// Also interrupts the guests of the async engine, which starts later.
    pub(crate) fn set_async_engine(&self, engine: &Engine) {
        self.shared.async_engine.get_or_init(|| engine.clone());
    }

    /// Registers a running turn, and wakes the thread if it sleeps.
    pub(crate) fn begin_turn(&self) -> TickerGuard<'_> {
        // Sequentially consistent with `asleep` below: either this sees that the thread goes to
        // sleep and wakes it, or the thread sees the turn and stays awake.
        self.shared.turns.fetch_add(1, Ordering::SeqCst);
        if self.shared.asleep.load(Ordering::SeqCst)
            && let Some(thread) = &self.thread
        {
            thread.thread().unpark();
        }
        TickerGuard(&self.shared)
    }

    #[cfg(test)]
    pub(crate) fn is_asleep(&self) -> bool {
        self.shared.asleep.load(Ordering::SeqCst)
    }
}

impl Drop for TickerGuard<'_> {
    fn drop(&mut self) {
        self.0.turns.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Shared {
    fn tick(&self, engine: &Engine, runtime: Option<&Handle>) {
        let mut idle = 0;
        let mut ticks_since_wake = 0;
        while !self.stop.load(Ordering::SeqCst) {
            if self.turns.load(Ordering::SeqCst) > 0 {
                idle = 0;
            } else {
                idle += 1;
            }
            if idle < IDLE_TICKS {
                std::thread::park_timeout(TICK);
                engine.increment_epoch();
                if let Some(engine) = self.async_engine.get() {
                    engine.increment_epoch();
                }
                ticks_since_wake = (ticks_since_wake + 1) % WAKE_TICKS;
                if let Some(runtime) = runtime.filter(|_| ticks_since_wake == 0) {
                    runtime.spawn(async {});
                }
                continue;
            }
            self.asleep.store(true, Ordering::SeqCst);
            if self.turns.load(Ordering::SeqCst) == 0 && !self.stop.load(Ordering::SeqCst) {
                std::thread::park();
            }
            self.asleep.store(false, Ordering::SeqCst);
            idle = 0;
        }
    }
}

impl Drop for EpochTicker {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // the thread panics only if the engine does, which has been reported
            drop(thread.join());
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn wait_until(condition: &str, mut is_met: impl FnMut() -> bool) {
        for _ in 0..10_000 {
            if is_met() {
                return;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        panic!("timed out waiting until the thread is {condition}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn timers_fire_while_a_poll_blocks_the_thread_that_watched_them() {
        let ticker = EpochTicker::start(&Engine::default()).unwrap();
        let (sender, receiver) = std::sync::mpsc::channel();
        tokio::spawn(async move {
            tokio::time::sleep(100 * TICK).await;
            sender.send(())
        });
        let turn = tokio::spawn(async move {
            tokio::time::sleep(10 * TICK).await;
            let _turn = ticker.begin_turn();
            receiver.recv_timeout(Duration::from_mins(1))
        });
        turn.await.unwrap().unwrap();
    }

    #[test]
    fn thread_sleeps_without_turns_and_wakes_for_one() {
        let ticker = EpochTicker::start(&Engine::default()).unwrap();
        wait_until("asleep", || ticker.is_asleep());
        let turn = ticker.begin_turn();
        wait_until("awake", || !ticker.is_asleep());
        drop(turn);
        wait_until("asleep again", || ticker.is_asleep());
    }
}
