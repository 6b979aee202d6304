//! Workers with the Python SDK run functions and tasks, and each task has one reply whatever
//! happens to them.

mod calls;
mod faults;
mod process;
mod speed;
