//! The hosts that may run the code of a class, and so see its arguments, results and secrets.

use super::settings::ClassSettings;
use super::view::{CatalogView, DEFAULT_GRID, Grid};
use crate::id::NodeId;

impl CatalogView {
    /// Whether a host runs the classes of `grid`: the grid admits it, or still has a replica there.
    pub fn serves_grid(&self, node: NodeId, grid: &Grid) -> bool {
        self.node(node).is_some_and(|node| grid.admits(node)) || grid.may_have_replica(node)
    }

    /// Whether a host runs the class with this name. False if that is not deployed.
    pub fn serves_class(&self, node: NodeId, class: &str) -> bool {
        let grid = self.class(class).and_then(|class| self.grid(&class.grid));
        grid.is_some_and(|grid| self.serves_grid(node, grid))
    }

    /// Whether a host would run `class` after a deployment with these settings. A new grid of the
    /// class's own gets the unreserved hosts.
    pub fn will_serve_class(&self, node: NodeId, class: &str, settings: &ClassSettings) -> bool {
        let name = settings.grid_name(class);
        self.serves_grid(node, self.grid(name).unwrap_or(&Grid::default()))
    }
}

impl ClassSettings {
    /// The name of the grid that these settings of `class` ask for.
    pub fn grid_name<'a>(&'a self, class: &'a str) -> &'a str {
        match self.own_grid {
            Some(_) => class,
            None => self.grid.as_deref().unwrap_or(DEFAULT_GRID),
        }
    }
}
