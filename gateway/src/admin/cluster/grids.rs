//! `/cluster/grids`: lists, creates, updates and removes grids.
//!
//! The gateway parses the settings, and asks for a confirmation where a slip cannot be undone. The
//! catalog checks them against its hosts and classes.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::{CatalogView, Grid, Labels, Node, NodeState};
use oprc_types::error::{Code, excerpt};
use oprc_types::id::{GridName, Label, NodeId};
use oprc_types::limits::{GRID_PARTITIONS_MAX, GRID_REPLICAS_MAX};
use oprc_types::wire::{ChangeGrid, CreateGrid, GridChange, RemoveGrid, UpdateGrid};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::admin::requests::await_revision;
use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Listing, Path, Query};

/// A named set of partitions, and the hosts that store them.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Grid)]
pub struct GridDocument {
    pub name: String,
    /// The number of partitions.
    pub partitions: usize,
    /// The number of replicas of each partition.
    pub replicas: u32,
    /// The labels that its hosts must have. Without any, it uses all unreserved hosts.
    pub selector: Vec<String>,
    /// The patterns of the classes that may be deployed to it.
    pub classes: Vec<String>,
    /// The number of classes that are deployed to it.
    pub deployed: usize,
    /// The hosts that match the selector, except those that are draining or down.
    pub hosts: Vec<String>,
    /// The other hosts that still have replicas of it. A move has ended when there are none.
    pub leaving_hosts: Vec<String>,
}

impl GridDocument {
    /// The grids of a catalog, ordered by name.
    pub(super) fn all(view: &CatalogView) -> Vec<Self> {
        let grids = view.grids.iter();
        grids.map(|grid| Self::new(view, grid)).collect()
    }

    fn new(view: &CatalogView, grid: &Grid) -> Self {
        let is_target = |node: &&Node| node.state() == NodeState::Live && grid.admits(node);
        let is_leaving = |node: &&Node| !is_target(node) && grid.may_have_replica(NodeId(node.id));
        let id = |node: &Node| NodeId(node.id).to_string();
        let classes = view.classes.iter();

        Self {
            name: grid.name.clone(),
            partitions: grid.partitions.len(),
            replicas: grid.replicas,
            selector: grid.selector.as_slice().to_vec(),
            classes: grid.classes.patterns.clone(),
            deployed: classes.filter(|class| class.grid == grid.name).count(),
            hosts: view.nodes.iter().filter(is_target).map(id).collect(),
            leaving_hosts: view.nodes.iter().filter(is_leaving).map(id).collect(),
        }
    }
}

/// The settings of a new grid.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateGridRequest {
    /// The number of partitions. It cannot change later.
    #[schema(minimum = 1, maximum = 256)]
    pub partitions: u32,
    /// The number of replicas of each partition: odd, and at most that of the matching hosts.
    #[schema(minimum = 1, maximum = 7)]
    pub replicas: u32,
    /// The labels that its hosts must have, such as `tenant=acme`. Without any, it uses all
    /// unreserved hosts.
    #[serde(default)]
    pub selector: Vec<String>,
    /// The classes that may be deployed to it, such as `Order`, `Acme*` or `*`.
    pub classes: Vec<String>,
}

/// New settings of a grid. An absent member leaves its setting as it is.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UpdateGridRequest {
    /// The number of replicas of each partition: odd, and at most that of the matching hosts.
    #[schema(minimum = 1, maximum = 7)]
    pub replicas: Option<u32>,
    /// The labels that its hosts must have. With an empty array, it uses all unreserved hosts.
    pub selector: Option<Vec<String>>,
    /// The classes that may be deployed to it. They must include those that it has.
    pub classes: Option<Vec<String>>,
    /// Confirms a selector that moves the grid from reserved hosts to unreserved ones.
    #[serde(default)]
    pub allow_shared: bool,
}

// the attributes above take only literals
const _: () = assert!(GRID_PARTITIONS_MAX == 256 && GRID_REPLICAS_MAX == 7);

/// How to remove a grid.
#[derive(Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
pub(crate) struct RemoveParams {
    /// Do not wait for its atomic methods and messages, because its hosts are lost for good.
    force: bool,
}

/// List all grids, ordered by name
#[utoipa::path(get, path = "/api/v1/cluster/grids", operation_id = "listGrids",
    responses((status = 200, description = "The grids.", body = Listing<GridDocument>)))]
pub(crate) async fn list(context: Context) -> Result<Json<Listing<GridDocument>>> {
    let view = context.load_catalog().await?;
    Ok(Json(Listing::complete(GridDocument::all(&view))))
}

/// Create a grid, unless it exists with the same settings
///
/// Fails if it exists with other settings, or if fewer hosts match than it has replicas.
#[utoipa::path(put, path = "/api/v1/cluster/grids/{grid}", operation_id = "createGrid", request_body = CreateGridRequest,
    responses((status = 200, description = "The grid.", body = GridDocument)))]
pub(crate) async fn create(
    context: Context,
    Path(name): Path<GridName>,
    Json(wanted): Json<CreateGridRequest>,
) -> Result<Json<GridDocument>> {
    let settings = CreateGrid {
        partitions: wanted.partitions,
        replicas: wanted.replicas,
        selector: parse_selector(&wanted.selector)?,
        classes: parse_classes(&wanted.classes)?,
    };

    change(&context, &name, GridChange::Create(settings)).await?;
    changed_grid(&context, &name)
}

