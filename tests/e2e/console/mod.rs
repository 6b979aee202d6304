//! The web console in a real browser.

mod calls;
mod forms;
mod objects;
mod pages;
mod screenshot;
