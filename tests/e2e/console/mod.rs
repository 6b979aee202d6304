//! The web console in a real browser.

mod application;
mod audit;
mod calls;
mod configuration;
mod failover;
mod forms;
mod grids;
mod objects;
mod overview;
mod pages;
mod releases;
mod screenshot;
mod tables;
mod walks;
mod writes;
