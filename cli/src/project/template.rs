//! The templates, and the files of a project that is made from one.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use include_dir::{Dir, include_dir};

use super::name::ProjectName;

/// A file of a new project.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProjectFile {
    /// Relative path, with slashes.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl ProjectFile {
    /// Creates the file below `root`, with its folders. A script becomes executable: npm does that
    /// only when it first installs a package, and not after an update of its files.
    ///
    /// # Errors
    /// It exists, or cannot be written.
    pub(crate) fn create_in(&self, root: &Path) -> io::Result<()> {
        let path = root.join(&self.path);
        fs::create_dir_all(path.parent().unwrap_or(root))?;

        let is_script = self.text.starts_with("#!/");
        let mode = if is_script { 0o777 } else { 0o666 };
        let mut options = File::options();
        options.write(true).create_new(true).mode(mode);
        options.open(path)?.write_all(self.text.as_bytes())
    }
}

/// A project for one programming language.
pub(crate) struct Template {
    /// The copy of a folder in `cli/templates` that `build.rs` has made.
    folder: Dir<'static>,
    /// The commands that prepare, test and build the project. The last one builds it, also for
    /// `oprc dev`: see `build` in the template's `oprc.toml`.
    pub(crate) commands: &'static [&'static str],
}

impl Template {
    /// The files of a project with this name, in the order of their paths.
    pub(crate) fn files(&self, name: &ProjectName) -> Vec<ProjectFile> {
        let mut files = files_in(&self.folder);
        for file in &mut files {
            file.text = name.fill(&file.text);
        }
        files
    }

    /// The files in one of its folders, with paths that are relative to that.
    pub(super) fn files_below(&self, folder: &str) -> Vec<ProjectFile> {
        let prefix = format!("{folder}/");
        let below = files_in(&self.folder).into_iter().filter_map(|file| {
            let path = file.path.strip_prefix(&prefix)?.to_owned();
            Some(ProjectFile { path, ..file })
        });
        below.collect()
    }

    /// The text of one of its files.
    pub(super) fn text(&self, path: &str) -> Option<&str> {
        self.folder.get_file(path)?.contents_utf8()
    }
}

/// The files of the npm package `oprc-client`, whose paths begin with this name.
pub(crate) fn client_package() -> Vec<ProjectFile> {
    let mut files = TYPESCRIPT.files_below("vendor");
    files.retain(|file| file.path.starts_with("oprc-client/"));
    files
}

