//! Lists, retries and purges the dead letters of a partition.

use oprc_odgm::{
    ChangeDeadLetters as ChangeStep, DeadLetterAction, DeadLetterKey, DeadLetterRecord,
};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{
    ChangeDeadLetters, Consistency, DeadLetter, DeadLetterId, DeadLetterPage, DeadLettersChanged,
    ListDeadLetters,
};
use tokio::time::Instant;

use super::checks::{led_partition, page_limit};
use crate::executor::TurnExecutor;
use crate::messages::purged_receivers::{is_for_purged_class, visible_page};

/// Dead letters that one log entry changes.
const LETTERS_PER_ENTRY: usize = 100;

/// Lists a page of a class's dead letters in one partition.
///
/// # Errors
/// `invalid` for a name or page size; `not-leader`, `no-quorum`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    list: &ListDeadLetters,
    deadline: Instant,
) -> Result<DeadLetterPage, Problem> {
    let class = ClassName::parse(&list.class)?;
    let limit = page_limit(list.limit)?;
    let partition = led_partition(turns, list.partition).await?;
    let read_after = |after: Option<&DeadLetterKey>| {
        let after = after.copied().or(list.after.map(key));
        Ok(partition
            .messages()
            .dead_letters(class.as_str(), after, limit, PAGE_BYTES_MAX)?)
    };
    let message: fn(&DeadLetterRecord) -> &_ = |letter| &letter.message;
    let (letters, more) = visible_page(turns, deadline, message, read_after).await?;
    let items = letters
        .into_iter()
        .map(|(key, record)| letter(key, record))
        .collect();
    Ok(DeadLetterPage { items, more })
}

/// Retries or purges dead letters: the given ones, or all that exist now. A retry of all leaves out
/// those of released turns, because it would repeat their effects.
///
/// # Errors
/// As [`list`]. Some dead letters may have been changed before the error.
pub(crate) async fn change(
    turns: &TurnExecutor,
    change: &ChangeDeadLetters,
) -> Result<DeadLettersChanged, Problem> {
    let class = ClassName::parse(&change.class)?;
    let partition = turns.locator.partition(change.partition)?;
    let action = if change.purge {
        DeadLetterAction::Purge
    } else {
        DeadLetterAction::Retry
    } as i32;
    let step = |letters| ChangeStep {
        class: class.as_str().to_owned(),
        letters,
        action,
    };
    let mut count = 0;
    if !change.letters.is_empty() {
        for letters in change.letters.chunks(LETTERS_PER_ENTRY) {
            count += partition
                .change_dead_letters(step(letters.iter().copied().map(key).collect()))
                .await?;
        }
        return Ok(DeadLettersChanged { count });
    }
    partition.confirm_leadership(Consistency::Lease).await?;
    // retried messages that fail again become dead letters of a later entry, and are not retried
    // twice
    let last = partition.messages().last_dead_letter(class.as_str())?;
    let mut after = None;
    loop {
        let (mut page, more) = partition.messages().dead_letters(
            class.as_str(),
            after,
            LETTERS_PER_ENTRY,
            PAGE_BYTES_MAX,
        )?;
        page.retain(|(key, _)| Some(*key) <= last);
        after = page.last().map(|(key, _)| *key);
        page.retain(|(_, letter)| !is_for_purged_class(turns, &letter.message));
        page.retain(|(_, letter)| change.purge || letter.effects.is_none());
        if !page.is_empty() {
            count += partition
                .change_dead_letters(step(page.iter().map(|(key, _)| *key).collect()))
                .await?;
        }
        if !more || after.is_none() {
            return Ok(DeadLettersChanged { count });
        }
        tokio::task::yield_now().await; // A page of released turns waits for no entry.
    }
}

fn key(id: DeadLetterId) -> DeadLetterKey {
    DeadLetterKey {
        index: id.index,
        nth: id.position,
    }
}

fn letter(key: DeadLetterKey, record: DeadLetterRecord) -> DeadLetter {
    let message = record.message;
    DeadLetter {
        id: DeadLetterId {
            index: key.index,
            position: key.nth,
        },
        message: message.id,
        from_class: message.from_class,
        from_object: message.from_object,
        object: message.object,
        method: message.method,
        payload: message.payload,
        triggered: message.triggered,
        attempts: record.attempts,
        problem: record.problem,
        sent_ms: message.sent_ms,
        dead_ms: record.failed_at_ms,
        effects: record.effects,
        is_synchronous: record.is_synchronous,
    }
}
