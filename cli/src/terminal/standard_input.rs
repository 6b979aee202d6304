//! Reads standard input in a thread of its own. The runtime would wait for a blocked read before
//! the process ends.

use std::io::{self, BufRead as _, IsTerminal as _};
use std::thread;

use oprc_text::{InvalidText, TextReader};
use tokio::sync::mpsc;

use super::message;
use crate::failure::{Result, cannot_read, during};

/// Lines that are read in advance.
const LINES_MAX: usize = 16;

/// The lines from now on. At most one task can read them.
///
/// # Errors
/// The thread cannot be started.
pub(crate) fn lines() -> Result<mpsc::Receiver<String>> {
    let (sender, lines) = mpsc::channel(LINES_MAX);
    let read = move || {
        while let Err(error) = forward_lines(&sender)
            && InvalidText::of(&error).is_some()
        {
            message::failure(&cannot_read("standard input")(error), false);
            // At a terminal, only the invalid line is lost. Other input is skipped up to its end,
            // because its later lines can depend on that line.
            if !io::stdin().is_terminal() {
                let _ = io::copy(&mut io::stdin(), &mut io::sink()); // an error is an end too
                return;
            }
        }
    };
    let thread = thread::Builder::new().name("oprc-input".into()).spawn(read);
    thread.map_err(during("starting the input thread"))?;
    Ok(lines)
}

/// Sends lines until the input ends or the receiver is dropped.
fn forward_lines(sender: &mpsc::Sender<String>) -> io::Result<()> {
    for line in TextReader::new(io::stdin().lock()).lines() {
        if sender.blocking_send(line?).is_err() {
            break;
        }
    }
    Ok(())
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
