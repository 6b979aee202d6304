//! Queries of gateways and guests. One request reads all its partitions that share a group, with
//! one confirmation of the leadership and one snapshot.
//!
//! Conditions and fields are those of the deployed code. So a query reads the indexes of that
//! code's state version, and first upgrades the objects that its answer depends on: those that it
//! returns, and those whose rows no deployment has prepared. A scan depends on all objects, and so
//! does any query if the configuration or the code of the upgrade differs from that of its dry run.

use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use oprc_odgm::{Extent, OdgmError, Partition, QueryReader, Read, Span, conflict};
use oprc_system::spawn_blocking;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId, PartitionId};
use oprc_types::wire::{Consistency, QueryCount, QueryObjects, QueryPage, QueryPurpose};
use oprc_wasm::call_deadline;
use oprc_wasm::fair_queue::Work;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::checks::{class_number, known_class, page_limit};
use super::unique_probes::await_intents;
use crate::components::class_registry::find_class;
use crate::executor::TurnExecutor;
use crate::executor::idle_upgrades::{CONCURRENT_UPGRADES, UPGRADE_PAUSE, upgrade_objects};
use crate::grid::guarded_reads::GuardedRead;
use crate::grid::read_consistency::confirm_read;
use crate::problems::is_unfinished;

/// The retry delay of a query that timed out while it waited for upgrades.
const UPGRADE_RETRY_MS: u64 = 1_000;
/// How long a query waits for its index. The indexes of a new class cannot be built before the
/// class exists, but take only a few log entries after that.
const INDEX_WAIT: Duration = Duration::from_secs(2);
const INDEX_PAUSE: Duration = Duration::from_millis(10);

/// How long the probe of a unique index waits for upgrades. An upgrade to the probed value waits
/// for the prober, which must then withdraw.
const PROBE_UPGRADE_WAIT: Duration = Duration::from_secs(1);

/// What a query has read from one log.
struct LogRead<T> {
    /// `None` if the index is not built, or a scan exceeds its limits.
    found: Option<T>,
    stale_ms: Option<u64>,
    skipped: Vec<PartitionId>,
}

/// A page or a count.
trait QueryResult: Sized + Send + 'static {
    /// Reads it from a snapshot. `None` if the index is not built, or a scan exceeds its limits.
    fn read(
        reader: &QueryReader,
        query: &QueryObjects,
    ) -> impl Future<Output = Result<Option<Self>, OdgmError>> + Send;

    /// The ids of the objects whose fields or versions it has.
    fn objects(&self) -> Vec<String>;
}

impl QueryResult for QueryPage {
    async fn read(reader: &QueryReader, query: &QueryObjects) -> Result<Option<Self>, OdgmError> {
        let limit = query.limit as usize;
        match query.purpose() {
            QueryPurpose::Objects | QueryPurpose::IndexState => reader.query(query, limit).await,
            QueryPurpose::Keys => reader.keys(query, limit).await,
            QueryPurpose::Probe(probe) => {
                let holders = reader.holders(&query.index, probe)?;
                Ok(holders.map(|items| Self {
                    items,
                    ..Self::default()
                }))
            }
        }
    }

    fn objects(&self) -> Vec<String> {
        (self.items.iter().map(|found| found.object.id.clone())).collect()
    }
}

impl QueryResult for QueryCount {
    async fn read(reader: &QueryReader, query: &QueryObjects) -> Result<Option<Self>, OdgmError> {
        reader.count(query).await
    }

    fn objects(&self) -> Vec<String> {
        Vec::new()
    }
}

/// Reads a page of the objects that a query finds.
///
/// # Errors
/// Those of [`read_group`]; `invalid` for the page size.
pub(crate) async fn query_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryPage, Problem> {
    if matches!(query.purpose(), QueryPurpose::Objects | QueryPurpose::Keys) {
        page_limit(query.limit)?;
    }
    let read = read_when_built::<QueryPage>(turns, query, deadline).await?;
    Ok(QueryPage {
        stale_ms: read.stale_ms,
        is_built: read.found.is_some(),
        skipped: read.skipped,
        ..read.found.unwrap_or_default()
    })
}

