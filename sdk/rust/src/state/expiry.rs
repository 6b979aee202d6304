//! Decides what a method's write does to the expiry of a plain field.
//!
//! | the method | the expiry |
//! | --- | --- |
//! | calls `expire` or `keep_expiry` | is as the call says |
//! | leaves a number in place of a number | stays |
//! | has `self.field = value` | ends |
//! | leaves a value that [must be a new one](super::replacement) | ends |
//! | leaves another struct or collection | is ambiguous, so the call fails |
//!
//! The last row holds for the fields in [`State::EXPIRING`]. Other fields count as changed.

use super::class_struct::State;
use super::own_writes;
use super::replacement::{is_compound, is_number};
use super::storage::{self, Baseline};
use super::stored::Stored;
use crate::failure::abort;
use crate::host::fields;
use crate::turn;

/// Deletes a field after this number of milliseconds, or never.
pub(crate) fn expire(key: &str, after_ms: Option<u64>) {
    fields::expire(key, after_ms);
    own_writes::note_expiry(key, after_ms);
    turn::note_expiry(key);
    turn::note_write();
}

/// Precedes [`Stored::save`]. Ends the expiry of an assigned field, and ends the call if it is
/// unknown whether the expiry should stay.
pub(super) fn settle<S: State>(key: &'static str, field: &dyn Stored, baseline: Option<&Baseline>) {
    let can_expire = S::EXPIRING.contains(&key);
    if turn::has_set_expiry(key) {
        if !can_expire && field.json().is_some_and(|it| is_compound(&it)) {
            abort(&format!(
                "the build has not seen that the field {key} expires; write the call as \
                 `Self::FIELDS.{key}.expire(…)`, without a variable for the field"
            ));
        }
    } else if turn::has_assigned(key, field) {
        if field.json().is_some_and(|json| !is_number(&json)) {
            storage::remove_old_expiry(key);
        }
    } else if can_expire
        && field.is_ambiguous(baseline)
        && fields::missing(&[key.to_owned()]).is_empty()
    {
        abort(&format!(
            "the field {key} can expire, and the method may have changed or replaced its value; \
             call `Self::FIELDS.{key}.keep_expiry()` to keep the expiry, `.expire(None)` to end \
             it, or `.expire(Some(time))` to set it again"
        ));
    }
}
