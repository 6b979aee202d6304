//! Implements `wasi:config/store` and `wasi:cli/environment`, which both show the configuration of
//! the class.

use oprc_types::error::Problem;
use wasmtime::component::{HasSelf, Linker};
use wasmtime_wasi::p2::bindings::cli::environment;
use wasmtime_wasi::p3::bindings::cli::environment as async_environment;

use crate::imports::bindings::config::wasi::config::store;
use crate::instance::StoreData;

/// The names of `wasi:config/store`. Its drafts have the same functions; the SDKs of Spin and
/// wasmCloud import those.
const STORE_NAMES: [&str; 4] = [
    "wasi:config/store@0.2.0-rc.1",
    "wasi:config/store@0.2.0-draft",
    "wasi:config/store@0.2.0-draft-2024-09-27",
    "wasi:config/runtime@0.2.0-draft",
];

/// Adds `wasi:config/store` by all its names.
pub(crate) fn add_to_linker(linker: &mut Linker<StoreData>) -> wasmtime::Result<()> {
    for name in STORE_NAMES {
        let mut instance = linker.instance(name)?;
        store::add_to_linker_instance::<StoreData, HasSelf<StoreData>>(&mut instance, |data| data)?;
    }
    Ok(())
}

impl StoreData {
    /// The names and values of the configuration. They stay the same during the run, and in a later
    /// run of the same turn.
    fn config(&mut self) -> Result<&[(String, String)], Problem> {
        let config = match self.config.take() {
            Some(config) => config,
            None => self.read_config()?,
        };
        Ok(self.config.insert(config))
    }

    fn read_config(&self) -> Result<Vec<(String, String)>, Problem> {
        let config = &self.call.config;
        let entries = match self.access.journal() {
            Some(journal) => journal.read_config(&config.entries),
            None => config.entries.clone(),
        };
        config.decrypt(&self.call.class, entries)
    }
}

impl store::Host for StoreData {
    fn get(&mut self, key: String) -> wasmtime::Result<Result<Option<String>, store::Error>> {
        self.note_live_read(&|| format!("config({key:.256})"));
        let config = self.config()?;
        Ok(Ok(config
            .iter()
            .find(|(name, _)| *name == key)
            .map(|(_, value)| value.clone())))
    }

    fn get_all(&mut self) -> wasmtime::Result<Result<Vec<(String, String)>, store::Error>> {
        self.note_live_read(&|| "the configuration".to_owned());
        Ok(Ok(self.config()?.to_vec()))
    }
}

impl async_environment::Host for StoreData {
    fn get_environment(&mut self) -> wasmtime::Result<Vec<(String, String)>> {
        environment::Host::get_environment(self)
    }

    fn get_arguments(&mut self) -> wasmtime::Result<Vec<String>> {
        environment::Host::get_arguments(self)
    }

    fn get_initial_cwd(&mut self) -> wasmtime::Result<Option<String>> {
        environment::Host::initial_cwd(self)
    }
}

impl environment::Host for StoreData {
    fn get_environment(&mut self) -> wasmtime::Result<Vec<(String, String)>> {
        Ok(self.config()?.to_vec())
    }

    fn get_arguments(&mut self) -> wasmtime::Result<Vec<String>> {
        Ok(Vec::new())
    }

    fn initial_cwd(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(None)
    }
}