/// Counts the objects that a query finds.
///
/// # Errors
/// Those of [`read_group`].
pub(crate) async fn count_objects(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<QueryCount, Problem> {
    let read = read_when_built::<QueryCount>(turns, query, deadline).await?;
    let is_built = read.found.is_some();
    let mut counted = read.found.unwrap_or_default();
    counted.skipped.extend(read.skipped);
    Ok(QueryCount {
        stale_ms: read.stale_ms,
        is_built,
        ..counted
    })
}

/// Repeats [`read_group`] for up to [`INDEX_WAIT`] while the index is not built.
async fn read_when_built<T: QueryResult>(
    turns: &TurnExecutor,
    query: QueryObjects,
    deadline: Instant,
) -> Result<LogRead<T>, Problem> {
    let until = call_deadline(deadline).min(Instant::now() + INDEX_WAIT);
    let may_wait = !query.is_scan && query.purpose() == QueryPurpose::Objects;
    loop {
        let result = read_group(turns, query.clone(), deadline).await?;
        if result.found.is_some() || !may_wait || Instant::now() >= until {
            return Ok(result);
        }
        sleep(INDEX_PAUSE).await;
    }
}

/// A query, with those of its partitions that this host has.
struct GroupQuery<'t> {
    turns: &'t TurnExecutor,
    name: ClassName,
    class: ClassId,
    query: QueryObjects,
    first: Arc<Partition>,
    others: Vec<Arc<Partition>>,
    deadline: Instant,
}

/// What one attempt has read. `None` if objects needed an upgrade, and the query must read again.
type Attempt<T> = Option<(Option<T>, Option<Extent>)>;

/// Reads a snapshot of the query's first partition, and of the others that share its group.
///
/// # Errors
/// Those of [`class_number`], and of [`confirm_read`] for the first partition; `overloaded` if a
/// scan gets no thread in time.
async fn read_group<T: QueryResult>(
    turns: &TurnExecutor,
    mut query: QueryObjects,
    deadline: Instant,
) -> Result<LogRead<T>, Problem> {
    let partitions = std::mem::take(&mut query.partitions);
    let Some((first, others)) = partitions.split_first() else {
        return Err(Problem::not_run(
            Code::Invalid,
            "the query names no partition",
        ));
    };
    let name = known_class(turns, &query.class, query.revision, deadline).await?;
    let local = others.iter().filter(|_| !query.is_scan);
    let local = local.filter_map(|partition_id| turns.locator.partition(*partition_id).ok());
    let mut group = GroupQuery {
        turns,
        class: class_number(turns, &name, query.class_id)?,
        name,
        first: turns.locator.partition(*first)?,
        others: local.collect(),
        query,
        deadline,
    };

    let is_stale = group.query.consistency() == Consistency::Stale;
    let (found, stale_ms) = if group.query.purpose() == QueryPurpose::Objects && !is_stale {
        (group.read_guarded().await?, None)
    } else {
        group.read_unguarded().await?
    };
    let is_read = |id: &PartitionId| group.others.iter().any(|other| other.id() == *id);
    Ok(LogRead {
        found,
        stale_ms,
        skipped: others.iter().copied().filter(|id| !is_read(id)).collect(),
    })
}

