//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If
//! the turn may run again, its journal answers the reads of an earlier run.

use std::sync::Arc;

use futures::future::BoxFuture;
use oprc_types::catalog::{CatalogView, ClassUse, MethodKind};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::wire::Condition;
use oprc_wasm::journal::{Answer, Asked, Journal, OptionalBytes};
use oprc_wasm::{CallContext, ObjectRead};
use prost::Message as _;
use tokio::time::Instant;

use super::external_access::ExternalAccess;
use crate::components::class_registry::replaced;
use crate::durable::state_machine::LazyTurn;
use crate::grid::object_client::ObjectClient;
use crate::problems::given_up;
use crate::turn::output_gate::OutputGate;
use crate::turn::snapshot::TurnSnapshot;

impl ExternalAccess {
    /// See [`oprc_wasm::ObjectAccess::signature`].
    pub(super) fn signature(
        &self,
        call: &CallContext,
        class: &ClassName,
        method: &str,
    ) -> Option<String> {
        let catalog = self.client.catalog();
        let allowed = catalog.check_use(&call.class, &call.access, class, ClassUse::Call);
        let class = allowed.ok().and(catalog.class(class.as_str()))?;
        Some(class.method_like(method)?.signature())
    }

    /// Answers a read in `class`: from the journal if an earlier run has made it, otherwise from
    /// the grid if it is allowed.
    pub(super) fn read<'a>(
        &self,
        call: &'a CallContext,
        own: Option<&TurnSnapshot>,
        class: &'a ClassName,
        read: ObjectRead,
        until: Instant,
    ) -> BoxFuture<'a, Result<Answer, Problem>> {
        let client = self.client.clone();
        let journal = self.mode.durable().map(LazyTurn::journal);
        // A read that can include the turn's own object waits for the commits in flight. It would
        // otherwise see an older state.
        let gate = own
            .filter(|own| own.speculative.is_some() && own.class == *class)
            .filter(|own| !matches!(&read, ObjectRead::Field(id, _) if *id != own.object))
            .map(OutputGate::of);
        let is_query = matches!(read, ObjectRead::Find { .. } | ObjectRead::Count(_));
        let can_retry = call.kind != MethodKind::Task && !call.is_replay && !self.effects().any();

        Box::pin(async move {
            if let Some(gate) = gate {
                gate.pass(until).await?;
            }

            let asked = journal.as_ref().map(|journal| ask(journal, class, &read));
            let question = match asked.transpose()? {
                Some(Asked::Recorded(answer)) => return Ok(answer),
                Some(Asked::New(question)) => Some(question),
                None => None,
            };

            client.check_not_purged(call.class_id)?;
            client
                .catalog()
                .check_use(&call.class, &call.access, class, ClassUse::Read)?;
            if call.is_replay && call.class == *class && is_query {
                check_state_version(&client, call)?;
            }
            let answer = fetch(&client, class, read, until).await;
            // The read has looked up the name itself, in a catalog that may be newer.
            client.check_not_purged(call.class_id)?;
            if is_query
                && can_retry
                && is_overtaken(&client.catalog(), call, class, answer.is_err())
            {
                return Err(replaced());
            }
            let answer = answer?;

            if let (Some(journal), Some(question)) = (journal, question) {
                journal.record(question, answer.clone())?;
            }
            Ok(answer)
        })
    }
}

/// Whether a query may not fit its class, because one deployment has replaced both that class and
/// the running code. It can have dropped the index or renamed a field, so the call is retried with
/// the new code.
fn is_overtaken(
    catalog: &CatalogView,
    call: &CallContext,
    class: &ClassName,
    has_failed: bool,
) -> bool {
    let classes = catalog
        .class(call.class.as_str())
        .zip(catalog.class(class.as_str()));
    classes.is_some_and(|(own, queried)| {
        own.variants().all(|it| it.version != call.class_version)
            && own.revision == queried.revision
            && (has_failed || queried.state_version() > 1)
    })
}

/// Ends a replay of earlier code that queries its own class. The query would wait for the upgrade
/// of the turn's object, and that for the end of the turn.
fn check_state_version(client: &ObjectClient, call: &CallContext) -> Result<(), Problem> {
    match client.catalog().class(call.class.as_str()) {
        Some(deployed) if deployed.state_version() > call.state_version.max(1) => Err(given_up(
            "the method queries its class, whose state version was raised during the call",
        )),
        _ => Ok(()),
    }
}

/// Looks for a read in the journal. Durable turns store the hashes of these parts, so they must
/// never change.
fn ask(journal: &Journal, class: &ClassName, read: &ObjectRead) -> Result<Asked, Problem> {
    let class = class.as_str();
    match read {
        ObjectRead::Field(object, key) => {
            journal.ask(&["get", class, object.as_str(), key.as_str()].map(str::as_bytes))
        }
        ObjectRead::List(range) => {
            let parts = [class, &range.prefix, &range.after].map(str::as_bytes);
            let limit = range.limit.to_le_bytes();
            journal.ask(&[b"list", parts[0], parts[1], parts[2], &limit])
        }
        ObjectRead::Find { query, limit } => {
            let limit = limit.to_le_bytes();
            let conditions = encoded(&query.conditions);
            let mut question = Vec::from(["find", class, &query.order].map(str::as_bytes));
            question.extend([&query.after[..], &limit[..], &conditions[..]]);
            question.extend(query.fields.iter().map(String::as_bytes));
            journal.ask(&question)
        }
        ObjectRead::Count(conditions) => {
            journal.ask(&[b"count", class.as_bytes(), &encoded(conditions)])
        }
    }
}

fn encoded(conditions: &[Condition]) -> Vec<u8> {
    conditions
        .iter()
        .flat_map(Condition::encode_length_delimited_to_vec)
        .collect()
}

async fn fetch(
    client: &Arc<ObjectClient>,
    class: &ClassName,
    read: ObjectRead,
    until: Instant,
) -> Result<Answer, Problem> {
    match read {
        ObjectRead::Field(object, key) => {
            let value = client.read_field(class, &object, &key, until).await?;
            Ok(Answer::Field(OptionalBytes { value }))
        }
        ObjectRead::List(range) => {
            let page = client.list_objects(class, &range, until);
            page.await.map(Answer::Objects)
        }
        ObjectRead::Find { query, limit } => {
            let page = client.find_objects(class, query, limit, until);
            page.await.map(Answer::Matches)
        }
        ObjectRead::Count(conditions) => {
            let count = client.count_objects(class, conditions, until);
            count.await.map(Answer::Count)
        }
    }
}
