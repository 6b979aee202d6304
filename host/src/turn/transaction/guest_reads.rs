//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If the turn may run again, its
//! journal answers the reads of an earlier run.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_types::catalog::{ClassAccess, ClassUse};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{ObjectEntry, ObjectPage, QueryPage};
use tokio::time::{Instant, timeout_at};

use super::answer_memory::AnswerShare;
use super::foreign_answers::{FOREIGN_ANSWERS_LIMIT, owner_number};
use super::object_queries::check_query;
use super::remote_objects::ObjectClient;
use crate::journal::{Answer, Asked, Journal, OptionalBytes, Question};
use crate::turn::foreign_waits::{ForeignWaits, wait_deadline};
use crate::wasm::{CallContext, RemoteObjects};

/// Reads other objects for the guest of one run.
pub(super) struct GuestReads {
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    access: Arc<ClassAccess>,
    caller_deadline: Instant,
    share: AnswerShare,
    /// Records what the turn was told. `None` if it never runs again.
    journal: Option<Arc<Journal>>,
    foreign_waits: Arc<ForeignWaits>,
}

impl GuestReads {
    /// The reads of the run of `call`.
    pub(super) fn new(
        client: Arc<ObjectClient>,
        call: &CallContext,
        journal: Option<Arc<Journal>>,
        foreign_waits: Arc<ForeignWaits>,
    ) -> Self {
        Self {
            client,
            class: call.class.clone(),
            class_id: call.class_id,
            access: call.access.clone(),
            caller_deadline: call.deadline,
            share: AnswerShare::of(call),
            journal,
            foreign_waits,
        }
    }

    async fn read_field(
        &self,
        class: &ClassName,
        object: &ObjectId,
        key: &FieldKey,
        until: Instant,
    ) -> Result<Option<Bytes>, Problem> {
        let read = || {
            self.client
                .read_field(&self.share, class, object, key, until)
        };
        self.read_in(class, until, read).await
    }

    async fn list_objects(
        &self,
        class: &ClassName,
        prefix: &str,
        after: &str,
        limit: usize,
        until: Instant,
    ) -> Result<(Vec<ObjectEntry>, bool), Problem> {
        let read = || {
            self.client
                .list_objects(&self.share, class, prefix, after, limit, until)
        };
        self.read_in(class, until, read).await
    }

    async fn find_objects(
        &self,
        class: &ClassName,
        query: ObjectQuery,
        limit: usize,
        until: Instant,
    ) -> Result<QueryPage, Problem> {
        let own = self.class.as_str();
        // A malformed query is the reader's own error. It must not count as a read without an answer.
        if !self.access.has_same_owner(own, class.as_str()) {
            check_query(class, &query)?;
        }
        let read = || {
            self.client
                .find_objects(&self.share, class, query, limit, until)
        };
        self.read_in(class, until, read).await
    }

    /// Asks the journal. A recorded answer counts as a step, so that a run that reads more has more steps.
    fn ask(
        &self,
        journal: &Journal,
        class: &ClassName,
        question: &[&[u8]],
    ) -> Result<Asked, Problem> {
        let asked = journal.ask(question)?;
        if let Asked::Recorded(answer) = &asked {
            self.foreign_waits.add_recorded_answer();
            if let Some(owner) = self.other_owner(class) {
                journal.count_recorded_foreign(owner, answer);
            }
        }
        Ok(asked)
    }

    /// The owner of `class`, unless that is the owner of the reading class.
    fn other_owner(&self, class: &ClassName) -> Option<u64> {
        let is_own = self
            .access
            .has_same_owner(self.class.as_str(), class.as_str());
        (!is_own).then(|| owner_number(&self.client, class))
    }

    /// Records the answer to a read in `class`. Another owner decides about its size, so one that does not fit into the part of
    /// the journal for other owners counts as refused.
    fn record(
        &self,
        journal: &Journal,
        class: &ClassName,
        question: Question,
        answer: Answer,
    ) -> Result<(), Problem> {
        let Some(owner) = self.other_owner(class) else {
            return journal.record(question, answer);
        };
        let recorded = if journal.admit_foreign(owner, &answer) {
            journal.record(question, answer)
        } else {
            let detail =
                format!("the method has read too much in {class}; {FOREIGN_ANSWERS_LIMIT}");
            Err(Problem::new(Code::WriteLimit, detail))
        };
        recorded.inspect_err(|_| self.foreign_waits.set_unreadable(class))
    }

    /// Runs a read in `class`, if it is allowed. `read` is a function, so that this future has only one copy of the read's.
    async fn read_in<T, F: Future<Output = Result<T, Problem>>>(
        &self,
        class: &ClassName,
        until: Instant,
        read: impl FnOnce() -> F,
    ) -> Result<T, Problem> {
        self.client.check_not_purged(self.class_id)?;
        let own = self.class.as_str();
        // The other owner has no say in this part of the check.
        self.access.check_use(own, class.as_str(), ClassUse::Read)?;
        let accepted =
            self.client
                .catalog()
                .check_use(&self.class, &self.access, class, ClassUse::Read);
        if self.access.has_same_owner(own, class.as_str()) {
            accepted?;
            let answer = read().await;
            // The read has looked up the name itself, in a catalog that may be newer.
            self.client.check_not_purged(self.class_id)?;
            return answer;
        }
        accepted.inspect_err(|_| self.foreign_waits.set_unreadable(class))?;
        let until = until.min(self.caller_deadline); // a timeout ends the run
        let read = timeout_at(wait_deadline(until), Box::pin(read())).map(|read| {
            read.unwrap_or_else(|_| {
                let detail = format!("{class} could not be read in time");
                Err(Problem::new(Code::CallTimeout, detail))
            })
        });
        let answer = self.foreign_waits.wait(class, read).await;
        answer.inspect_err(|_| self.foreign_waits.set_unreadable(class))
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
            match self.ask(journal, class, &[b"get", parts[0], parts[1], parts[2]])? {
                Asked::Recorded(Answer::Field(OptionalBytes { value })) => Ok(value),
                Asked::Recorded(_) => Err(Answer::unexpected()),
                Asked::New(question) => {
                    let value = self.read_field(class, object, key, until).await?;
                    self.record(
                        journal,
                        class,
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
            match self.ask(journal, class, &question)? {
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
                    self.record(journal, class, question, Answer::Objects(page))?;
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
                self.ask(journal, class, &question)?
            };
            match asked {
                Asked::Recorded(Answer::Matches(page)) => Ok(page),
                Asked::Recorded(_) => Err(Answer::unexpected()),
                Asked::New(question) => {
                    let page = self.find_objects(class, query, limit, until).await?;
                    self.record(journal, class, question, Answer::Matches(page.clone()))?;
                    Ok(page)
                }
            }
        };
        find.boxed()
    }
}
