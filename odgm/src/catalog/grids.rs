//! Commands that create, update and remove grids.
//!
//! A grid always lists the classes that it stores, and outlives them. So only the first deployment
//! of a class checks its right to the grid: see `class_grid.rs`.

use oprc_types::access::ClassPatterns;
use oprc_types::catalog::{Class, Grid, NodeState};
use oprc_types::error::{Code, Problem};
use oprc_types::id::GridName;
use oprc_types::limits::{ALLOWED_CLASSES_MAX, GRID_PARTITIONS_MAX, GRID_REPLICAS_MAX};
use oprc_types::wire::{ChangeGrid, CreateGrid, GridChange, UpdateGrid};

use super::change_set::{ChangeSet, CommandResult, unchanged};
use super::record_keys::CatalogKey;
use super::state::{CatalogState, ClassEntry};
use crate::catalog::records::CatalogItem;

/// Applies the change of an operator.
pub(super) fn change(state: &CatalogState, change: &ChangeGrid, index: u64) -> CommandResult {
    let name = GridName::parse(&change.name)?;
    let name = name.as_str();
    match &change.change {
        Some(GridChange::Create(settings)) => create(state, name, settings, index),
        Some(GridChange::Update(settings)) => update(state, name, settings, index),
        Some(GridChange::Remove(_)) => remove(state, name, index),
        None => Err(Problem::new(
            Code::Invalid,
            "this is no known change of a grid",
        )),
    }
}

fn create(state: &CatalogState, name: &str, settings: &CreateGrid, index: u64) -> CommandResult {
    if let Some(grid) = state.grids.get(name) {
        if settings_of(grid) == *settings {
            return unchanged(state);
        }
        let detail = format!("the grid {name} exists with other settings");
        return Err(Problem::new(Code::Conflict, detail)
            .hint("choose another name, or change it with `oprc cluster grid update`"));
    }
    check_replicas(settings.replicas)?;
    check_classes(state, name, &settings.classes)?;

    let mut changes = ChangeSet::new(state, index);
    add(state, &mut changes, name, settings)?;
    changes.changed()
}

fn settings_of(grid: &Grid) -> CreateGrid {
    CreateGrid {
        partitions: grid.partitions.len() as u32,
        replicas: grid.replicas,
        selector: grid.selector.clone(),
        classes: grid.classes.clone(),
    }
}

/// Adds a grid whose name is free, with one Raft group for all its partitions.
pub(super) fn add(
    state: &CatalogState,
    changes: &mut ChangeSet,
    name: &str,
    settings: &CreateGrid,
) -> Result<(), Problem> {
    let partitions = settings.partitions;
    if !(1..=GRID_PARTITIONS_MAX).contains(&partitions) {
        let detail = format!(
            "the grid {name} has {partitions} partitions; 1 to {GRID_PARTITIONS_MAX} are allowed"
        );
        return Err(Problem::new(Code::Invalid, detail));
    }

    let grid = Grid {
        name: name.to_owned(),
        replicas: settings.replicas,
        partitions: Vec::new(),
        selector: settings.selector.clone(),
        classes: settings.classes.clone(),
    };
    check_hosts(state, &grid)?;

    let live: Vec<_> = state.live_nodes().collect();
    changes.add_grid(grid, partitions, 1, &live);
    Ok(())
}

/// Stores new settings. The leader of the catalog then moves the replicas.
fn update(state: &CatalogState, name: &str, settings: &UpdateGrid, index: u64) -> CommandResult {
    let before = find(state, name)?;
    let mut grid = before.clone();
    if let Some(replicas) = settings.replicas {
        check_replicas(replicas)?;
        grid.replicas = replicas;
    }
    if let Some(selector) = &settings.selector {
        grid.selector.clone_from(selector);
    }
    if let Some(classes) = &settings.classes {
        check_classes(state, name, classes)?;
        grid.classes.clone_from(classes);
    }
    if grid == *before {
        return unchanged(state);
    }
    if grid.replicas != before.replicas || grid.selector != before.selector {
        check_hosts(state, &grid)?;
    }

    let live: Vec<_> = state.live_nodes().collect();
    let mut changes = ChangeSet::new(state, index);
    changes.place_waiting_groups(&mut grid, &live);
    changes.put(CatalogItem::Grid(grid));
    changes.changed()
}

