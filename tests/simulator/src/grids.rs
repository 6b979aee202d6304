//! The named grid of some runs, and the checks of where its replicas are.
//!
//! Four hosts form two overlapping pools of three, and the selector changes between these. A fifth
//! host has the labels of both pools, but is reserved for another tenant. The checks compare the
//! replicas that hosts really run with the hosts' settings, without the product's own rule.

use std::collections::BTreeSet;
use std::time::Duration;

use oprc_odgm::OdgmConfig;
use oprc_types::access::ClassPatterns;
use oprc_types::catalog::Labels;
use oprc_types::id::Label;
use oprc_types::wire::{ChangeGrid, CreateGrid, GridChange, Op, UpdateGrid};

pub(crate) const NAME: &str = "books";
pub(crate) const REPLICAS: u32 = 3;
/// The time in which all replicas must follow the selector, once all hosts are healed.
pub(crate) const MOVE_MAX: Duration = Duration::from_mins(5);

const TENANT: &str = "tenant=ours";
const OTHER_TENANT: &str = "tenant=other";
const POOLS: [&str; 2] = ["pool=old", "pool=new"];

pub(crate) struct NamedGrid {
    /// Whether its hosts are reserved. The cluster then has no grid `default`.
    is_reserved: bool,
    /// The number of changes of the selector that were requested.
    changes: usize,
}

impl NamedGrid {
    pub(crate) fn random() -> Self {
        Self {
            is_reserved: rand::random_bool(0.7),
            changes: 0,
        }
    }

    /// Gives the founding host with this number its labels.
    pub(crate) fn label_host(&self, number: u32, config: &mut OdgmConfig) {
        let pools = match number {
            0 => &POOLS[..1],
            3 => &POOLS[1..],
            _ => &POOLS[..],
        };
        config.labels = pools.iter().copied().chain([TENANT]).map(label).collect();
        config.reserved_for = match number {
            0..4 => self.is_reserved.then(|| label(TENANT)),
            _ => Some(label(OTHER_TENANT)),
        };
    }

    /// The request that moves the grid to the other pool.
    pub(crate) fn next_change(&mut self) -> Op {
        self.changes += 1;
        request(GridChange::Update(UpdateGrid {
            selector: Some(selector(POOLS[self.changes % 2])),
            ..UpdateGrid::default()
        }))
    }

    /// Whether a selector that was requested so far matches a host.
    pub(crate) fn was_selected(&self, host: &OdgmConfig) -> bool {
        let mut pools = POOLS.iter().take(self.changes + 1);
        pools.any(|pool| is_selected(&selector(pool), host))
    }
}

/// The request that creates the grid in the first pool.
pub(crate) fn creation() -> Op {
    request(GridChange::Create(CreateGrid {
        partitions: 4,
        replicas: REPLICAS,
        selector: selector(POOLS[0]),
        classes: ClassPatterns {
            patterns: vec!["*".to_owned()],
        },
    }))
}

pub(crate) fn is_selected(selector: &Labels, host: &OdgmConfig) -> bool {
    let labels: BTreeSet<String> = host.labels.iter().map(Label::to_string).collect();
    host.reserved_for != Some(label(OTHER_TENANT))
        && selector.as_slice().iter().all(|one| labels.contains(one))
}

/// Whether this is another selector than that of the creation.
pub(crate) fn has_moved(selector: &Labels) -> bool {
    !selector.contains(POOLS[0])
}

fn selector(pool: &str) -> Labels {
    [TENANT, pool].into_iter().map(label).collect()
}

fn label(text: &str) -> Label {
    Label::parse(text).unwrap()
}

fn request(change: GridChange) -> Op {
    Op::ChangeGrid(ChangeGrid {
        name: NAME.to_owned(),
        change: Some(change),
    })
}
