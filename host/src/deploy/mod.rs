//! Deploys, rolls back and promotes classes. Any host can do that, for one class or for several.
//!
//! 1. **Check.** The host compiles the components, and asks its copy of the catalog what the change
//!    would do. A refusal has the reasons of all classes.
//! 2. **Distribute.** The catalog's voters store the components, and the hosts of the classes'
//!    grids compile them.
//! 3. **Replay.** The partitions try their waiting workflows in the new code.
//! 4. **Index.** They build the indexes that the new versions add, and try the upgrade hooks.
//! 5. **Check messages.** If a new version accepts less, the partitions check their waiting timers
//!    and messages against it. This comes late, because the old versions go on sending.
//! 6. **Commit.** One entry of the catalog checks the change again, and switches all classes.
//!
//! The old versions serve all calls until the last step, so a failure before it needs no repair.

mod callees;
mod checks;
mod confinement;
mod consent;
mod context;
mod deployments;
mod distribution;
mod indexes;
mod message_trial;
mod operations;
mod shared_components;
mod state_loss;
mod trigger_targets;
mod unique_indexes;
mod upgrade_trial;
mod workflow_trial;

pub(crate) use self::context::DeployContext;
pub(crate) use self::deployments::Deployments;
pub(crate) use self::distribution::{receive, upload};
pub(crate) use self::operations::{deploy, preview, promote, roll_back, status};
