//! The commands of `oprc` that have no other folder, and `oprc-bench`.

mod bench;
mod deploy;
mod dev;
mod doctor;
mod each;
mod export;
mod export_pages;
mod generated_clients;
mod grids;
mod large_objects;
mod ls_hints;
mod new_project;
mod objects;
mod project;
mod session;
mod shell_completion;
mod terminal_escaping;
mod terminal_width;
pub(crate) mod test_server;
mod text_files;
mod upgrade;
mod variables;
mod worker_status;
