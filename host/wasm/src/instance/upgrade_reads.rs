//! Keeps an upgrade hook (a state migration) from deleting a value that it has not read.
//!
//! A hook that misspells the name of an old field copies nothing, and then deletes the only copy.
//! An upgrade cannot be undone, so that deletion fails it, both in the trial of a deployment and
//! later. A deployment allows it for a field with `lose_state`.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};

use oprc_types::catalog::GivenUpFields;
use oprc_types::error::{Code, Problem};
use oprc_types::key_range::{KeyRange, collection_of};
use oprc_types::limits::PAGE_ITEMS_MAX;

use crate::call::{CallContext, ObjectAccess};

/// The fields whose values a running upgrade hook knows, because it has read or written them.
#[derive(Default)]
pub(crate) struct UpgradeReads {
    /// The hashes of their keys, because a hook can read millions of fields with long keys.
    known: HashSet<u64>,
    hasher: RandomState,
}

impl UpgradeReads {
    pub(crate) fn add(&mut self, key: &str) {
        self.known.insert(self.hasher.hash_one(key));
    }

    /// Checks that the hook of `call` may delete an existing field.
    ///
    /// # Errors
    /// `conflict`, which names the field and the ways to delete it on purpose.
    pub(crate) fn check_deletion(&self, key: &str, call: &CallContext) -> Result<(), Problem> {
        if self.known.contains(&self.hasher.hash_one(key)) || is_given_up(key, call) {
            return Ok(());
        }
        let detail = format!("the hook deletes the field {key} without having read it");
        let name = collection_of(key).map_or_else(|| key.to_owned(), |name| format!("{name}/*"));
        let flag = GivenUpFields::flag(call.class.as_str(), &name);
        Err(Problem::new(Code::Conflict, detail).hint(format!(
            "check the names that the hook reads; to give up the values, read them before the \
             deletion, or deploy with {flag}"
        )))
    }

    /// Like [`Self::check_deletion`], for all entries of a collection. It stops at the first unread
    /// entry, so it reads no more than the hook has.
    pub(crate) async fn check_clearing(
        &self,
        name: &str,
        object: &mut dyn ObjectAccess,
        call: &CallContext,
    ) -> Result<(), Problem> {
        if is_given_up(&format!("{name}/"), call) {
            return Ok(());
        }
        let mut rest = KeyRange::of_collection(name);
        loop {
            let (fields, more) = object.scan(rest.clone(), PAGE_ITEMS_MAX).await?;
            for field in &fields {
                self.check_deletion(&field.key, call)?;
            }
            let Some(last) = fields.last().filter(|_| more) else {
                return Ok(());
            };
            rest = rest.after(&last.key);
        }
    }
}

fn is_given_up(key: &str, call: &CallContext) -> bool {
    (call.given_up.as_ref()).is_none_or(|fields| fields.covers(key))
}
