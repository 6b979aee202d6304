//! Moves replicas of partitions to the hosts where they should be.
//!
//! The leader of the catalog runs the [`placement_plan`]: it marks hosts as down, and assigns
//! partitions to hosts with [`crate::cluster::placement`]. The leader of each group then changes
//! the members of its group, step by step ([`membership_steps`]), and reports to the catalog when
//! it is done. These decisions are pure functions, which the [`reconciler`] carries out.

mod membership_steps;
#[cfg(test)]
mod membership_steps_tests;
mod node_liveness;
mod placement_plan;
mod reconciler;
#[cfg(test)]
mod simulation_tests;

pub(crate) use self::placement_plan::PlanConfig;
pub(crate) use self::reconciler::Reconciler;
