//! Reads the items that a filter selects, one source after another.
//!
//! The position of an item is the index of its source in [`SOURCES`], followed by its position
//! there.

use oprc_odgm::{EndState, PageRange};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassId;
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{JobKind, ListWork, WorkKind, WorkPage, WorkState};
use prost::Message as _;
use tokio::time::Instant;

use super::item::{Batch, Item, Record, Selection, invalid_cursor};
use super::{calls, jobs, messages, timers};
use crate::executor::TurnExecutor;
use crate::invocations::RunningInvocations;
use crate::requests::checks::page_limit;

/// The records that a scan reads at once, unless a page is larger. A verb changes as many with one
/// log entry.
pub(super) const BATCH_RECORDS: usize = 100;

/// A kind of record that items are made of.
#[derive(Clone, Copy)]
enum Source {
    Workflows,
    EndedWorkflows(EndState),
    Tasks,
    Locks,
    Queues,
    DeadLetters,
    Timers,
    Schedules,
    Mailbox,
    Outcomes,
}

/// Work that ends moves to a later source, so a scan does not miss it.
const SOURCES: [Source; 12] = [
    Source::Workflows,
    Source::EndedWorkflows(EndState::Failed),
    Source::EndedWorkflows(EndState::Done),
    Source::EndedWorkflows(EndState::Cancelled),
    Source::Tasks,
    Source::Locks,
    Source::Queues,
    Source::DeadLetters,
    Source::Timers,
    Source::Schedules,
    Source::Mailbox,
    Source::Outcomes,
];

impl Source {
    /// Whether the source can have selected items. The others are not read, so that a long queue
    /// does not slow the search for a dead letter.
    fn can_match(self, selection: &Selection<'_>) -> bool {
        use WorkKind::{Call, Lock, Message, Task, Timer, Turn, Workflow};
        use WorkState::{
            Cancelled, DeadLetter, Done, Failed, Paused, Pending, Retrying, Running, Waiting,
        };

        let filter = selection.filter;
        let has = |kinds: &[WorkKind], states: &[WorkState]| {
            kinds.iter().any(|kind| filter.has_kind(*kind))
                && states.iter().any(|state| filter.has_state(*state))
        };
        match self {
            Self::DeadLetters => has(&[Workflow, Task, Message, Call], &[DeadLetter]),
            _ if messages::names_only_dead_letters(filter) => false,
            // The other records are stored by the number of the class.
            _ if selection.class == ClassId::NONE => matches!(self, Self::Queues),
            Self::Queues => has(&[Message, Call], &[Pending, Running, Retrying, Cancelled]),
            Self::Workflows => has(&[Workflow], &[Pending, Running, Waiting, Retrying, Paused]),
            Self::EndedWorkflows(state) => has(&[Workflow], &[jobs::ended_state(state)]),
            Self::Tasks => has(&[Task], &[Pending, Running, Retrying]),
            Self::Locks => has(&[Lock], &[Running, Retrying, Paused]),
            Self::Timers | Self::Schedules => has(&[Timer], &[Waiting]),
            Self::Mailbox => has(&[Turn], &[Pending, Running]),
            // Their callers have got them, so even the failed ones are listed only on request.
            Self::Outcomes => {
                let is_requested = !filter.states.is_empty() || !filter.ids.is_empty();
                is_requested && !filter.kinds.is_empty() && has(&[Call], &[Done, Failed])
            }
        }
    }

    async fn read(self, selection: &Selection<'_>, range: PageRange<'_>) -> Result<Batch, Problem> {
        match (self, &selection.local_object) {
            (Self::Workflows, _) => jobs::unfinished(selection, JobKind::Workflow, range),
            (Self::EndedWorkflows(state), _) => jobs::ended(selection, state, range),
            (Self::Tasks, _) => jobs::unfinished(selection, JobKind::Task, range),
            (Self::Locks, _) => calls::locks(selection, range),
            (Self::Queues, _) => messages::queued(selection, range),
            (Self::DeadLetters, _) => messages::dead_letters(selection, range),
            (Self::Timers, Some(object)) => timers::read(selection, object, range),
            (Self::Schedules, Some(object)) => timers::schedules(selection, object, range),
            (Self::Mailbox, Some(object)) => calls::mailbox(selection, object, range),
            (Self::Outcomes, Some(object)) => calls::outcomes(selection, object, range).await,
            (Self::Timers | Self::Schedules | Self::Mailbox | Self::Outcomes, None) => Ok(Batch {
                items: Vec::new(),
                more: false,
            }),
        }
    }
}

