//! Committed reads of other objects by the guest of one run, as far as both classes allow them. If
//! the turn may run again, its journal answers the reads of an earlier run.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use oprc_mesh::listings::Found;
use oprc_types::catalog::{ClassUse, MethodKind};
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::wire::QueryPage;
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
use crate::grid::sessions::{RunSession, SessionKind};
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
        let is_query = matches!(read, ObjectRead::Query(_));
        let session = self.open_session(own);
        let is_own_class = own.is_some_and(|own| own.class == *class);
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
            let session = session?;
            let source = Source {
                client: &client,
                class,
                is_own_class,
                session: session.as_deref(),
                live: live.as_ref(),
            };
            let fetch = |read| source.fetch(read, until);
            let answer = match &live {
                Some(live) => Box::pin(live.add_read(&client.catalog(), class, read, fetch)).await,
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

/// Where the reads of one class come from, and who learns of them.
#[derive(Clone, Copy)]
struct Source<'a> {
    client: &'a Arc<ObjectClient>,
    class: &'a ClassName,
    /// The run is that of a method of this class.
    is_own_class: bool,
    session: Option<&'a RunSession>,
    live: Option<&'a LiveReads>,
}

impl Source<'_> {
    /// Makes a read. The expiry of its fields goes to `live`, and not into the answer, which a
    /// journal may store.
    async fn fetch(self, read: ObjectRead, until: Instant) -> Result<Answer, Problem> {
        let Self { client, class, .. } = self;
        let add_expiry = |in_ms: Option<u64>| {
            if let Some(live) = self.live {
                live.add_expiry(in_ms);
            }
        };
        let searching = self.session.filter(|_| self.is_own_class);
        let session = self.session.map(|opened| &opened.session);

        match read {
            ObjectRead::Field(object, key) => {
                let is_in_session = self.session.is_some_and(|it| it.kind != SessionKind::Turn);
                let session = session.filter(|_| is_in_session);
                let field = client.read_field(class, &object, &key, session, until);
                let field = field.await?;
                add_expiry(field.as_ref().and_then(|field| field.expires_in_ms));
                let value = field.map(|field| field.value);
                Ok(Answer::Field(OptionalBytes { value }))
            }
            ObjectRead::List(range) => {
                if let Some(opened) = searching {
                    opened.add_search(None);
                }
                let page = client.list_objects(class, &range, session, until);
                page.await.map(Answer::Objects)
            }
            ObjectRead::Query(request) => {
                let searching = searching.filter(|_| !request.is_unchecked);
                let query = client.plan_query(class, *request)?;
                if let Some(opened) = searching {
                    opened.add_search(Some(query.plan()));
                }
                let outcome = client.run_query(class, &query, session, until).await?;
                add_expiry(outcome.expires_in_ms);
                let mut page = match outcome.found {
                    Found::Objects(page) => page,
                    Found::Count(total, _) => return Ok(Answer::Count(total.count)),
                    Found::Groups(groups, _) => return Ok(Answer::Groups(groups.to_json().into())),
                };
                for found in &mut page.items {
                    add_expiry(found.expires_in_ms.take());
                }
                Ok(Answer::Matches(QueryPage {
                    items: page.items,
                    more: page.more,
                    is_built: true,
                    ..QueryPage::default()
                }))
            }
        }
    }
}
