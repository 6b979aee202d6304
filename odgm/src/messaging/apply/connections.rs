//! Ends the connections of an object. A commit adds one by sending its timer.
//!
//! | A connection is | from the commit |
//! | --- | --- |
//! | open | that admits it |
//! | closed, and waits for `on_close` | of a turn that closes it |
//! | removed | of `on_close`, or the one that deletes its object |
//!
//! Only turns change connections. So the replay of a turn that has locked its object finds the same
//! ones as the first run.

use oprc_types::wire::{ConnectionId, NoticeKind};

use super::timers;
use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{CONNECTION_PREFIX, Change, Commit, TimerRecord, connection_timer};

/// Applies the notices of a commit, and the deletion of its object. Returns whether the commit has
/// changed any connection.
pub(crate) fn change_connections(
    messages: &mut MessageTransaction<'_>,
    commit: &Commit,
) -> Result<bool, OdgmError> {
    if commit.task().is_some() {
        return Ok(false);
    }

    let mut has_changed = false;
    let mut are_all_closed = false;
    for notice in commit.emitted.iter().filter_map(|emitted| emitted.notice) {
        has_changed |= match notice.kind() {
            NoticeKind::Opened => true,
            NoticeKind::Removed => remove(messages, commit, notice.to)?,
            NoticeKind::Close if !are_all_closed => {
                are_all_closed = notice.to.is_none();
                close(messages, commit, notice.to)?
            }
            NoticeKind::Close | NoticeKind::Text | NoticeKind::Binary => false,
        };
    }

    // A connection to an absent object belongs to the life that the first write begins.
    let is_recreated = commit.change() == Change::Recreate && commit.base.version > 0;
    if commit.change() == Change::Delete || is_recreated {
        has_changed |= remove(messages, commit, None)?;
    }
    Ok(has_changed)
}

/// Marks a connection as closed, or all. Returns whether there was one.
fn close(
    messages: &mut MessageTransaction<'_>,
    commit: &Commit,
    only: Option<ConnectionId>,
) -> Result<bool, OdgmError> {
    let mut has_found = false;
    for name in timer_names(messages, commit, only)? {
        let at = messages.get(&keys::timer_name(commit.class, &commit.object, &name))?;
        messages.update(
            at.map(|at| keys::TIMER.at(at)),
            |timer: &mut TimerRecord| {
                if let Some(connection) = &mut timer.outgoing.message.connection {
                    connection.is_closed = true;
                    has_found = true;
                }
            },
        )?;
    }
    Ok(has_found)
}

/// Removes a connection, or all. Returns whether there was one.
fn remove(
    messages: &mut MessageTransaction<'_>,
    commit: &Commit,
    only: Option<ConnectionId>,
) -> Result<bool, OdgmError> {
    let mut has_found = false;
    for name in timer_names(messages, commit, only)? {
        has_found |= timers::cancel(messages, commit.class, &commit.object, &name)?;
    }
    Ok(has_found)
}

fn timer_names(
    messages: &MessageTransaction<'_>,
    commit: &Commit,
    only: Option<ConnectionId>,
) -> Result<Vec<String>, OdgmError> {
    if let Some(id) = only {
        return Ok(vec![connection_timer(id)]);
    }
    let prefix = keys::timer_name(commit.class, &commit.object, CONNECTION_PREFIX);
    let name_at = prefix.len() - CONNECTION_PREFIX.len();
    let name = |key: Vec<u8>| String::from_utf8_lossy(&key[name_at..]).into_owned();
    Ok(messages.keys(&prefix)?.into_iter().map(name).collect())
}
