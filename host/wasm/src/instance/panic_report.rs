//! Finds the message of a Rust panic in the output of a guest.

/// The length of a panic's message in a problem. The rest is dropped.
const PANIC_CHARS_MAX: usize = 1_000;

/// The last panic in the output of a guest. Rust's standard library prints it in this form, and
/// then executes `unreachable`:
///
/// ```text
/// thread '<unnamed>' (1) panicked at src/lib.rs:12:9:
/// no stock is left
/// note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
/// ```
#[derive(Default)]
pub(super) struct PanicReport {
    location: Option<String>,
    /// The lines after the location, each after a space.
    message: String,
}

impl PanicReport {
    pub(super) fn read_line(&mut self, line: &str) {
        if line.starts_with("thread '")
            && let Some((_, location)) = line.split_once(" panicked at ")
        {
            self.location = Some(location.trim_end_matches(':').to_owned());
            self.message.clear();
        } else if self.location.is_some()
            && self.message.len() < PANIC_CHARS_MAX
            && !line.starts_with("note: run with `RUST_BACKTRACE")
        {
            self.message.extend([" ", line.trim()]);
        }
    }

    /// `panic: no stock is left (src/lib.rs:12:9)`.
    pub(super) fn headline(&self) -> Option<String> {
        let location = self.location.as_ref()?;
        Some(format!(
            "panic:{:.PANIC_CHARS_MAX$} ({location})",
            self.message
        ))
    }
}
