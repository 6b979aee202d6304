//! Failpoints: places in the code where a test can end the process as if it were killed.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

/// Whether a failpoint can be active. Builds with debug assertions must look into the environment
/// to know.
static CAN_BE_ACTIVE: AtomicBool = AtomicBool::new(cfg!(debug_assertions));

/// At most one failpoint is active.
static ACTIVE: LazyLock<Mutex<Option<ActiveFailpoint>>> =
    LazyLock::new(|| Mutex::new(failpoint_of_environment()));

struct ActiveFailpoint {
    name: String,
    /// The process ends when this number has become 0.
    passes_left: u64,
}

/// Ends the process if this failpoint is active: see [`activate_failpoint`].
#[inline]
pub fn failpoint(name: &str) {
    if CAN_BE_ACTIVE.load(Ordering::Relaxed) {
        pass(name);
    }
}

/// From now on, the process ends when it reaches the failpoint `name` for the n-th time, with
/// `passes` for n. For tests of classes, also in releases.
pub fn activate_failpoint(name: &str, passes: u64) {
    *ACTIVE.lock() = Some(ActiveFailpoint {
        name: name.to_owned(),
        passes_left: passes,
    });
    CAN_BE_ACTIVE.store(true, Ordering::Relaxed);
}

fn pass(name: &str) {
    let mut active = ACTIVE.lock();
    if let Some(failpoint) = active.as_mut().filter(|failpoint| failpoint.name == name) {
        failpoint.passes_left = failpoint.passes_left.saturating_sub(1);
        if failpoint.passes_left == 0 {
            std::process::abort();
        }
    }
}

/// The failpoint that the environment variable `OPRC_TEST_CRASH` names, as `<name>` or
/// `<name>:<n>`. Only in builds with debug assertions.
fn failpoint_of_environment() -> Option<ActiveFailpoint> {
    let setting = std::env::var("OPRC_TEST_CRASH")
        .ok()
        .filter(|_| cfg!(debug_assertions))?;
    let (name, passes) = setting.split_once(':').unwrap_or((&setting, "1"));
    Some(ActiveFailpoint {
        name: name.to_owned(),
        passes_left: passes.parse().unwrap_or(1),
    })
}
