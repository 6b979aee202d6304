//! The work that a request selects, and the partitions that can have it.

use oprc_mesh::PeerNetwork as _;
use oprc_mesh::cluster_client::Target;
use oprc_types::catalog::{CatalogView, Grid, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::wire::{ListWork, Work, WorkFilter, WorkKind, WorkState};
use prost::Message as _;
use serde::Deserialize;
use utoipa::IntoParams;

use super::pager::Pager;
use crate::admin::requests::{partition_ids, send};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Listing, PageParams};
use crate::operations::listing::grid_of;

/// The conditions that all operations on work take.
#[derive(Default, PartialEq, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct FilterParams {
    /// Only the work of this object. Timers, turns and stored outcomes need it.
    object: Option<String>,
    /// Only these kinds: `workflow`, `task`, `message`, `call`, `lock`, `timer` or `turn`.
    pub(super) kind: Vec<String>,
    /// Only these states: `pending`, `running`, `waiting`, `retrying`, `paused`, `dead-letter`,
    /// `failed`, `done` or `cancelled`. Without a state or an id, all but the last two.
    state: Vec<String>,
}

/// The items that an operation on several is for.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct IdParams {
    /// Only the items with these ids.
    #[serde(default)]
    pub(super) id: Vec<String>,
}

/// A filter, and the partitions to send it to.
pub(super) struct Selection {
    pub(super) filter: WorkFilter,
    pub(super) partitions: Vec<PartitionId>,
    /// Set if the class is not deployed. Messages and dead letters can exist for it nevertheless.
    /// Without any, its name is probably mistyped, and this is the response.
    pub(super) unknown_class: Option<ApiError>,
}

impl Selection {
    /// Parses the parameters of a request.
    ///
    /// # Errors
    /// `invalid`; `unavailable` without a catalog.
    pub(super) async fn new(
        context: &Context,
        class: &ClassName,
        params: &FilterParams,
        ids: Vec<String>,
    ) -> Result<Self> {
        let object = params.object.as_deref().map(ObjectId::parse).transpose()?;
        let kinds = parse_names(&params.kind, &WorkKind::ALL, WorkKind::as_str)?;
        let states = parse_names(&params.state, &WorkState::ALL, WorkState::as_str)?;
        let needs_object = kinds.contains(&WorkKind::Timer)
            || kinds.contains(&WorkKind::Turn)
            || (kinds == [WorkKind::Call]
                && (states.contains(&WorkState::Done) || states.contains(&WorkState::Failed)));
        if needs_object && object.is_none() {
            let detail = "timers, turns and the outcomes of calls are listed by object";
            return Err(ApiError::invalid(detail).hint("name the object"));
        }
        let mut filter = WorkFilter {
            class: class.to_string(),
            object: params.object.clone(),
            kinds: kinds.iter().map(|kind| *kind as i32).collect(),
            states: states.iter().map(|state| *state as i32).collect(),
            ids,
            revision: 0,
        };

        let cluster = &context.state.cluster;
        let (view, deployed) = match cluster.find_class(class, context.deadline.at).await {
            Ok(found) => found,
            Err(problem) if problem.kind() == Code::NotFound => {
                return Ok(Self {
                    filter,
                    partitions: partition_ids(context).await?,
                    unknown_class: Some(problem.into()),
                });
            }
            Err(problem) => return Err(problem.into()),
        };
        filter.revision = deployed.revision;

        let grid = grid_of(&view, &deployed)?;
        let partitions = match object.filter(|_| !states.contains(&WorkState::DeadLetter)) {
            Some(object) => {
                let owner = view.locate(&deployed, class, &object);
                owner.iter().map(|partition| partition.id).collect()
            }
            None => partitions_to_search(context, &view, grid),
        };
        Ok(Self {
            filter,
            partitions,
            unknown_class: None,
        })
    }

    /// Reads a page of items, each with its partition.
    ///
    /// # Errors
    /// `invalid` for the page; `not-found` for the class; those of the hosts.
    pub(super) async fn read(
        self,
        context: &Context,
        page: &PageParams,
        has_details: bool,
    ) -> Result<Listing<(PartitionId, Work)>> {
        let mut pager = Pager::new(page, self.partitions)?;
        while let Some(read) = pager.next_read() {
            let partition = read.partition;
            let op = ListWork {
                filter: self.filter.clone(),
                partition,
                after: read.after,
                limit: read.limit,
                has_details,
            };
            let found = send(context, Target::Partition(partition), op).await?;
            let bytes = found.encoded_len();
            let item = |work: Work| (work.position.clone(), (partition, work));
            let items = found.items.into_iter().map(item).collect();
            pager.add(partition, bytes, found.more, items);
        }

        let listing = pager.finish();
        match self.unknown_class {
            Some(error) if listing.items.is_empty() && page.cursor.is_none() => Err(error),
            _ => Ok(listing),
        }
    }

    /// Reads the only selected item.
    ///
    /// # Errors
    /// `not-found` if there is none; `conflict` if there are several; those of [`Self::read`].
    pub(super) async fn read_one(
        self,
        context: &Context,
        has_details: bool,
    ) -> Result<(PartitionId, Work)> {
        let listing = self
            .read(context, &PageParams::first(3), has_details)
            .await?;
        let mut items = listing.items;
        // A turn has the id of the work that it runs. A call or a workflow that has just ended can
        // be found in both states.
        items.dedup_by(|(_, later), (_, first)| {
            later.object == first.object
                && (later.kind == first.kind || later.kind() == WorkKind::Turn)
        });
        if items.len() > 1 {
            let error = ApiError::new(Code::Conflict, "several items of work have this id");
            return Err(error.hint("name the object and the kind"));
        }
        items.pop().ok_or_else(no_such_work)
    }
}

pub(super) fn no_such_work() -> ApiError {
    ApiError::new(Code::NotFound, "there is no such work; it may have ended")
        .hint("`oprc work ls CLASS/ID` lists the ids; a timer is found only with its object")
}

/// Finds the values that have these names.
fn parse_names<T: Copy>(
    names: &[String],
    all: &[T],
    name_of: fn(T) -> &'static str,
) -> Result<Vec<T>> {
    let parse = |name: &String| {
        let found = all
            .iter()
            .copied()
            .find(|value| name_of(*value) == name.as_str());
        found.ok_or_else(|| {
            let known: Vec<_> = all.iter().copied().map(name_of).collect();
            ApiError::invalid(format!("{name:?} is not one of {}", known.join(", ")))
        })
    };
    names.iter().map(parse).collect()
}

/// The partitions that can have work of a class in the grid `own`.
///
/// A message to a class that was not deployed stays in the partition of its sender, which can be in
/// any grid. So does its dead letter. But a grid on other hosts is left out while it lacks a
/// healthy majority: the loss of one tenant's hosts must not hide the work of another.
fn partitions_to_search(context: &Context, view: &CatalogView, own: &Grid) -> Vec<PartitionId> {
    let mesh = &context.state.mesh;
    let has_majority = |info: &PartitionInfo| {
        let healthy = info.replica_hosts().filter(|host| mesh.is_healthy(*host));
        healthy.count() > info.replica_hosts().count() / 2
    };
    view.grids
        .iter()
        .filter(|grid| grid.selector == own.selector || grid.partitions.iter().all(has_majority))
        .flat_map(|grid| &grid.partitions)
        .map(|info| info.id)
        .collect()
}