fn files_in(root: &Dir<'static>) -> Vec<ProjectFile> {
    let mut files = Vec::new();
    let mut folders = vec![root];
    while let Some(folder) = folders.pop() {
        folders.extend(folder.dirs());
        files.extend(folder.files().map(|file| ProjectFile {
            path: file.path().display().to_string(),
            // `build.rs` has checked that each file is UTF-8.
            text: String::from_utf8_lossy(file.contents()).into_owned(),
        }));
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

pub(crate) static RUST: Template = Template {
    folder: include_dir!("$OUT_DIR/templates/rust"),
    commands: &["cargo test", "cargo build --target wasm32-wasip2 --release"],
};

pub(crate) static TYPESCRIPT: Template = Template {
    folder: include_dir!("$OUT_DIR/templates/typescript"),
    commands: &["npm install", "npm test", "npm run build"],
};

pub(crate) static PYTHON: Template = Template {
    folder: include_dir!("$OUT_DIR/templates/python"),
    commands: &[
        "python3 -m venv .venv",
        ". .venv/bin/activate",
        "pip install -r requirements.txt",
        "python -m pytest",
        "python -m oprc_sdk.build",
    ],
};

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;

    use super::*;
    use oprc_types::manifest::Manifest;

    static TEMPLATES: [(&str, &Template); 3] = [
        ("rust", &RUST),
        ("typescript", &TYPESCRIPT),
        ("python", &PYTHON),
    ];

    fn created(template: &Template) -> Vec<ProjectFile> {
        template.files(&ProjectName::parse("page-hits").unwrap())
    }

    fn text<'f>(files: &'f [ProjectFile], path: &str) -> &'f str {
        &files.iter().find(|file| file.path == path).unwrap().text
    }

    #[test]
    fn template_name_is_replaced_everywhere() {
        for (_, template) in TEMPLATES {
            for file in created(template) {
                for mark in ["my-class", "my_class", "MyClass"] {
                    assert!(!file.text.contains(mark), "{mark} in {}", file.path);
                }
            }
        }
    }

    #[test]
    fn manifest_names_the_class_and_the_built_component() {
        let components = [
            "target/wasm32-wasip2/release/page_hits.wasm",
            "target/page-hits.wasm",
            "target/page_hits.wasm",
        ];
        for ((_, template), component) in TEMPLATES.into_iter().zip(components) {
            let manifest = Manifest::parse(text(&created(template), "oprc.toml")).unwrap();
            assert_eq!(manifest.name.unwrap().as_str(), "PageHits");
            assert_eq!(manifest.component.unwrap(), Path::new(component));
            // the manifest runs this script of package.json without npm
            let command = template.commands.last().unwrap();
            let command = command.replace("npm run build", "oprc-sdk build --check");
            let build = manifest.build.unwrap();
            assert!(build.trim_end().ends_with(&command), "{build}");
        }
        let package: serde_json::Value =
            serde_json::from_str(text(&created(&TYPESCRIPT), "package.json")).unwrap();
        assert_eq!(package["scripts"]["build"], "oprc-sdk build --check");
    }

    #[test]
    fn cargo_package_is_locked_under_its_name() {
        let files = created(&RUST);
        let cargo: toml::Table = text(&files, "Cargo.toml").parse().unwrap();
        assert_eq!(cargo["package"]["name"].as_str(), Some("page-hits"));
        let lock: toml::Table = text(&files, "Cargo.lock").parse().unwrap();
        let locked = |name: &str| {
            lock["package"]
                .as_array()
                .unwrap()
                .iter()
                .any(|package| package["name"].as_str() == Some(name))
        };
        assert!(locked("page-hits") && locked("oprc-sdk-macros"));
    }

    #[test]
    fn project_has_all_files_of_its_template() {
        // what builds and tests leave, and the parts of an SDK that are for its development
        let other = [
            "target",
            "node_modules",
            "__pycache__",
            ".venv",
            ".pytest_cache",
            ".mypy_cache",
            ".ruff_cache",
        ];
        let other_in_sdk = [
            "oprc-client/test",
            "oprc-client/tsconfig.json",
            "oprc-client/typedoc.json",
            "oprc-client/README.md",
            "oprc-sdk/test",
            "oprc-sdk/tsconfig.json",
            "oprc-sdk/typedoc.json",
            "oprc-sdk/README.md",
            "oprc-sdk/LICENSE",
            "oprc-sdk/Cargo.lock",
        ];
        for (name, template) in TEMPLATES {
            let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("templates")
                .join(name);
            let mut expected = BTreeSet::new();
            let mut folders = vec![folder.clone()];
            while let Some(next) = folders.pop() {
                for entry in std::fs::read_dir(next).unwrap() {
                    let path = entry.unwrap().path();
                    if other
                        .iter()
                        .chain(&other_in_sdk)
                        .any(|name| path.ends_with(name))
                    {
                        continue;
                    }
                    if path.is_dir() {
                        folders.push(path);
                    } else {
                        expected.insert(
                            path.strip_prefix(&folder)
                                .unwrap()
                                .to_str()
                                .unwrap()
                                .to_owned(),
                        );
                    }
                }
            }
            let files = created(template);
            let paths: BTreeSet<_> = files.iter().map(|file| file.path.clone()).collect();
            assert_eq!((paths.len(), &paths), (files.len(), &expected));
        }
    }

    #[test]
    fn readme_lists_the_commands() {
        for (_, template) in TEMPLATES {
            let files = created(template);
            let commands = template.commands.join("\n");
            assert!(
                text(&files, "README.md").contains(&format!("\n{commands}\noprc deploy\n")),
                "{commands}"
            );
        }
    }
}