impl GroupQuery<'_> {
    /// Reads through the conflict table, with the uncommitted writes of the query's session.
    async fn read_guarded<T: QueryResult>(&mut self) -> Result<Option<T>, Problem> {
        let (class, first) = (self.class, self.first.clone());
        let session = self.query.session.take();
        let session = session.as_deref();
        let transactions = &self.turns.transactions;
        let own = transactions
            .own_writes(session, class, self.deadline)
            .await?;

        let mut guarded =
            GuardedRead::new(&first, session, self.query.consistency(), self.deadline);
        loop {
            let view = guarded.begin().await?;
            let mut reader = first.query_reader_in(&view, class, &self.others);
            for (partition, write) in &own {
                reader.add_write(*partition, write.clone());
            }
            let (found, extent) = match self.attempt::<T>(reader).await? {
                Some((Some(found), extent)) => (found, extent),
                Some((None, _)) if self.query.is_scan => return Ok(None),
                // The snapshot of the session may be older than the end of the build.
                Some((None, _)) => return guarded.renew().map(|()| None),
                None => {
                    guarded.renew()?;
                    continue;
                }
            };

            let (span, mut objects) =
                extent.map_or((Some(Span::Class), Vec::new()), |it| (it.span, it.objects));
            if view.is_checked(session) {
                objects.extend(found.objects());
            }
            let read = Read {
                class,
                objects,
                span,
            };
            let others: Vec<&Partition> = self.others.iter().map(Arc::as_ref).collect();
            if guarded.end(view, &others, read).await? {
                return Ok(Some(found));
            }
        }
    }

    /// Reads the stored state as it is. Also returns its maximum age.
    async fn read_unguarded<T: QueryResult>(
        &mut self,
    ) -> Result<(Option<T>, Option<u64>), Problem> {
        let consistency = self.query.consistency();
        let permission = confirm_read(&self.first, consistency).await?;
        if let QueryPurpose::Probe(_) | QueryPurpose::Keys = self.query.purpose() {
            await_intents(&self.first, self.class, &self.query, self.deadline).await?;
        }
        loop {
            let reader = self
                .first
                .query_reader(self.class, &self.others, consistency);
            if let Some((found, _)) = self.attempt::<T>(reader).await? {
                if found.is_none() && self.query.purpose() == QueryPurpose::IndexState {
                    // The build does not advance without space, so a deployment must not wait.
                    self.first.check_class_space(self.class)?;
                }
                return Ok((found, permission.stale_ms));
            }
        }
    }

    /// Reads one snapshot. It must be older than the catalog, which then knows the state versions
    /// of all its objects.
    async fn attempt<T: QueryResult>(
        &mut self,
        reader: QueryReader,
    ) -> Result<Attempt<T>, Problem> {
        let Self { turns, name, .. } = self;
        self.others.retain(|other| reader.includes(other.id()));
        let (found, extent) = match prepare_read(turns, name, &reader, &mut self.query)? {
            Some(outdated) => (Err(OdgmError::Outdated(outdated)), reader.into_extent()),
            None if let Some(found) = read_short::<T>(turns, name, &reader, &self.query).await => {
                (found, reader.into_extent())
            }
            None => {
                let query = self.query.clone();
                let read_long = move || {
                    let found = QueryReader::read_long(&query, T::read(&reader, &query));
                    (found, reader.into_extent())
                };
                scan(turns, name, self.deadline, read_long).await?
            }
        };

        match found {
            Err(OdgmError::Outdated(objects)) if self.query.probe.is_some() => {
                let until = call_deadline(self.deadline);
                let upgraded = timeout(PROBE_UPGRADE_WAIT, upgrade(turns, name, objects, until));
                upgraded.await.map_err(|_| conflict())??;
                Ok(None)
            }
            Err(OdgmError::Outdated(objects)) => {
                // early enough for the caller to learn the reason
                let until = call_deadline(self.deadline);
                let upgraded = timeout_at(until, upgrade(turns, name, objects, until));
                upgraded.await.map_err(|_| still_upgrading(name))??;
                Ok(None)
            }
            found => Ok(Some((found?, extent))),
        }
    }
}

/// Reads a result on the threads of the runtime. `None` if the query is not
/// [short](QueryReader::if_short).
///
/// Most queries end within their first piece, which is read at once. Each further piece is a step
/// in the fair queue.
async fn read_short<T: QueryResult>(
    turns: &TurnExecutor,
    class: &ClassName,
    reader: &QueryReader,
    query: &QueryObjects,
) -> Option<Result<Option<T>, OdgmError>> {
    let read = pin!(T::read(reader, query));
    let mut read = pin!(reader.if_short(query, read));
    let queue = turns.classes.runtime.fair_queue();
    if let Poll::Ready(found) = futures::poll!(read.as_mut()) {
        queue.note_client();
        return found;
    }
    queue.flow(class, Work::Queries).run(read).await
}

