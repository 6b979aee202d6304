//! Servers start, stop and crash, and their disks, clocks and networks fail.

mod clocks;
mod crash_durability;
mod data_dir_lock;
mod demo_scripts;
mod disk_full;
mod disk_write_failure;
mod join;
mod network_faults;
mod restart;
pub(crate) mod separate_processes;
pub(crate) mod shutdown;
mod sigkill;
