//! Limits the pages of linear memories that the pool of the main engine keeps after their turns.
//!
//! The pool keeps changed pages at any address, and scans only the size of a slot's last instance. It makes the rest of the slot
//! inaccessible, and forgets the pages there. So turns with ever smaller memories can leave a whole memory resident. Neither
//! another component in the slot nor unloading returns these pages.
//!
//! A thread measures them, whenever they can have grown by a part of the limit. Beyond the limit, the host retires the main engine
//! until its restart, and loads all components into the engine that keeps nothing.

use std::fs::File;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Weak};
use std::time::Instant;

use oprc_types::limits::{KIB, MIB};
use wasmtime::Engine;
use wasmtime::component::Component;

use super::engine_config::MEMORY_RESIDENT_BYTES;
use super::proc_files::{field_bytes, read_again};

/// The thread wakes after this many instances. They can add 64 MiB.
const INSTANCES_PER_CHECK: usize = 128;
/// The thread measures when the pages can have grown by one part in this many of the limit. A measurement takes milliseconds.
const GROWTH_DIVISOR: usize = 4;
/// After a measurement, the thread pauses for this many times its duration, unless the pages can be beyond the limit.
const PAUSE_FACTOR: u32 = 50;
/// A page of WebAssembly.
const WASM_PAGE_BYTES: usize = 64 * KIB;

/// Decides which components may run in the main engine. Dropping it ends the thread.
pub(super) struct KeptPages {
    main_engine: Engine,
    keeps_pages: bool,
    bytes_max: usize,
    /// Instances in the main engine since the start.
    instances: AtomicUsize,
    is_retired: AtomicBool,
    checks: SyncSender<()>,
}

impl KeptPages {
    /// Starts the thread, if the pool of the main engine keeps pages.
    ///
    /// # Errors
    /// If the thread does not start, or a file in `/proc` cannot be opened.
    pub(super) fn start(
        main_engine: &Engine,
        keeps_pages: bool,
        bytes_max: usize,
    ) -> io::Result<Arc<Self>> {
        let (checks, receiver) = mpsc::sync_channel(1);
        let pages = Arc::new(Self {
            main_engine: main_engine.clone(),
            keeps_pages,
            bytes_max,
            instances: AtomicUsize::new(0),
            is_retired: AtomicBool::new(false),
            checks,
        });
        if keeps_pages {
            let meter = Meter::open()?;
            let pages = Arc::downgrade(&pages);
            std::thread::Builder::new()
                .name("oprc-pages".into())
                .spawn(move || watch(&pages, &receiver, meter))?;
        }
        Ok(pages)
    }

    /// Counts a new instance in `engine`.
    pub(super) fn count_instance(&self, engine: &Engine) {
        if !Engine::same(engine, &self.main_engine) {
            return;
        }
        let instances = self.instances.fetch_add(1, Ordering::Relaxed) + 1;
        if instances.is_multiple_of(INSTANCES_PER_CHECK) {
            // fails if a check is due already, or there is no thread
            self.checks.try_send(()).unwrap_or_default();
        }
    }

    /// Returns whether the host has retired the main engine.
    pub(super) fn is_main_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }

    /// Returns whether new calls must not use the components in `engine`.
    pub(super) fn is_retired(&self, engine: &Engine) -> bool {
        self.is_main_retired() && Engine::same(engine, &self.main_engine)
    }

    /// Returns whether a component may stay in its engine. A main engine that keeps pages runs only those with [`sole_memory_bytes`].
    pub(super) fn admits(&self, component: &Component) -> bool {
        let engine = component.engine();
        !self.keeps_pages
            || !Engine::same(engine, &self.main_engine)
            || (!self.is_retired(engine) && sole_memory_bytes(component).is_some())
    }
}

/// Returns the initial size of the component's linear memory; `None` if it has several.
///
/// A turn reserves this size before the engine takes a slot. If the limiter refused it later, the slot would stay accessible
/// without a scan, and the measurement would miss its pages.
pub(super) fn sole_memory_bytes(component: &Component) -> Option<usize> {
    let required = component.resources_required()?;
    let pages = usize::try_from(required.max_initial_memory_size.unwrap_or(0)).ok()?;
    (required.num_memories <= 1).then_some(pages.saturating_mul(WASM_PAGE_BYTES))
}

/// Runs the checks, until the runtime ends or the main engine is retired.
fn watch(pages: &Weak<KeptPages>, checks: &Receiver<()>, mut meter: Meter) {
    while checks.recv().is_ok() {
        let Some(pages) = pages.upgrade() else {
            return;
        };
        let reason = match meter.measure_if_grown(&pages) {
            Ok(Some(bytes)) if bytes > pages.bytes_max => format!("they take {} MiB", bytes / MIB),
            Ok(_) => continue,
            Err(error) => format!("cannot measure them: {error}"),
        };
        pages.is_retired.store(true, Ordering::Relaxed);
        tracing::warn!(%reason, "free places keep no more pages; short turns are slower until the host restarts");
        return;
    }
}

/// Measures the kept pages. Its files stay open, so that a lack of descriptors cannot stop it.
struct Meter {
    stat: File,
    smaps: File,
    /// The counters before the last measurement.
    measured_at: Option<Counters>,
    /// The result of the last measurement.
    kept_bytes: usize,
    pause_end: Instant,
    page_bytes: usize,
}

impl Meter {
    fn open() -> io::Result<Self> {
        Ok(Self {
            stat: File::open("/proc/self/stat")?,
            smaps: File::open("/proc/self/smaps")?,
            measured_at: None,
            kept_bytes: 0,
            pause_end: Instant::now(),
            page_bytes: 0,
        })
    }