/// Makes a query read the index of the current state version. If the query cannot use
/// prepared rows, returns some of the outdated objects unless there are none; the list is empty
/// while they are not known yet.
fn prepare_read(
    turns: &TurnExecutor,
    name: &ClassName,
    reader: &QueryReader,
    query: &mut QueryObjects,
) -> Result<Option<Vec<ObjectId>>, Problem> {
    match query.purpose() {
        // The probe of an upgrade must not wait for that upgrade.
        QueryPurpose::Probe(probe) if probe.skips_stale => return Ok(None),
        QueryPurpose::IndexState | QueryPurpose::Keys => return Ok(None),
        QueryPurpose::Objects | QueryPurpose::Probe(_) => {}
    }
    let catalog = turns.locator.catalog();
    let class = find_class(&catalog, name)?;
    // A probe is about exactly its index.
    if query.purpose() == QueryPurpose::Objects {
        query.index = class.stored_index(std::mem::take(&mut query.index));
    }

    // A query that lists its objects checks each of them.
    let index = class.state_version_index();
    let Some(index) = index.filter(|_| query.listed.is_none()) else {
        return Ok(None);
    };
    if !query.is_scan {
        // No dry run has seen the hook of a canary, or a configuration that was set afterwards.
        if class.canary.is_none() && !turns.classes.odgm.catalog().has_untried_config(name) {
            return Ok(None);
        }
        let prepared = reader.prepared_objects(&query.index, CONCURRENT_UPGRADES)?;
        return Ok((!prepared.is_empty()).then_some(prepared));
    }
    Ok(
        match reader.outdated_objects(&index, &[], CONCURRENT_UPGRADES)? {
            Some(outdated) if outdated.is_empty() => None,
            outdated => Some(outdated.into_iter().flatten().map(|it| it.id).collect()),
        },
    )
}

/// Upgrades objects for a query, which then reads again. Without any, it only pauses.
///
/// # Errors
/// `conflict` if the upgrade of an object fails; `not-leader` on a follower; `suspended`.
async fn upgrade(
    turns: &TurnExecutor,
    name: &ClassName,
    objects: Vec<ObjectId>,
    deadline: Instant,
) -> Result<(), Problem> {
    if objects.is_empty() {
        sleep(UPGRADE_PAUSE).await;
    }
    for objects in objects.chunks(CONCURRENT_UPGRADES) {
        for (object, problem) in upgrade_objects(turns, name, objects.to_vec(), deadline).await {
            match problem.kind() {
                Code::Overloaded | Code::Deadline => sleep(UPGRADE_PAUSE).await,
                Code::Suspended => return Err(cannot_upgrade(name, &object, problem)),
                _ if is_unfinished(&problem) => return Err(problem),
                _ => return Err(not_upgraded(name, &object)),
            }
        }
        tokio::task::yield_now().await; // others may have upgraded all these objects
    }
    Ok(())
}

fn still_upgrading(class: &ClassName) -> Problem {
    let detail = format!(
        "the objects of {class} are getting a new state version, or the computed initial value of \
         an indexed field that they lack"
    );
    Problem::not_run(Code::Overloaded, detail)
        .retry_after_ms(UPGRADE_RETRY_MS)
        .hint(format!(
            "repeat the query later; `oprc class upgrade {class}` ends when all are upgraded"
        ))
}

/// The class is read-only, or the object is imported only in part.
fn cannot_upgrade(class: &ClassName, object: &ObjectId, mut problem: Problem) -> Problem {
    problem.detail = format!(
        "the query must upgrade {class}/{object}: {}",
        problem.detail
    );
    problem
}

/// Leaves out the hook's own error, which can show values that the caller may not read.
fn not_upgraded(class: &ClassName, object: &ObjectId) -> Problem {
    let detail = format!("the query would misread {class}/{object}, whose state upgrade fails");
    Problem::not_run(Code::Conflict, detail).hint(format!(
        "`oprc class upgrade {class}` shows why; correct the upgrade hook, or replace or delete the object"
    ))
}

/// Runs a query that reads much, such as a scan or a long search, on a blocking thread, because it
/// can take seconds.
async fn scan<T: Send + 'static>(
    turns: &TurnExecutor,
    class: &ClassName,
    deadline: Instant,
    read: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let slot = timeout_at(deadline, turns.guests.objects.scans.wait(class)).await;
    let slot = slot.map_err(|_| {
        let detail =
            format!("too many queries scan {class}, filter it, or search it for common words");
        Problem::not_run(Code::Overloaded, detail)
            .hint("declare an index for the query in the manifest, or search for rarer words")
    })?;
    let scanned = spawn_blocking(move || {
        let _slot = slot; // the thread goes on if the caller gives up
        read()
    });
    let failed = |error| Problem::new(Code::Internal, format!("a scan of {class} failed: {error}"));
    scanned.await.map_err(failed)
}
