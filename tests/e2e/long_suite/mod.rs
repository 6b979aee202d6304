//! The end-to-end tests that only `make test-all` runs. They need more than the Rust toolchain (a browser, other languages, an S3 server,
//! user namespaces), or they take minutes, as those of overload and of buggy classes do.

mod accidents;
mod answer_streams;
mod backup_s3;
mod bank;
mod caller_influence;
mod cargo_component;
mod class_purge;
mod compiler;
mod console;
mod console_calls;
mod console_objects;
mod console_pages;
mod console_screenshot;
mod csrf_browser;
mod documentation_site;
mod documented_commands;
mod file_descriptor_limit;
mod fuzz;
mod guest_languages;
mod guide_commands;
mod host_fairness;
mod idle_sockets;
mod incoming_http_limits;
mod new_project;
mod object_locks_under_load;
mod other_hosts;
mod overload;
mod packages;
mod rate_limits;
mod web_sockets_slow;
