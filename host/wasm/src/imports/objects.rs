//! Implements `oprc:odgm/objects`: committed reads of any object, and nested calls.

use std::future::poll_fn;

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::indexes::{ObjectQuery, QueryOutput, QueryRequest, QueryResult};
use oprc_types::limits::{OBJECT_ID_BYTES_MAX, QUERY_CONDITIONS_MAX};
use oprc_types::wire::{Condition, ConditionOperator, QueryMatch};
use wasmtime::Result;

use super::arguments::{callee, check_range, field_key, page_limit};
use super::bindings::oprc::odgm::objects::{self, FoundPage, ObjectRef, Operator, Query};
use crate::call::{CallOutcome, Callee, ObjectRead, PageRange, call_deadline};
use crate::error::misuse;
use crate::instance::{StoreData, is_refusal};
use crate::journal::Answer;

/// The result of a nested call. The guest gets the inner error; the outer one ends the turn.
type CallResult = Result<Result<Vec<u8>, objects::Error>>;

/// Fields, each with the text whose words it must have.
type SearchedWords = Vec<(String, String)>;

impl objects::Host for StoreData {
    async fn get(&mut self, object: ObjectRef, name: String) -> Result<Option<Vec<u8>>> {
        let operation = "objects.get";
        let class = class(&object.class, operation)?;
        let key = field_key(&name, operation)?;
        // No object has such an id, which can come from a client.
        let Ok(id) = ObjectId::parse(&object.id) else {
            return Ok(None);
        };
        Ok(field_value(
            self.read(&class, ObjectRead::Field(id, key)).await?,
        )?)
    }

    async fn list(
        &mut self,
        class_name: String,
        prefix: String,
        after: String,
        limit: u32,
    ) -> Result<objects::Page> {
        let operation = "objects.list";
        let class = class(&class_name, operation)?;
        let limit = page_limit(limit, operation)?;
        check_range(&prefix, &after, OBJECT_ID_BYTES_MAX, operation)?;
        let read = ObjectRead::List(PageRange {
            prefix,
            after,
            limit,
        });
        let Answer::Objects(page) = self.read(&class, read).await? else {
            return Err(Answer::unexpected().into());
        };
        let items = page.items.into_iter().map(|entry| objects::Entry {
            id: entry.id,
            version: entry.tag.version,
        });
        Ok(objects::Page {
            items: items.collect(),
            more: page.more,
        })
    }

    async fn find(&mut self, class_name: String, query: Query, limit: u32) -> Result<FoundPage> {
        self.search(class_name, Vec::new(), query, limit).await
    }

    async fn search(
        &mut self,
        class_name: String,
        words: SearchedWords,
        query: Query,
        limit: u32,
    ) -> Result<FoundPage> {
        let operation = "objects.find";
        let class = class(&class_name, operation)?;
        let limit = page_limit(limit, operation)?;
        let may_scan = query.scan;
        let query = ObjectQuery {
            conditions: conditions(query.conditions, words, operation)?,
            order: query.order,
            fields: query.fields,
            after: query.after.unwrap_or_default().into(),
            ..ObjectQuery::default()
        };
        let request = QueryRequest::new(query, QueryOutput::Page(limit), may_scan);
        let read = ObjectRead::Query(request.into());
        let Answer::Matches(page) = self.read(&class, read).await? else {
            return Err(Answer::unexpected().into());
        };
        let last = page.items.last().filter(|_| page.more);
        let next = last.map(|last| last.position.to_vec());
        Ok(FoundPage {
            items: page.items.into_iter().map(found_object).collect(),
            next,
        })
    }

    async fn count(
        &mut self,
        class_name: String,
        wanted: Vec<objects::Condition>,
        may_scan: bool,
    ) -> Result<u64> {
        self.count_search(class_name, Vec::new(), wanted, may_scan)
            .await
    }

    async fn count_search(
        &mut self,
        class_name: String,
        words: SearchedWords,
        wanted: Vec<objects::Condition>,
        may_scan: bool,
    ) -> Result<u64> {
        let operation = "objects.count";
        let class = class(&class_name, operation)?;
        let query = ObjectQuery {
            conditions: conditions(wanted, words, operation)?,
            ..ObjectQuery::default()
        };
        let request = QueryRequest::new(query, QueryOutput::Count(u64::MAX), may_scan);
        match self.read(&class, ObjectRead::Query(request.into())).await? {
            Answer::Count(count) => Ok(count),
            _ => Err(Answer::unexpected().into()),
        }
    }

    async fn run_query(
        &mut self,
        class_name: String,
        request: String,
    ) -> Result<Result<String, objects::Problem>> {
        let class = class(&class_name, "objects.run-query")?;
        let request = match QueryRequest::from_json(request.as_bytes()) {
            Ok(request) => request,
            Err(problem) => return Ok(Err(guest_problem(problem))),
        };
        let (references, is_unchecked) = (request.includes.clone(), request.is_unchecked);
        let page = match self.read(&class, ObjectRead::Query(request.into())).await? {
            Answer::Matches(page) => page,
            Answer::Count(count) => return Ok(Ok(QueryResult::Count(count).to_json()?)),
            Answer::Groups(json) => return Ok(Ok(String::from_utf8_lossy(&json).into_owned())),
            _ => return Err(Answer::unexpected().into()),
        };

        let mut included = Vec::with_capacity(references.len());
        for include in references {
            let read = ObjectRead::Query(include.request(&page.items, is_unchecked)?.into());
            let Answer::Matches(objects) = self.read(&include.class, read).await? else {
                return Err(Answer::unexpected().into());
            };
            included.push(include.with_objects(objects.items));
        }
        let result = QueryResult::Objects {
            items: &page.items,
            more: page.more,
            included: &included,
        };
        Ok(Ok(result.to_json()?))
    }

