//! The classes that hold the objects of unit tests. They have the state schemas and the indexes of
//! the project, and no code.

use std::collections::BTreeMap;
use std::path::Path;

use oprc_odgm::{NewRevision, Odgm};
use oprc_types::catalog::{EMPTY_COMPONENT, Index, StateShape};
use oprc_types::clock::now_ms;
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, Digest};
use oprc_types::indexes::fit_indexes_to_state;
use oprc_types::manifest::Manifest;

use crate::commands::deploy::{DEFAULT_MANIFEST, read_manifest};
use crate::failure::{Failure, Result, during};

/// The text of each class's state schema, by the name of the class.
pub(super) type Schemas = BTreeMap<String, String>;

/// The write limits of the classes. A test can build an object with many calls, but the copy takes
/// only a few writes, so the limits of the manifest must not apply.
const WRITE_KIB: u64 = 16 * 1024;
const WRITE_KEYS: u64 = 100_000;

/// What the names of the classes of a world end with.
pub(super) fn suffix(world: u32) -> String {
    format!("--t{world}")
}

/// The name under which the server has a class of a world.
pub(super) fn stored_name(class: &str, world: u32) -> Result<ClassName> {
    ClassName::parse(&format!("{class}{}", suffix(world))).map_err(during("naming a class"))
}

pub(super) fn failure(problem: Problem) -> Failure {
    Failure::Problem(Box::new(problem.into()))
}

/// Deploys the classes of a world. Returns the unique indexes by class.
///
/// The server does not enforce these indexes, because an atomic method may query while two of its
/// objects have the same key.
///
/// # Errors
/// The manifest in `dir` is not valid, or one of its indexes does not fit the state of its class.
pub(super) async fn deploy(
    odgm: &Odgm,
    world: u32,
    dir: &Path,
    schemas: &Schemas,
) -> Result<BTreeMap<String, Vec<Index>>> {
    let path = dir.join(DEFAULT_MANIFEST);
    let manifests = if path.is_file() {
        read_manifest(&path)?.1
    } else {
        Vec::new()
    };
    let version = odgm.catalog().view().version();

    let (mut changes, mut unique) = (Vec::new(), BTreeMap::new());
    for (class, schema) in schemas {
        let state = StateShape::new(1, schema.clone()).map_err(failure)?;
        let mut indexes = indexes_of(class, &manifests, schemas.len());
        fit_indexes_to_state(&mut indexes, Some(&state), version).map_err(failure)?;
        let enforced = indexes.iter().filter(|index| index.is_unique);
        unique.insert(class.clone(), enforced.cloned().collect());
        for index in &mut indexes {
            index.is_unique = false;
        }
        changes.push(revision(stored_name(class, world)?, state, indexes).into());
    }
    let deployed = odgm.catalog().change_classes(changes, now_ms(), &[]);
    deployed.await.map_err(failure)?;
    Ok(unique)
}

/// The indexes that the manifest declares for one of a project's `classes`. The only class of a
/// project can be deployed under any name.
fn indexes_of(class: &str, manifests: &[Manifest], classes: usize) -> Vec<Index> {
    let is_named = |it: &&Manifest| it.name.as_ref().is_some_and(|name| name.as_str() == class);
    let only = manifests.first().filter(|_| classes == 1);
    let manifest = manifests.iter().find(is_named).or(only);
    manifest.map_or_else(Vec::new, |it| it.settings.indexes.clone())
}

fn revision(class: ClassName, state: StateShape, indexes: Vec<Index>) -> NewRevision {
    let mut settings = Manifest::default().settings;
    settings.indexes = indexes;
    settings.limits.write_kib = WRITE_KIB;
    settings.limits.write_keys = WRITE_KEYS;
    NewRevision {
        class,
        digest: Digest::of(EMPTY_COMPONENT),
        settings,
        methods: Vec::new(),
        generic: false,
        serves_http: false,
        doc: String::new(),
        state: Some(state),
        force: false,
        accepted: Vec::new(),
        lose_state: Vec::new(),
        canary: None,
        start: None,
    }
}
