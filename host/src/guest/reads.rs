//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If
//! the turn may run again, its journal answers the reads of an earlier run.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use oprc_types::catalog::{ClassUse, MethodKind};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_wasm::journal::{Answer, Asked, OptionalBytes};
use oprc_wasm::{CallContext, ObjectRead};
use tokio::time::Instant;

use super::external_access::ExternalAccess;
use super::live_reads::LiveReads;
use super::overtaken_queries::{check_query, is_replaced};
use super::questions::ask_read;
use crate::components::class_registry::replaced;
use crate::durable::state_machine::LazyTurn;
use crate::grid::object_client::ObjectClient;
use crate::turn::output_gate::OutputGate;
use crate::turn::snapshot::TurnSnapshot;

impl ExternalAccess {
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
        self.has_read.store(true, Ordering::Relaxed);
        let client = self.client.clone();
        let journal = self.mode.durable().map(LazyTurn::journal);
        // A read that can include the turn's own object waits for the commits in flight. It would
        // otherwise see an older state.
        let gate = own
            .filter(|own| own.speculative.is_some() && own.class == *class)
            .filter(|own| !matches!(&read, ObjectRead::Field(id, _) if *id != own.object))
            .map(OutputGate::of);
        let live = self.live.clone();
        let is_query = matches!(read, ObjectRead::Find { .. } | ObjectRead::Count { .. });
        let can_retry = call.kind != MethodKind::Task && !call.is_replay && !self.effects().any();

        Box::pin(async move {
            if let Some(gate) = gate {
                gate.pass(until).await?;
            }

            let asked = journal
                .as_ref()
                .map(|journal| ask_read(journal, class, &read));
            let question = match asked.transpose()? {
                Some(Asked::Recorded(answer)) => return Ok(answer),
                Some(Asked::New(question)) => Some(question),
                None => None,
            };

            client.check_not_purged(call.class_id)?;
            client
                .catalog()
                .check_use(&call.class, &call.access, class, ClassUse::Read)?;
            if is_query {
                check_query(&client, call, class, can_retry)?;
            }
            let fetch = |read| fetch(&client, class, read, live.as_ref(), until);
            let answer = match &live {
                Some(live) => Box::pin(live.add_read(class, read, fetch)).await,
                None => fetch(read).await,
            };
            // The read has looked up the name itself, in a catalog that may be newer.
            client.check_not_purged(call.class_id)?;
            if is_query {
                check_query(&client, call, class, can_retry)?;
                // The deployment can have dropped the index, which the new code does not need.
                if answer.is_err() && can_retry && is_replaced(&client.catalog(), call) {
                    return Err(replaced());
                }
            }
            let answer = answer?;

            if let (Some(journal), Some(question)) = (journal, question) {
                journal.record(question, answer.clone())?;
            }
            Ok(answer)
        })
    }
}

/// Makes a read. The expiry of its fields goes to `live`, and not into the answer, which a journal
/// may store.
async fn fetch(
    client: &Arc<ObjectClient>,
    class: &ClassName,
    read: ObjectRead,
    live: Option<&LiveReads>,
    until: Instant,
) -> Result<Answer, Problem> {
    let add_expiry = |in_ms: Option<u64>| {
        if let Some(live) = live {
            live.add_expiry(in_ms);
        }
    };
    match read {
        ObjectRead::Field(object, key) => {
            let field = client.read_field(class, &object, &key, until).await?;
            add_expiry(field.as_ref().and_then(|field| field.expires_in_ms));
            let value = field.map(|field| field.value);
            Ok(Answer::Field(OptionalBytes { value }))
        }
        ObjectRead::List(range) => {
            let page = client.list_objects(class, &range, until);
            page.await.map(Answer::Objects)
        }
        ObjectRead::Find {
            query,
            limit,
            may_scan,
        } => {
            let page = client.find_objects(class, query, limit, may_scan, until);
            let mut page = page.await?;
            for found in &mut page.items {
                add_expiry(found.expires_in_ms.take());
            }
            Ok(Answer::Matches(page))
        }
        ObjectRead::Count {
            conditions,
            may_scan,
        } => {
            let count = client.count_objects(class, conditions, may_scan, until);
            count.await.map(Answer::Count)
        }
    }
}