    /// Returns the bytes of the kept pages; `None` if no measurement is due.
    fn measure_if_grown(&mut self, pages: &KeptPages) -> io::Result<Option<usize>> {
        let instances = pages.instances.load(Ordering::Relaxed);
        let now = Counters::parse(instances, &read_again(&mut self.stat)?);
        let now = now.ok_or(io::ErrorKind::InvalidData)?;
        let start = Instant::now();
        if let Some(before) = &self.measured_at {
            let growth = now.growth_bytes_max(before, self.page_bytes);
            let is_paused = start < self.pause_end;
            if growth < due_growth_bytes(self.kept_bytes, pages.bytes_max, is_paused) {
                return Ok(None);
            }
        }
        self.measured_at = Some(now);
        let smaps = read_again(&mut self.smaps)?;
        let page_bytes = field_bytes(&smaps, "KernelPageSize:");
        self.page_bytes = page_bytes.ok_or(io::ErrorKind::InvalidData)?;
        let metrics = pages.main_engine.pooling_allocator_metrics();
        let known = metrics.map_or(0, |metrics| metrics.unused_memory_bytes_resident());
        self.kept_bytes = known + inaccessible_bytes(&smaps);
        self.pause_end = Instant::now() + start.elapsed() * PAUSE_FACTOR;
        Ok(Some(self.kept_bytes))
    }
}

/// Returns the growth at which the next measurement is due. A pause skips only those that could not find too many pages.
fn due_growth_bytes(kept_bytes: usize, bytes_max: usize, is_paused: bool) -> usize {
    let part = bytes_max / GROWTH_DIVISOR;
    if is_paused {
        part.max(bytes_max.saturating_sub(kept_bytes))
    } else {
        part
    }
}

/// What is cheap to read, and limits the growth of the kept pages.
#[derive(Debug, PartialEq, Eq)]
struct Counters {
    instances: usize,
    page_faults: usize,
    resident_pages: usize,
}

impl Counters {
    /// See `proc_pid_stat(5)`, whose third field follows the name of the process.
    fn parse(instances: usize, stat: &str) -> Option<Self> {
        let (_, fields) = stat.rsplit_once(')')?;
        let field = |number: usize| {
            let text = fields.split_whitespace().nth(number - 3)?;
            text.parse::<usize>().ok()
        };
        Some(Self {
            instances,
            page_faults: field(10)? + field(12)?,
            resident_pages: field(24)?,
        })
    }

    /// Each instance adds at most what the pool keeps of it, and each new page takes a fault. One fault can also map a huge
    /// page, which only the resident size shows.
    fn growth_bytes_max(&self, before: &Self, page_bytes: usize) -> usize {
        let instances = self.instances.saturating_sub(before.instances);
        let faults = self.page_faults.saturating_sub(before.page_faults);
        let resident = self.resident_pages.saturating_sub(before.resident_pages);
        let by_pages = faults.max(resident).saturating_mul(page_bytes);
        by_pages.min(instances.saturating_mul(MEMORY_RESIDENT_BYTES))
    }
}

/// Adds up the resident anonymous pages of all mappings without access rights; see `proc_pid_smaps(5)`.
fn inaccessible_bytes(smaps: &str) -> usize {
    let mut is_inaccessible = false;
    let mut bytes = 0;
    for line in smaps.lines() {
        let mut words = line.split_whitespace();
        if words.next().is_some_and(|name| !name.ends_with(':')) {
            is_inaccessible = words.next() == Some("---p");
        } else if is_inaccessible {
            bytes += field_bytes(line, "Anonymous:").unwrap_or(0);
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_anonymous_pages_without_access_rights_count() {
        let smaps = "1000-2000 rw-p 00000000 00:00 0\nAnonymous:  4 kB\n\
                     2000-9000 ---p 00000000 00:00 0\nRss:  16 kB\nAnonymous:  8 kB\nVmFlags: mr\n\
                     9000-a000 r--p 00000000 08:01 7 /a\nAnonymous:  4 kB\n";
        assert_eq!(inaccessible_bytes(smaps), 8 * KIB);
    }

    #[test]
    fn counters_are_read_after_the_name_of_the_process() {
        let stat = "1 (a) b) S 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25";
        let expected = Counters {
            instances: 1,
            page_faults: 22,
            resident_pages: 24,
        };
        assert_eq!(Counters::parse(1, stat), Some(expected));
    }

    #[test]
    fn pause_ends_when_the_pages_can_have_reached_the_limit() {
        assert_eq!(due_growth_bytes(10, 100, false), 25);
        assert_eq!(due_growth_bytes(10, 100, true), 90);
        assert_eq!(due_growth_bytes(90, 100, true), 25);
    }

    #[test]
    fn growth_needs_both_instances_and_new_pages() {
        let counters = |instances, page_faults, resident_pages| Counters {
            instances,
            page_faults,
            resident_pages,
        };
        let growth = |now: Counters| now.growth_bytes_max(&counters(0, 0, 100), 4 * KIB);
        assert_eq!(growth(counters(1_000_000, 0, 100)), 0);
        assert_eq!(growth(counters(1, 1_000_000, 100)), MEMORY_RESIDENT_BYTES);
        // other memory was freed meanwhile
        assert_eq!(growth(counters(1_000, 256, 0)), MIB);
        // a huge page
        assert_eq!(growth(counters(1_000, 1, 612)), 2 * MIB);
    }
}