/// How far the sources have been read.
#[derive(Default)]
pub(super) struct Scan {
    source: u8,
    /// Empty at the beginning of the source.
    after: Vec<u8>,
}

impl Scan {
    fn resume(position: &[u8]) -> Result<Self, Problem> {
        match position.split_first() {
            None => Ok(Self::default()),
            Some((&source, after)) if usize::from(source) < SOURCES.len() => Ok(Self {
                source,
                after: after.to_vec(),
            }),
            Some(_) => Err(invalid_cursor()),
        }
    }

    /// Reads up to `records` of one source, and returns the selected items; `None` at the end.
    ///
    /// # Errors
    /// `deadline`; `invalid` for the position. The database cannot be read.
    pub(super) async fn next_batch(
        &mut self,
        selection: &Selection<'_>,
        records: usize,
    ) -> Result<Option<Vec<Item>>, Problem> {
        let index = self.source;
        let Some(source) = SOURCES.get(usize::from(index)).copied() else {
            return Ok(None);
        };
        let after = std::mem::take(&mut self.after);
        if !source.can_match(selection) {
            self.source += 1;
            return Ok(Some(Vec::new()));
        }

        tokio::task::yield_now().await;
        if Instant::now() >= selection.deadline {
            let problem = Problem::new(Code::Deadline, "only a part of the work was read in time");
            return Err(problem.hint("name an object, a kind or a state"));
        }

        let range = PageRange {
            after: &after,
            items: records,
            bytes: PAGE_BYTES_MAX,
        };
        let batch = source.read(selection, range).await?;
        match batch.items.last() {
            _ if !batch.more => self.source += 1,
            Some((position, _)) => self.after.clone_from(position),
            // All its timers have fired while it was read.
            None => self.after = after,
        }

        let selected = batch.items.into_iter().filter_map(|(position, item)| {
            let mut item = item.filter(|item| selection.filter.matches(&item.work))?;
            item.work.position = [&[index][..], &position[..]].concat().into();
            Some(item)
        });
        Ok(Some(selected.collect()))
    }
}

/// Lists a page of work.
///
/// # Errors
/// `invalid` for a name, page size or position; `not-leader`, `no-quorum`, `deadline`.
pub(crate) async fn list(
    turns: &TurnExecutor,
    running: &RunningInvocations,
    list: &ListWork,
    deadline: Instant,
) -> Result<WorkPage, Problem> {
    let limit = page_limit(list.limit)?;
    let mut scan = Scan::resume(&list.after)?;
    let selection = Selection::new(turns, running, &list.filter, list.partition, deadline).await?;

    let mut items = Vec::new();
    let mut bytes = 0;
    while let Some(batch) = scan
        .next_batch(&selection, limit.max(BATCH_RECORDS))
        .await?
    {
        for Item { mut work, record } in batch {
            match record {
                Record::Workflow | Record::EndedWorkflow if list.has_details => {
                    work.timeline = Some(jobs::read_timeline(&selection.partition, &work.id)?);
                }
                Record::Lock if list.has_details => {
                    let key = selection.lock_key(work.object())?;
                    work.effects = calls::stored_turn(&selection, &key, &work)?
                        .and_then(|turn| turn.known_effects());
                }
                _ => {}
            }
            bytes += work.encoded_len();
            if items.len() == limit || (bytes > PAGE_BYTES_MAX && !items.is_empty()) {
                return Ok(WorkPage { items, more: true });
            }
            items.push(work);
        }

        // A page with an item does not read on in a long source, which bounds the cost of a
        // request. A search by id does, to find out whether the id is ambiguous.
        if !items.is_empty() && !scan.after.is_empty() && list.filter.ids.is_empty() {
            return Ok(WorkPage { items, more: true });
        }
    }
    Ok(WorkPage { items, more: false })
}
