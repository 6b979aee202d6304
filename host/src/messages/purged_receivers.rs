//! Keeps the messages of a purged class from the next class with its name. Messages and dead letters are stored by name.

use oprc_odgm::Message;
use oprc_types::error::{Code, Problem};
use tokio::time::Instant;

use crate::turn::TurnExecutor;

/// Records with their positions, and whether more follow.
type Page<K, T> = (Vec<(K, T)>, bool);

/// Whether the message was sent to a class that was purged since.
pub(super) fn is_for_purged_class(turns: &TurnExecutor, message: &Message) -> bool {
    let class = message.bound_class();
    class.is_some_and(|class| turns.locator.is_purged(class))
}

/// Reads a page without the records of purged classes. It is empty only at the end of the listing.
///
/// `read` returns the page after a position, or the first requested page for `None`.
///
/// # Errors
/// Those of `read`; `overloaded` if it finds only such records until the deadline.
pub(crate) fn visible_page<K, T>(
    turns: &TurnExecutor,
    deadline: Instant,
    message: impl Fn(&T) -> &Message,
    read: impl Fn(Option<&K>) -> Result<Page<K, T>, Problem>,
) -> Result<Page<K, T>, Problem> {
    let mut after = None;
    loop {
        let (items, more) = read(after.as_ref())?;
        let (mut hidden, visible): (Vec<_>, Vec<_>) = items
            .into_iter()
            .partition(|(_, item)| is_for_purged_class(turns, message(item)));
        if !visible.is_empty() || !more {
            return Ok((visible, more));
        }
        if Instant::now() >= deadline {
            let detail = "the messages of a purged class with this name are still being deleted";
            return Err(Problem::new(Code::Overloaded, detail));
        }
        after = hidden.pop().map(|(position, _)| position);
    }
}
