//! The configuration and the secrets of the class.

use crate::{IS_COMPONENT, access};

// Adapted from https://github.com/WebAssembly/wasi-config, by the contributors to WASI.
// WASI is published under the W3C Community Contributor License Agreement.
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

/// Returns a value or secret of the class's configuration; none if there is none with this name. A
/// unit test gets the environment variable with this name.
///
/// # Panics
/// If the host cannot read the configuration. This ends the call.
#[track_caller]
pub fn config(name: &str) -> Option<String> {
    if !IS_COMPONENT {
        return std::env::var(name).ok();
    }
    access::note("configuration value", name);
    let value = bindings::wasi::config::store::get(name);
    value.unwrap_or_else(|error| panic!("cannot read {name} of the configuration: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_test_gets_the_environment() {
        assert_eq!(config("CARGO_PKG_NAME").as_deref(), Some("oprc-sdk"));
        assert_eq!(config("OPRC_TEST_ABSENT"), None);
    }
}
