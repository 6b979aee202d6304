//! Reads standard input in a thread of its own. The runtime would wait for a blocked read before
//! the process ends.

use std::io::{self, BufRead as _};
use std::thread;

use tokio::sync::mpsc;

use crate::failure::{Result, during};

/// Lines that are read in advance.
const LINES_MAX: usize = 16;

/// The lines from now on. At most one task can read them.
///
/// # Errors
/// The thread cannot be started.
pub(crate) fn lines() -> Result<mpsc::Receiver<String>> {
    let (sender, lines) = mpsc::channel(LINES_MAX);
    let read = move || {
        for line in io::stdin().lock().split(b'\n').map_while(Result::ok) {
            if sender
                .blocking_send(String::from_utf8_lossy(&line).into_owned())
                .is_err()
            {
                return;
            }
        }
    };
    let thread = thread::Builder::new().name("oprc-input".into()).spawn(read);
    thread.map_err(during("starting the input thread"))?;
    Ok(lines)
}

/// Waits until standard input ends, and ignores what it contains. A process that another one has
/// started ends with it this way, also if that one was killed.
///
/// # Errors
/// The thread cannot be started.
pub(crate) async fn end() -> Result<()> {
    let mut lines = lines()?;
    while lines.recv().await.is_some() {}
    Ok(())
}
