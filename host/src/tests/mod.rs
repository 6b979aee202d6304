//! Tests of the host's parts together, without a gateway.

mod commit_memory;
mod function_replays;
mod grid_drain;
mod held_turn_recovery;
mod held_turns;
mod instance_reuse;
mod large_reads;
mod loaded_classes;
mod lost_answers;
mod nested_calls;
mod old_values;
mod output_gate;
mod purged_classes;
mod reads;
mod refused_calls;
mod silent_callees;
pub(crate) mod test_host;
