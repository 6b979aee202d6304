//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If the turn may run again, its
//! journal answers the reads of an earlier run.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use oprc_types::catalog::{ClassAccess, ClassUse};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{ObjectEntry, ObjectPage, QueryPage};
use oprc_wasm::RemoteObjects;
use oprc_wasm::journal::{Answer, Asked, Journal, OptionalBytes};
use tokio::time::Instant;

use super::object_client::ObjectClient;

/// Reads other objects for the guest of one run.
pub(super) struct GuestReads {
    pub(super) client: Arc<ObjectClient>,
    pub(super) class: ClassName,
    pub(super) class_id: u64,
    pub(super) access: Arc<ClassAccess>,
    /// Records what the turn was told. `None` if it never runs again.
    pub(super) journal: Option<Arc<Journal>>,
}

impl GuestReads {
    /// Answers a read in `class`: from the journal if an earlier run has asked this `question`, otherwise by `read` if it is allowed.
    async fn answer(
        &self,
        class: &ClassName,
        question: &[&[u8]],
        read: BoxFuture<'_, Result<Answer, Problem>>,
    ) -> Result<Answer, Problem> {
        let asked = self.journal.as_ref().map(|journal| journal.ask(question));
        let question = match asked.transpose()? {
            Some(Asked::Recorded(answer)) => return Ok(answer),
            Some(Asked::New(question)) => Some(question),
            None => None,
        };
        self.client.check_not_purged(self.class_id)?;
        self.check_use(class, ClassUse::Read)?;
        let answer = read.await;
        // The read has looked up the name itself, in a catalog that may be newer.
        self.client.check_not_purged(self.class_id)?;
        let answer = answer?;
        if let (Some(journal), Some(question)) = (&self.journal, question) {
            journal.record(question, answer.clone())?;
        }
        Ok(answer)
    }

    fn check_use(&self, class: &ClassName, kind: ClassUse) -> Result<(), Problem> {
        let catalog = self.client.catalog();
        catalog.check_use(&self.class, &self.access, class, kind)
    }
}

impl RemoteObjects for GuestReads {
    fn signature(&self, class: &ClassName, method: &str) -> Option<String> {
        let catalog = self.client.catalog();
        self.check_use(class, ClassUse::Call).ok()?;
        let method = catalog.class(class.as_str())?.method_like(method)?;
        Some(method.signature())
    }

    fn read<'a>(
        &'a self,
        class: &'a ClassName,
        object: &'a ObjectId,
        key: &'a FieldKey,
        until: Instant,
    ) -> BoxFuture<'a, Result<Option<Bytes>, Problem>> {
        Box::pin(async move {
            let question =
                ["get", class.as_str(), object.as_str(), key.as_str()].map(str::as_bytes);
            let read = self.client.read_field(class, object, key, until);
            let read = read.map_ok(|value| Answer::Field(OptionalBytes { value }));
            match self.answer(class, &question, read.boxed()).await? {
                Answer::Field(field) => Ok(field.value),
                _ => Err(Answer::unexpected()),
            }
        })
    }

    fn list<'a>(
        &'a self,
        class: &'a ClassName,
        prefix: &'a str,
        after: &'a str,
        limit: usize,
        until: Instant,
    ) -> BoxFuture<'a, Result<(Vec<ObjectEntry>, bool), Problem>> {
        Box::pin(async move {
            let parts = [class.as_str(), prefix, after].map(str::as_bytes);
            let question = [b"list", parts[0], parts[1], parts[2], &limit.to_le_bytes()];
            let read = self.client.list_objects(class, prefix, after, limit, until);
            let read = read.map_ok(|(items, more)| {
                Answer::Objects(ObjectPage {
                    items,
                    more,
                    stale_ms: None,
                })
            });
            match self.answer(class, &question, read.boxed()).await? {
                Answer::Objects(page) => Ok((page.items, page.more)),
                _ => Err(Answer::unexpected()),
            }
        })
    }

    fn find<'a>(
        &'a self,
        class: &'a ClassName,
        query: ObjectQuery,
        limit: usize,
        until: Instant,
    ) -> BoxFuture<'a, Result<QueryPage, Problem>> {
        Box::pin(async move {
            let counts = [limit, query.conditions.len()].map(usize::to_le_bytes);
            let mut question = Vec::from(["find", class.as_str(), &query.order].map(str::as_bytes));
            question.extend([&query.after[..], &counts[0], &counts[1]]);
            let texts = query.conditions.iter().chain(&query.fields);
            question.extend(texts.map(String::as_bytes));
            let read = self.client.find_objects(class, query.clone(), limit, until);
            let read = read.map_ok(Answer::Matches);
            match self.answer(class, &question, read.boxed()).await? {
                Answer::Matches(page) => Ok(page),
                _ => Err(Answer::unexpected()),
            }
        })
    }
}
