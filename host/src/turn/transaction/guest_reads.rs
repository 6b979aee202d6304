//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If the turn may run again, its
//! journal answers the reads of an earlier run.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::catalog::{ClassAccess, ClassUse};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{ObjectEntry, ObjectPage, QueryPage};
use oprc_wasm::journal::{Answer, Asked, Journal, OptionalBytes};
use oprc_wasm::{CallContext, RemoteObjects};
use tokio::time::Instant;

use super::object_client::ObjectClient;

/// Reads other objects for the guest of one run.
pub(super) struct GuestReads {
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    access: Arc<ClassAccess>,
    /// Records what the turn was told. `None` if it never runs again.
    journal: Option<Arc<Journal>>,
}

impl GuestReads {
    /// The reads of the run of `call`.
    pub(super) fn new(
        client: Arc<ObjectClient>,
        call: &CallContext,
        journal: Option<Arc<Journal>>,
    ) -> Self {
        Self {
            client,
            class: call.class.clone(),
            class_id: call.class_id,
            access: call.access.clone(),
            journal,
        }
    }

    async fn read_field(
        &self,
        class: &ClassName,
        object: &ObjectId,
        key: &FieldKey,
        until: Instant,
    ) -> Result<Option<Bytes>, Problem> {
        let read = || self.client.read_field(class, object, key, until);
        self.read_in(class, read).await
    }

    async fn list_objects(
        &self,
        class: &ClassName,
        prefix: &str,
        after: &str,
        limit: usize,
        until: Instant,
    ) -> Result<(Vec<ObjectEntry>, bool), Problem> {
        let read = || self.client.list_objects(class, prefix, after, limit, until);
        self.read_in(class, read).await
    }

    async fn find_objects(
        &self,
        class: &ClassName,
        query: ObjectQuery,
        limit: usize,
        until: Instant,
    ) -> Result<QueryPage, Problem> {
        let read = || self.client.find_objects(class, query, limit, until);
        self.read_in(class, read).await
    }

    /// Runs a read in `class`, if it is allowed. `read` is a function, so that this future has only one copy of the read's.
    async fn read_in<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        class: &ClassName,
        read: impl FnOnce() -> F,
    ) -> Result<T, Problem> {
        self.client.check_not_purged(self.class_id)?;
        self.client
            .catalog()
            .check_use(&self.class, &self.access, class, ClassUse::Read)?;
        let answer = read().await;
        // The read has looked up the name itself, in a catalog that may be newer.
        self.client.check_not_purged(self.class_id)?;
        answer
    }
}

impl RemoteObjects for GuestReads {
    fn signature(&self, class: &ClassName, method: &str) -> Option<String> {
        let catalog = self.client.catalog();
        catalog
            .check_use(&self.class, &self.access, class, ClassUse::Call)
            .ok()?;
        Some(
            catalog
                .class(class.as_str())?
                .method_like(method)?
                .signature(),
        )
    }

    fn read<'a>(
        &'a self,
        class: &'a ClassName,
        object: &'a ObjectId,
        key: &'a FieldKey,
        until: Instant,
    ) -> BoxFuture<'a, Result<Option<Bytes>, Problem>> {
        let read = async move {
            let Some(journal) = &self.journal else {
                return self.read_field(class, object, key, until).await;
            };
            let parts = [class.as_str(), object.as_str(), key.as_str()].map(str::as_bytes);
            match journal.ask(&[b"get", parts[0], parts[1], parts[2]])? {
                Asked::Recorded(Answer::Field(OptionalBytes { value })) => Ok(value),
                Asked::Recorded(_) => Err(Answer::unexpected()),
                Asked::New(question) => {
                    let value = self.read_field(class, object, key, until).await?;
                    journal.record(
                        question,
                        Answer::Field(OptionalBytes {
                            value: value.clone(),
                        }),
                    )?;
                    Ok(value)
                }
            }
        };
        read.boxed()
    }

    fn list<'a>(
        &'a self,
        class: &'a ClassName,
        prefix: &'a str,
        after: &'a str,
        limit: usize,
        until: Instant,
    ) -> BoxFuture<'a, Result<(Vec<ObjectEntry>, bool), Problem>> {
        let list = async move {
            let Some(journal) = &self.journal else {
                return self.list_objects(class, prefix, after, limit, until).await;
            };
            let parts = [class.as_str(), prefix, after].map(str::as_bytes);
            let question = [b"list", parts[0], parts[1], parts[2], &limit.to_le_bytes()];
            match journal.ask(&question)? {
                Asked::Recorded(Answer::Objects(ObjectPage { items, more, .. })) => {
                    Ok((items, more))
                }
                Asked::Recorded(_) => Err(Answer::unexpected()),
                Asked::New(question) => {
                    let (items, more) = self
                        .list_objects(class, prefix, after, limit, until)
                        .await?;
                    let page = ObjectPage {
                        items: items.clone(),
                        more,
                        stale_ms: None,
                    };
                    journal.record(question, Answer::Objects(page))?;
                    Ok((items, more))
                }
            }
        };
        list.boxed()
    }

    fn find<'a>(
        &'a self,
        class: &'a ClassName,
        query: ObjectQuery,
        limit: usize,
        until: Instant,
    ) -> BoxFuture<'a, Result<QueryPage, Problem>> {
        let find = async move {
            let Some(journal) = &self.journal else {
                return self.find_objects(class, query, limit, until).await;
            };
            let asked = {
                let limit = limit.to_le_bytes();
                let conditions = query.conditions.len().to_le_bytes();
                let mut question: Vec<&[u8]> = Vec::new();
                question.extend([
                    &b"find"[..],
                    class.as_str().as_bytes(),
                    query.order.as_bytes(),
                ]);
                question.extend([&query.after[..], &limit, &conditions]);
                question.extend(
                    query
                        .conditions
                        .iter()
                        .chain(&query.fields)
                        .map(String::as_bytes),
                );
                journal.ask(&question)?
            };
            match asked {
                Asked::Recorded(Answer::Matches(page)) => Ok(page),
                Asked::Recorded(_) => Err(Answer::unexpected()),
                Asked::New(question) => {
                    let page = self.find_objects(class, query, limit, until).await?;
                    journal.record(question, Answer::Matches(page.clone()))?;
                    Ok(page)
                }
            }
        };
        find.boxed()
    }
}
