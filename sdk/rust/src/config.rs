//! The configuration and the secrets of the class.

use crate::access;

// Adapted from https://github.com/WebAssembly/wasi-config, by the contributors to WASI.
// WASI is published under the W3C Community Contributor License Agreement.
#[cfg(target_family = "wasm")]
mod bindings {
    wit_bindgen::generate!({
        inline: "
            package wasi:config@0.2.0-rc.1;

            interface store {
                variant error {
                    upstream(string),
                    io(string),
                }

                get: func(key: string) -> result<option<string>, error>;
            }

            world sdk-imports {
                import store;
            }
        ",
        path: [],
    });
}

/// Returns a value or secret of the class's configuration; none if there is none with this name.
///
/// # Panics
/// If the host cannot read the configuration, or a unit test has not set this name.
#[track_caller]
pub fn config(name: &str) -> Option<String> {
    access::note("configuration value", name);
    read(name)
}

#[cfg(target_family = "wasm")]
fn read(name: &str) -> Option<String> {
    let value = bindings::wasi::config::store::get(name);
    value.unwrap_or_else(|error| panic!("cannot read {name} of the configuration: {error}"))
}

#[cfg(not(target_family = "wasm"))]
#[track_caller]
fn read(name: &str) -> Option<String> {
    match crate::memory::with(|world| world.config.get(name).cloned()) {
        Some(value) => value,
        None => crate::memory::refuse(&format!(
            "read {name} from the manifest, unless `oprc::testing::set_config` has set it"
        )),
    }
}
