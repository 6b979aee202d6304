//! The web console in a real browser.

mod application;
mod calls;
mod forms;
mod grids;
mod objects;
mod pages;
mod screenshot;
mod walks;