    async fn invoke(&mut self, to: ObjectRef, method: String, payload: Vec<u8>) -> CallResult {
        if let Some(error) = self.impossible_id(&to) {
            return Ok(Err(error));
        }
        let callee = callee(&to.class, Some(&to.id), &method, payload, "objects.invoke")?;
        self.nested_call(callee).await
    }

    async fn invoke_as_caller(
        &mut self,
        to: ObjectRef,
        method: String,
        payload: Vec<u8>,
    ) -> CallResult {
        let operation = "objects.invoke-as-caller";
        self.call.check_has_caller()?;
        if let Some(error) = self.impossible_id(&to) {
            return Ok(Err(error));
        }
        let callee = Callee {
            is_as_caller: true,
            ..callee(&to.class, Some(&to.id), &method, payload, operation)?
        };
        self.nested_call(callee).await
    }

    async fn call(&mut self, class: String, function: String, payload: Vec<u8>) -> CallResult {
        let callee = callee(&class, None, &function, payload, "objects.call")?;
        self.nested_call(callee).await
    }
}

impl StoreData {
    async fn read(&mut self, class: &ClassName, read: ObjectRead) -> Result<Answer, Problem> {
        self.note_live_read(&|| format!("objects of the class {class}"));
        let answer = self.access.read(&self.call, class, read, self.deadline);
        answer.await
    }

    /// The error of a call to an id that no object can have. The id can come from a client, so the
    /// guest may handle the error.
    fn impossible_id(&mut self, callee: &ObjectRef) -> Option<objects::Error> {
        let problem = Problem::from(ObjectId::parse(&callee.id).err()?);
        self.refusal_of_client = Some(Box::new(problem.clone()));
        Some(guest_error(problem))
    }

    /// Calls a method or function for the guest. The wait counts towards the turn's `wall_ms`, but
    /// not its `cpu_ms`.
    async fn nested_call(&mut self, callee: Callee) -> CallResult {
        self.check_effect()?;
        let deadline = call_deadline(self.deadline);
        // if the turn reaches its deadline meanwhile, the timeout's message names the callee
        self.pending_callee = Some(callee.clone());
        let is_as_caller = callee.is_as_caller;
        let mut call = self.access.call(&self.call, callee, deadline);
        let time = &self.execution_time;
        let outcome = poll_fn(|cx| time.exclude(|| call.as_mut().poll(cx))).await;
        self.pending_callee = None;
        Ok(match outcome? {
            CallOutcome::Returned(payload) => Ok(payload.into()),
            // `authorize` could only answer this with a refusal.
            CallOutcome::Failed(problem) if self.is_authorizing && problem.leaves_undecided() => {
                return Err(problem.into());
            }
            CallOutcome::Failed(problem) => {
                if is_refusal(&problem) || (is_as_caller && problem.kind() == Code::Denied) {
                    self.refusal_of_client = Some(Box::new(problem.clone()));
                }
                Err(guest_error(problem))
            }
        })
    }
}

/// Returns the value in the answer to [`ObjectRead::Field`].
pub(super) fn field_value(answer: Answer) -> Result<Option<Vec<u8>>, Problem> {
    match answer {
        Answer::Field(field) => Ok(field.value.map(Vec::from)),
        _ => Err(Answer::unexpected()),
    }
}

/// Converts the problem of a nested call to its WIT type.
fn guest_error(problem: Problem) -> objects::Error {
    if problem.kind() == Code::FunctionError {
        return objects::Error::Failed(problem.error);
    }
    objects::Error::Problem(guest_problem(problem))
}

fn guest_problem(problem: Problem) -> objects::Problem {
    objects::Problem {
        code: problem.kind().as_str().to_owned(),
        detail: problem.detail,
    }
}

fn conditions(
    wanted: Vec<objects::Condition>,
    words: SearchedWords,
    operation: &str,
) -> Result<Vec<Condition>, Problem> {
    let count = wanted.len() + words.len();
    if count > QUERY_CONDITIONS_MAX {
        return Err(misuse(
            operation,
            format!("the query has {count} conditions; {QUERY_CONDITIONS_MAX} are allowed"),
        ));
    }
    let checked = |condition: objects::Condition| {
        let operator = match condition.operator {
            Operator::Equal => ConditionOperator::Equal,
            Operator::NotEqual => ConditionOperator::NotEqual,
            Operator::Less => ConditionOperator::Less,
            Operator::AtMost => ConditionOperator::AtMost,
            Operator::Greater => ConditionOperator::Greater,
            Operator::AtLeast => ConditionOperator::AtLeast,
            Operator::Prefix => ConditionOperator::Prefix,
            Operator::Has => ConditionOperator::Has,
        };
        Condition::from_json(&condition.field, operator, &condition.value)
    };
    let searches = words.into_iter().map(|(field, text)| {
        let json = serde_json::Value::from(text).to_string();
        Condition::from_json(&field, ConditionOperator::Search, &json)
    });
    let all: Result<_, Problem> = wanted.into_iter().map(checked).chain(searches).collect();
    all.map_err(|problem| misuse(operation, problem.detail))
}

fn found_object(found: QueryMatch) -> objects::FoundObject {
    let fields = found
        .fields
        .into_iter()
        .map(|field| (field.key, Vec::from(field.value)));
    objects::FoundObject {
        id: found.object.id,
        version: found.object.tag.version,
        fields: fields.collect(),
        omitted: found.omitted,
    }
}

fn class(name: &str, operation: &str) -> Result<ClassName, Problem> {
    ClassName::parse(name).map_err(|error| misuse(operation, error))
}
