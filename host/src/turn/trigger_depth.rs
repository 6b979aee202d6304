//! Counts the triggers that led to a message, so that loops of triggers end.

use oprc_odgm::Message;
use oprc_types::error::{Code, Execution, Problem};

/// The number of triggers that led to a message. The retry of a dead letter begins a new chain.
pub(super) fn of(message: &Message) -> u32 {
    if message.dead_letter_retries > 0 {
        0
    } else {
        message.depth
    }
}

/// Checks that a class with this `call_depth` may run the message.
///
/// # Errors
/// `invalid`
pub(crate) fn check(message: &Message, call_depth: u64) -> Result<(), Problem> {
    let triggers = of(message);
    if u64::from(triggers) <= call_depth {
        return Ok(());
    }
    let detail = format!(
        "a chain of {triggers} triggers led to this message; the class allows call_depth = {call_depth}"
    );
    Err(Problem::new(Code::Invalid, detail)
        .with_execution(Execution::NotRun)
        .hint("make sure that the changes of a triggered method do not fire its own trigger"))
}