/// Change the hosts, replicas or classes of a grid
///
/// Responds once the catalog has the settings. The replicas move afterwards, while calls continue.
#[utoipa::path(patch, path = "/api/v1/cluster/grids/{grid}", operation_id = "updateGrid", request_body = UpdateGridRequest,
    responses((status = 200, description = "The grid.", body = GridDocument)))]
pub(crate) async fn update(
    context: Context,
    Path(name): Path<GridName>,
    Json(wanted): Json<UpdateGridRequest>,
) -> Result<Json<GridDocument>> {
    let settings = UpdateGrid {
        replicas: wanted.replicas,
        selector: wanted.selector.as_deref().map(parse_selector).transpose()?,
        classes: wanted.classes.as_deref().map(parse_classes).transpose()?,
    };

    if let Some(selector) = &settings.selector
        && !wanted.allow_shared
    {
        let view = context.load_catalog().await?;
        check_stays_reserved(&view, &name, selector)?;
    }

    change(&context, &name, GridChange::Update(settings)).await?;
    changed_grid(&context, &name)
}

/// Checks that a grid that uses only reserved hosts gets no other host by its new `selector`.
fn check_stays_reserved(view: &CatalogView, name: &GridName, selector: &Labels) -> Result<()> {
    let Some(before) = view.grid(name.as_str()) else {
        return Ok(());
    };
    let after = Grid {
        selector: selector.clone(),
        ..Grid::default()
    };
    let is_member = |node: &&Node| node.state() != NodeState::Removed;
    let members = view.nodes.iter().filter(is_member);
    let (reserved, shared): (Vec<_>, Vec<_>) =
        members.partition(|node| node.reserved_for.is_some());
    let uses = |grid: &Grid, nodes: &[&Node]| nodes.iter().any(|node| grid.admits(node));

    let is_isolated = uses(before, &reserved) && !uses(before, &shared);
    if !is_isolated || !uses(&after, &shared) {
        return Ok(());
    }
    let detail = format!("the selector would move the grid {name} from reserved to shared hosts");
    Err(ApiError::new(Code::Conflict, detail).hint(
        "name the reservation in the selector, or use `oprc cluster grid update --allow-shared`",
    ))
}

/// Remove a grid whose classes have all been purged
#[utoipa::path(delete, path = "/api/v1/cluster/grids/{grid}", operation_id = "removeGrid", params(RemoveParams),
    responses((status = 204, description = "The grid was removed.")))]
pub(crate) async fn remove(
    context: Context,
    Path(name): Path<GridName>,
    Query(RemoveParams { force }): Query<RemoveParams>,
) -> Result<StatusCode> {
    change(&context, &name, GridChange::Remove(RemoveGrid { force })).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Changes the catalog and waits until this gateway has the new revision.
async fn change(context: &Context, name: &GridName, change: GridChange) -> Result<()> {
    // a repeated removal would report that the grid does not exist
    let idempotency = match change {
        GridChange::Create(_) | GridChange::Update(_) => Idempotency::Idempotent,
        GridChange::Remove(_) => Idempotency::None,
    };
    let op = ChangeGrid {
        name: name.to_string(),
        change: Some(change),
    };

    let reply = change_catalog(context, op, idempotency).await?;
    await_revision(context, reply.revision, None).await;
    Ok(())
}

fn changed_grid(context: &Context, name: &GridName) -> Result<Json<GridDocument>> {
    let view = context.state.catalog();
    let grid = view.grid(name.as_str()).ok_or_else(|| {
        let detail = "the catalog has accepted the change, but this gateway does not see the grid";
        ApiError::new(Code::Conflict, detail).hint("`oprc cluster grid ls` lists the grids")
    })?;
    Ok(Json(GridDocument::new(&view, grid)))
}

fn parse_selector(labels: &[String]) -> Result<Labels> {
    let parse = |label: &String| Label::parse(label).map_err(ApiError::from);
    labels.iter().map(parse).collect()
}

fn parse_classes(patterns: &[String]) -> Result<ClassPatterns> {
    let parse = |text: &String| {
        ClassPattern::parse(text).ok_or_else(|| {
            ApiError::invalid(format!("{:?} is not a pattern of classes", excerpt(text)))
                .hint("use the name of a class, or a prefix of names followed by *")
        })
    };
    let parsed: Vec<_> = patterns.iter().map(parse).collect::<Result<_>>()?;
    Ok(ClassPatterns::new(parsed))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn only_a_move_from_reserved_to_shared_hosts_is_refused() {
        let node = |labels: &str, reserved_for: Option<&str>| Node {
            labels: labels.parse().unwrap(),
            reserved_for: reserved_for.map(str::to_owned),
            ..Node::default()
        };
        for (before, after, is_allowed) in [
            ("t=a", "", false),
            ("t=a", "disk=ssd", false),
            ("t=a", "t=a,disk=ssd", true),
            ("disk=ssd", "", true),
            ("", "t=a", true),
        ] {
            let view = CatalogView {
                nodes: vec![node("t=a,disk=ssd", Some("t=a")), node("disk=ssd", None)],
                grids: vec![Grid {
                    name: "a".into(),
                    selector: before.parse().unwrap(),
                    ..Grid::default()
                }],
                ..CatalogView::default()
            };
            let name = GridName::parse("a").unwrap();
            let checked = check_stays_reserved(&view, &name, &after.parse().unwrap());
            assert_eq!(checked.is_ok(), is_allowed, "from {before} to {after}");
        }
    }
}
