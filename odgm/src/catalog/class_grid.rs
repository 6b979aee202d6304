//! The grid of a class. Its first deployment chooses it, and all later versions keep it.

use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::{Class, ClassSettings, DEFAULT_GRID, Grid, Labels, OwnGrid};
use oprc_types::error::{Code, Problem};
use oprc_types::wire::CreateGrid;

use super::change_set::ChangeSet;
use super::grids;
use super::state::CatalogState;
use crate::catalog::records::DeployRecord;

/// Returns the grid of a new class. Creates it if the class has its own.
pub(super) fn choose_grid(
    state: &CatalogState,
    changes: &mut ChangeSet,
    deploy: &DeployRecord,
) -> Result<String, Problem> {
    let DeployRecord {
        class, settings, ..
    } = deploy;
    if settings.grid.is_none() {
        check_not_listed(state, class)?;
    }

    let name = settings.grid_name(class);
    match settings.own_grid {
        Some(shape) => add_own_grid(state, changes, class, shape)?,
        None => check_access(state, class, name)?,
    }
    Ok(name.to_owned())
}

/// Checks that the objects of the class stay in their partitions. Returns the class's grid.
pub(super) fn keep_grid(before: &Class, settings: &ClassSettings) -> Result<String, Problem> {
    if before.settings.colocate != settings.colocate {
        let detail = format!(
            "class {} cannot change which of its objects are stored together",
            before.name
        );
        return Err(Problem::new(Code::Conflict, detail).hint(
            "keep `colocate` in the manifest as it was, or first remove the class with its objects (purge)",
        ));
    }

    let Class { name, grid, .. } = before;
    if before.settings.own_grid == settings.own_grid && settings.grid_name(name) == grid.as_str() {
        return Ok(grid.clone());
    }
    let setting = match before.settings.own_grid {
        Some(OwnGrid {
            partitions,
            replicas,
        }) => format!("{{ partitions = {partitions}, replicas = {replicas} }}"),
        None => format!("{grid:?}"),
    };
    let detail = format!("class {name} cannot move from the grid {grid} to another one");
    Err(Problem::new(Code::Conflict, detail).hint(format!(
        "keep `grid = {setting}` in the manifest, or first remove the class with its objects (purge); `oprc cluster grid update` changes the hosts and replicas of a grid"
    )))
}

/// Checks that no grid is meant for a class whose manifest names none. The objects would be stored
/// on shared hosts, and could not move later.
fn check_not_listed(state: &CatalogState, class: &str) -> Result<(), Problem> {
    let Some(Grid { name, .. }) = state.grids.values().find(|grid| grid.is_meant_for(class)) else {
        return Ok(());
    };
    let detail =
        format!("the grid {name} is meant for class {class}, but the manifest does not name it");
    Err(Problem::new(Code::Conflict, detail).hint(format!(
        "set `grid = \"{name}\"` in the manifest, or `grid = \"{DEFAULT_GRID}\"` to store the objects on shared hosts"
    )))
}

/// Checks that the grid exists, and lists the class.
fn check_access(state: &CatalogState, class: &str, name: &str) -> Result<(), Problem> {
    match state.grids.get(name) {
        Some(grid) if grid.classes.contain(class) => Ok(()),
        Some(_) => {
            let detail = format!("class {class} may not be deployed to the grid {name}");
            Err(Problem::new(Code::Denied, detail).hint(format!(
                "set another `grid` in the manifest, or have an administrator allow the class with `oprc cluster grid update {name} --classes`"
            )))
        }
        None if name == DEFAULT_GRID && awaits_default_grid(state) => Ok(()),
        None => {
            let detail = format!("there is no grid {name} for class {class}");
            Err(Problem::new(Code::Invalid, detail).hint(format!(
                "set another `grid` in the manifest, or have an administrator run `oprc cluster grid create {name}`"
            )))
        }
    }
}

/// Whether the default grid will be created when the remaining founders have joined.
fn awaits_default_grid(state: &CatalogState) -> bool {
    state.founding.is_none_or(|founding| {
        state.nodes.len() < founding.expect as usize
            && state.nodes.values().all(|node| node.reserved_for.is_none())
    })
}

/// Adds a grid that has the name of the class, lists only that class, and uses unreserved hosts.
fn add_own_grid(
    state: &CatalogState,
    changes: &mut ChangeSet,
    class: &str,
    shape: OwnGrid,
) -> Result<(), Problem> {
    if class == DEFAULT_GRID || state.grids.contains_key(class) {
        let detail = format!("there is a grid with the name of class {class}");
        return Err(
            Problem::new(Code::Conflict, detail).hint("deploy the class under another name")
        );
    }

    let settings = CreateGrid {
        partitions: shape.partitions,
        replicas: shape.replicas,
        selector: Labels::default(),
        classes: ClassPatterns::new(ClassPattern::parse(class)),
    };
    grids::add(state, changes, class, &settings)
}
