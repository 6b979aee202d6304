//! The web console in a real browser.

mod calls;
mod forms;
mod grids;
mod objects;
mod pages;
mod screenshot;
