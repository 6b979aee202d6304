//! The classes that a command shows if the user names none.

use std::path::Path;

use oprc_types::id::ClassName;

use super::deploy::{DEFAULT_MANIFEST, read_manifest};
use crate::client::{Client, class_names};
use crate::failure::{Failure, Result};

/// Each class costs a request or a stream, so more are not shown without a manifest.
const CLASSES_MAX: usize = 100;

/// The deployed classes of the manifest in the current directory, or without one all that the
/// client can see.
///
/// # Errors
/// There is no such class, or there are too many. The manifest or the classes cannot be read.
pub(super) async fn project_classes(client: &Client) -> Result<Vec<ClassName>> {
    let names = class_names(client).await?;
    let mut classes: Vec<_> = names
        .iter()
        .flat_map(|name| ClassName::parse(name))
        .collect();

    let manifest = Path::new(DEFAULT_MANIFEST);
    if manifest.is_file() {
        let (_, declared) = read_manifest(manifest)?;
        classes.retain(|class| declared.iter().any(|it| it.name.as_ref() == Some(class)));
        if classes.is_empty() {
            return Err(Failure::usage(
                "no class of oprc.toml is deployed; run `oprc deploy`, or name a class",
            ));
        }
    } else if classes.is_empty() {
        return Err(Failure::usage(
            "no class is deployed; `oprc deploy` deploys a project",
        ));
    } else if classes.len() > CLASSES_MAX {
        return Err(Failure::usage(format!(
            "{} classes are deployed; name one, or run this in the directory of a project",
            classes.len()
        )));
    }
    Ok(classes)
}
