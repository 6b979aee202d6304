//! Gives the values in the `.env` file of a project to its classes, as secrets.
//!
//! The values never enter the environment of this process, so they change neither its settings nor
//! the build.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use oprc_gateway::documents::{Listing, SecretDocument, ValueDocument};
use oprc_types::id::ClassName;
use oprc_types::limits::{CONFIG_VALUES_MAX, MIB};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::env_syntax;
use super::target::Target;
use crate::arguments::address::class_path;
use crate::arguments::input_file;
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::project::SourceFiles;
use crate::terminal::message;

const FILE_NAME: &str = ".env";
const FILE_BYTES_MAX: usize = MIB;
/// Pause between two looks at the file. It is loaded after two equal ones.
const PAUSE: Duration = Duration::from_millis(100);
/// The prefix of this program's own settings. Classes do not get them, because one can be the key
/// of a production server.
const SETTINGS_PREFIX: &str = "OPRC_";
/// The configuration value that lists the secrets of a class that came from the file. It is stored
/// with the class, so that a later session can remove these secrets and keep all others.
const LOADED_NAMES: &str = "OPRC_DEV_ENV_NAMES";

/// The `.env` file of a project, which need not exist.
pub(super) struct EnvFile<'c> {
    path: PathBuf,
    client: &'c Client,
    target: Target,
    /// The state of the file at the last attempt to load it.
    attempted: SourceFiles,
}

impl<'c> EnvFile<'c> {
    pub(super) fn new(dir: &Path, client: &'c Client, target: Target) -> Self {
        Self {
            path: dir.join(FILE_NAME),
            client,
            target,
            attempted: SourceFiles::default(),
        }
    }

    /// Loads the file into the deployed classes after each change, without end.
    pub(super) async fn follow(&mut self, deployed: &watch::Sender<Vec<ClassName>>) -> Infallible {
        loop {
            let before = self.state();
            sleep(PAUSE).await;
            let classes = deployed.borrow().clone();
            if before != self.attempted && before == self.state() && !classes.is_empty() {
                message::print(&format!("\n{FILE_NAME} has changed"));
                self.load(&classes).await;
                deployed.send_modify(|_| ()); // the prompt is printed again
            }
        }
    }

    /// Loads the file into `classes`, and prints the names or the error. If the file is invalid,
    /// the classes keep their values.
    pub(super) async fn load(&mut self, classes: &[ClassName]) {
        let state = self.state();
        if let Err(failure) = self.try_load(classes).await {
            message::failure(&failure, self.client.prints_json);
        }
        self.attempted = state;
    }

    fn state(&self) -> SourceFiles {
        let mut state = SourceFiles::default();
        state.add(self.path.clone());
        state
    }

    async fn try_load(&self, classes: &[ClassName]) -> Result<()> {
        // A folder with this name is a virtual environment of Python.
        let exists = self.path.is_file();
        if !self.target.is_private(self.client).await? {
            if exists {
                message::print(&format!(
                    "warning: {FILE_NAME} is not loaded, because the server is not a development server on this machine\n\
                     hint: set the values with `oprc class secret set`"
                ));
            }
            return Ok(());
        }

        let values = if exists {
            read(&self.path)?
        } else {
            BTreeMap::new()
        };
        let mut removed = BTreeSet::new();
        for class in classes {
            removed.extend(replace_secrets(self.client, class, &values).await?);
        }

        if !values.is_empty() {
            let names = joined(values.keys());
            message::print(&format!("loaded from {FILE_NAME}: {names}"));
        }
        if !removed.is_empty() {
            let names = joined(&removed);
            message::print(&format!("no longer in {FILE_NAME}, and removed: {names}"));
        }
        Ok(())
    }
}

/// Returns the values for the classes, and warns of those that may not do what the user expects.
fn read(path: &Path) -> Result<BTreeMap<String, String>> {
    let refused = |why: String| Failure::Usage(format!("{FILE_NAME} is not loaded: {why}"));
    let text = input_file::bounded_text(path, FILE_BYTES_MAX)?;
    let all = env_syntax::parse(&text).map_err(|error| refused(error.to_string()))?;
    let (settings, values): (BTreeMap<_, _>, BTreeMap<_, _>) = all
        .into_iter()
        .partition(|(name, _)| name.starts_with(SETTINGS_PREFIX));

    // One place is needed for `LOADED_NAMES`.
    let (count, count_max) = (values.len(), CONFIG_VALUES_MAX - 1);
    if count > count_max {
        return Err(refused(format!(
            "it has {count} values; {count_max} are allowed"
        )));
    }
    if !settings.is_empty() {
        message::print(&format!(
            "note: {FILE_NAME} does not change the settings of oprc; ignored: {}",
            joined(settings.keys())
        ));
    }
    for (name, _) in values.iter().filter(|(_, value)| value.contains("${")) {
        message::print(&format!(
            "note: {name} is taken as it is written; {FILE_NAME} does not expand ${{...}}"
        ));
    }
    Ok(values)
}

/// Replaces the secrets of a class that came from the file. Returns the names that it has removed.
async fn replace_secrets(
    client: &Client,
    class: &ClassName,
    values: &BTreeMap<String, String>,
) -> Result<Vec<String>> {
    let config_path = class_path(class, &["config"]);
    let secrets_path = class_path(class, &["secrets"]);
    let config: Listing<ValueDocument> = client.get(&config_path).read().await?;
    let listed = config.items.iter().find(|it| it.name == LOADED_NAMES);
    let listed = listed.map_or("", |it| it.value.as_str());
    if listed.is_empty() && values.is_empty() {
        return Ok(Vec::new());
    }

    // Each secret from the file is listed before it is set and until it is removed, so an
    // interrupted attempt leaves no secret that the next attempt would miss.
    let secrets: Listing<SecretDocument> = client.get(&secrets_path).read().await?;
    let names = secrets.items.into_iter().map(|it| it.name);
    let removed: Vec<_> = names
        .filter(|name| !values.contains_key(name) && listed.split(", ").any(|it| it == name))
        .collect();
    if !removed.is_empty() {
        let changes: BTreeMap<_, _> = removed.iter().map(|name| (name, Value::Null)).collect();
        let request = client.request(Method::PATCH, &secrets_path);
        request.json(&changes).send().await?;
    }
    let names = joined(values.keys());
    if names != listed {
        let change = json!({ LOADED_NAMES: (!names.is_empty()).then_some(&names) });
        let request = client.request(Method::PATCH, &config_path);
        request.json(&change).send().await?;
    }
    if !values.is_empty() {
        let request = client.request(Method::PATCH, &secrets_path);
        request.json(values).send().await?;
    }
    Ok(removed)
}

fn joined<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let names: Vec<_> = names.into_iter().map(String::as_str).collect();
    names.join(", ")
}
