//! Reads the folders that `http.assets` names in a manifest, and adds them to a component.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use oprc_host::{AssetFile, with_assets};
use oprc_types::limits::{ASSET_FILES_MAX, COMPONENT_BYTES_MAX, MIB};

use crate::failure::{Failure, Result, cannot_read};

/// The only name with a leading dot that is served (RFC 8615).
const WELL_KNOWN: &str = ".well-known";

/// Returns the component with the files of `folders`, which are relative to `project`. The same
/// files give the same bytes, so an unchanged project is recognised.
///
/// # Errors
/// Those of [`list_assets`]; the result would exceed a limit.
pub(crate) fn add_assets(
    component: Bytes,
    project: &Path,
    folders: &BTreeSet<&str>,
) -> Result<Bytes> {
    if folders.is_empty() {
        return Ok(component);
    }
    let check_size = |bytes: u64| {
        if bytes <= COMPONENT_BYTES_MAX as u64 {
            return Ok(());
        }
        Err(Failure::Usage(format!(
            "the component and its assets have more than {} MiB together, of which the component \
             has {} MiB; serve large files from an object store",
            COMPONENT_BYTES_MAX / MIB,
            component.len().div_ceil(MIB)
        )))
    };

    let mut files = Vec::new();
    let mut bytes = 0;
    for &folder in folders {
        for (path, file) in list_assets(project, folder)? {
            let unreadable = cannot_read(file.display());
            bytes += fs::metadata(&file).map_err(&unreadable)?.len();
            check_size(bytes)?;
            files.push(AssetFile {
                folder: folder.to_owned(),
                path,
                content: fs::read(&file).map_err(&unreadable)?,
            });
        }
    }

    let whole = with_assets(&component, &files);
    check_size(whole.len() as u64)?;
    Ok(whole.into())
}

/// Lists the files of a folder that are served, by their paths within it. Hidden ones are left
/// out.
///
/// # Errors
/// The folder is missing or empty, contains the project, or has too many files; a link leads to
/// something that is not served.
pub(crate) fn list_assets(project: &Path, folder: &str) -> Result<BTreeMap<String, PathBuf>> {
    let refused = |why: &str| Failure::Usage(format!("http.assets = {folder:?} {why}"));
    let resolve = |path: &Path| fs::canonicalize(path).map_err(cannot_read(path.display()));

    let root = project.join(folder);
    if !root.is_dir() {
        return Err(refused(
            "is not a folder; build it first, and name it relative to the manifest",
        ));
    }
    let real_root = resolve(&root)?;
    if resolve(&project.join("."))?.starts_with(&real_root) {
        return Err(refused(
            "would publish the whole project; move the assets into a folder of their own",
        ));
    }

    let mut files = BTreeMap::new();
    let mut dirs = vec![(String::new(), root)];
    while let Some((prefix, dir)) = dirs.pop() {
        let unreadable = cannot_read(dir.display());
        for entry in fs::read_dir(&dir).map_err(&unreadable)? {
            let name = entry.map_err(&unreadable)?.file_name();
            if is_hidden(name.as_ref()) {
                continue;
            }
            let path = format!("{prefix}{}", name.display());
            if name.to_str().is_none() {
                return Err(refused(&format!(
                    "has {path}, which is not UTF-8; rename it"
                )));
            }

            // a circle of links ends here, at the system's limit on the links in one path
            let file = dir.join(name);
            let target = resolve(&file)?;
            if target.strip_prefix(&real_root).map_or(true, is_hidden) {
                return Err(refused(&format!(
                    "has the link {path} to {}, which is hidden or outside the folder; copy what \
                     you want to publish",
                    target.display()
                )));
            }

            if target.is_dir() {
                dirs.push((path + "/", file));
            } else if target.is_file() {
                files.insert(path, file);
            }
        }
        if files.len() > ASSET_FILES_MAX {
            return Err(refused(&format!(
                "has more than {ASSET_FILES_MAX} files; name only the output of the build"
            )));
        }
    }

    if files.is_empty() {
        return Err(refused("has no files; build it first"));
    }
    Ok(files)
}

fn is_hidden(path: &Path) -> bool {
    path.iter()
        .any(|name| name.as_encoded_bytes().starts_with(b".") && name != WELL_KNOWN)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::testing::project;

    fn refusal(project: &Path, folder: &str) -> String {
        let added = add_assets(Bytes::new(), project, &[folder].into());
        added.map(drop).unwrap_err().to_string()
    }

    #[test]
    fn hidden_files_are_left_out_and_inner_links_are_followed() {
        let dir = project(&["web/v1/a", "web/.env", "web/.git/b", "web/.well-known/c"]);
        symlink("v1", dir.path().join("web/latest")).unwrap();
        let files = list_assets(dir.path(), "web").unwrap();
        let paths: Vec<_> = files.into_keys().collect();
        assert_eq!(paths, [".well-known/c", "latest/a", "v1/a"]);
    }

    #[test]
    fn link_that_escapes_or_has_no_end_is_refused() {
        for target in ["../secret", "..", ".env", ".", "missing"] {
            let dir = project(&["secret", "web/a", "web/.env"]);
            symlink(target, dir.path().join("web/alias")).unwrap();
            let error = refusal(dir.path(), "web");
            assert!(error.contains("alias"), "{target}: {error}");
        }
    }

    #[test]
    fn folder_must_be_built_and_apart_from_the_sources() {
        let dir = project(&["oprc.toml", "empty/.gitkeep"]);
        assert!(refusal(dir.path(), "missing").contains("is not a folder"));
        assert!(refusal(dir.path(), "empty").contains("has no files"));
        assert!(refusal(dir.path(), ".").contains("the whole project"));
    }

    #[test]
    fn size_and_number_of_files_are_limited() {
        let dir = project(&["web/0"]);
        let create = |n: usize| fs::File::create(dir.path().join(format!("web/{n}"))).unwrap();
        create(0).set_len(COMPONENT_BYTES_MAX as u64 + 1).unwrap();
        assert!(refusal(dir.path(), "web").contains("more than 64 MiB"));

        for number in 0..ASSET_FILES_MAX {
            create(number);
        }
        list_assets(dir.path(), "web").unwrap();
        create(ASSET_FILES_MAX);
        assert!(refusal(dir.path(), "web").contains("more than 10000 files"));
    }
}