fn remove(state: &CatalogState, name: &str, index: u64) -> CommandResult {
    find(state, name)?;
    let classes: Vec<_> = stored_classes(state, name)
        .map(|class| class.name.as_str())
        .collect();
    if !classes.is_empty() {
        let detail = format!(
            "the grid {name} stores the objects of {}",
            classes.join(", ")
        );
        return Err(Problem::new(Code::Conflict, detail)
            .hint("first delete each class with its objects: oprc rm CLASS --purge"));
    }

    let mut changes = ChangeSet::new(state, index);
    changes.delete(CatalogKey::Grid(name.to_owned()));
    changes.changed()
}

fn find<'s>(state: &'s CatalogState, name: &str) -> Result<&'s Grid, Problem> {
    state.grids.get(name).ok_or_else(|| {
        Problem::new(Code::NotFound, format!("there is no grid {name}"))
            .hint("`oprc cluster grid ls` lists the grids")
    })
}

/// The classes with objects in a grid. A removed class keeps its objects until it is purged.
fn stored_classes<'s>(state: &'s CatalogState, grid: &str) -> impl Iterator<Item = &'s Class> {
    let classes = state.classes.values().filter_map(ClassEntry::newest);
    classes.filter(move |class| class.grid == grid)
}

fn check_replicas(replicas: u32) -> Result<(), Problem> {
    if replicas <= GRID_REPLICAS_MAX && !replicas.is_multiple_of(2) {
        return Ok(());
    }
    let detail = format!("a grid cannot have {replicas} replicas");
    Err(Problem::new(Code::Invalid, detail).hint(format!(
        "choose an odd number up to {GRID_REPLICAS_MAX}: an even one tolerates no more failures than the odd one below it"
    )))
}

/// Checks that the grid admits a host for each replica. A host that is down counts, because it may
/// return, but at least one must be live.
fn check_hosts(state: &CatalogState, grid: &Grid) -> Result<(), Problem> {
    let Grid {
        name,
        replicas,
        selector,
        ..
    } = grid;
    let admitted = state.nodes.values().filter(|node| grid.admits(node));
    let hosts = admitted
        .filter(|node| matches!(node.state(), NodeState::Live | NodeState::Down))
        .count();
    if !(1..=hosts).contains(&(*replicas as usize)) {
        let hosts = match hosts {
            1 => "there is 1 host".to_owned(),
            hosts => format!("there are {hosts} hosts"),
        };
        let which = if selector.is_empty() {
            "without a reservation".to_owned()
        } else {
            format!("for the selector {selector}")
        };
        let detail = format!("the grid {name} needs {replicas} replicas, but {hosts} {which}");
        return Err(Problem::new(Code::Invalid, detail).hint(
            "start more such hosts, or choose fewer replicas; a reserved host matches only a selector with the label of its --reserved-for",
        ));
    }

    if state.live_nodes().any(|node| grid.admits(node)) {
        return Ok(());
    }
    let detail = format!("all hosts for the grid {name} are down");
    Err(Problem::new(Code::Conflict, detail).hint("start them first"))
}

/// Checks that the patterns include the classes that the grid stores.
fn check_classes(state: &CatalogState, grid: &str, classes: &ClassPatterns) -> Result<(), Problem> {
    let count = classes.patterns.len();
    if count > ALLOWED_CLASSES_MAX {
        let detail =
            format!("the grid {grid} lists {count} classes; {ALLOWED_CLASSES_MAX} are allowed");
        return Err(Problem::new(Code::Invalid, detail).hint("use a pattern such as Shop*"));
    }

    for class in stored_classes(state, grid) {
        let name = &class.name;
        if class.settings.own_grid.is_some() && classes.patterns != [name.as_str()] {
            let detail = format!("the grid {grid} belongs to class {name}, and is purged with it");
            return Err(Problem::new(Code::Conflict, detail)
                .hint("create a grid for several classes with `oprc cluster grid create`"));
        }
        if !classes.contain(name) {
            let detail = format!("the grid {grid} stores the objects of class {name}");
            return Err(Problem::new(Code::Conflict, detail)
                .hint("keep the class in the list, or purge it first"));
        }
    }
    Ok(())
}
