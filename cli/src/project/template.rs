//! The templates, and the files of a project that is made from one.

use super::name::ProjectName;

/// A file of a new project.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ProjectFile {
    /// Relative path, with slashes.
    pub(crate) path: &'static str,
    pub(crate) text: String,
}

/// A project for one programming language.
pub(crate) struct Template {
    /// Path and text of each file.
    files: &'static [(&'static str, &'static str)],
    /// The commands that prepare, test and build the project. The last one builds it, also for `oprc dev`: see `build` in the
    /// template's `oprc.toml`.
    pub(crate) commands: &'static [&'static str],
}

impl Template {
    /// The files of a project with this name.
    pub(crate) fn files(&self, name: &ProjectName) -> Vec<ProjectFile> {
        self.files
            .iter()
            .map(|&(path, text)| ProjectFile {
                path,
                text: name.fill(text),
            })
            .collect()
    }
}

/// Files of a folder in `cli/templates`. There, the SDK and the package `oprc:odgm` are symbolic links.
macro_rules! files {
    ($folder:literal: $($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!("../../templates/", $folder, "/", $path)))),*]
    };
}

pub(crate) const RUST: Template = Template {
    files: files!["rust":
        ".gitignore",
        "Cargo.lock",
        "Cargo.toml",
        "README.md",
        "oprc.toml",
        "src/lib.rs",
        "tests/server.rs",
        "vendor/oprc-sdk/Cargo.toml",
        "vendor/oprc-sdk/src/bytes.rs",
        "vendor/oprc-sdk/src/class.rs",
        "vendor/oprc-sdk/src/config.rs",
        "vendor/oprc-sdk/src/event.rs",
        "vendor/oprc-sdk/src/field.rs",
        "vendor/oprc-sdk/src/field_list.rs",
        "vendor/oprc-sdk/src/field_map.rs",
        "vendor/oprc-sdk/src/http.rs",
        "vendor/oprc-sdk/src/json.rs",
        "vendor/oprc-sdk/src/lib.rs",
        "vendor/oprc-sdk/src/object.rs",
        "vendor/oprc-sdk/src/query.rs",
        "vendor/oprc-sdk/src/socket.rs",
        "vendor/oprc-sdk/src/state.rs",
        "vendor/oprc-sdk/src/storage.rs",
        "vendor/oprc-sdk/src/task.rs",
        "vendor/oprc-sdk/src/testing.rs",
        "vendor/oprc-sdk/src/workflow.rs",
        "vendor/oprc-sdk/wit/odgm.wit",
        "wit/deps/odgm/odgm.wit",
        "wit/world.wit",
    ],
    commands: &["cargo test", "cargo build --target wasm32-wasip2 --release"],
};

pub(crate) const TYPESCRIPT: Template = Template {
    files: files!["typescript":
        ".gitignore",
        "README.md",
        "oprc.toml",
        "package-lock.json",
        "package.json",
        "src/index.ts",
        "test/index.test.ts",
        "test/tsconfig.json",
        "tsconfig.json",
        "vendor/oprc-sdk/bin/bundle.js",
        "vendor/oprc-sdk/bin/compiler.js",
        "vendor/oprc-sdk/bin/componentize.js",
        "vendor/oprc-sdk/bin/declaration.js",
        "vendor/oprc-sdk/bin/derived_world.js",
        "vendor/oprc-sdk/bin/instrument.js",
        "vendor/oprc-sdk/bin/intl.js",
        "vendor/oprc-sdk/bin/oprc-sdk.js",
        "vendor/oprc-sdk/bin/platform.js",
        "vendor/oprc-sdk/bin/project.js",
        "vendor/oprc-sdk/bin/schema.js",
        "vendor/oprc-sdk/bin/sdk_uses.js",
        "vendor/oprc-sdk/bin/world_types.js",
        "vendor/oprc-sdk/bin/written_world.js",
        "vendor/oprc-sdk/globals.d.ts",
        "vendor/oprc-sdk/index.d.ts",
        "vendor/oprc-sdk/package.json",
        "vendor/oprc-sdk/src/calls.js",
        "vendor/oprc-sdk/src/component.js",
        "vendor/oprc-sdk/src/context.js",
        "vendor/oprc-sdk/src/declaration.js",
        "vendor/oprc-sdk/src/errors.js",
        "vendor/oprc-sdk/src/field_list.js",
        "vendor/oprc-sdk/src/field_map.js",
        "vendor/oprc-sdk/src/host.js",
        "vendor/oprc-sdk/src/index.js",
        "vendor/oprc-sdk/src/intl/collator.js",
        "vendor/oprc-sdk/src/intl/formats.js",
        "vendor/oprc-sdk/src/intl/namespace.js",
        "vendor/oprc-sdk/src/intl/without_ranges.js",
        "vendor/oprc-sdk/src/json.js",
        "vendor/oprc-sdk/src/names.js",
        "vendor/oprc-sdk/src/node/buffer.js",
        "vendor/oprc-sdk/src/node/callback.js",
        "vendor/oprc-sdk/src/node/crypto.js",
        "vendor/oprc-sdk/src/node/process.js",
        "vendor/oprc-sdk/src/node/timers_promises.js",
        "vendor/oprc-sdk/src/node/util.js",
        "vendor/oprc-sdk/src/node/zlib.js",
        "vendor/oprc-sdk/src/outcome.js",
        "vendor/oprc-sdk/src/query.js",
        "vendor/oprc-sdk/src/run.js",
        "vendor/oprc-sdk/src/runtime/console.js",
        "vendor/oprc-sdk/src/runtime/failure.js",
        "vendor/oprc-sdk/src/runtime/globals.js",
        "vendor/oprc-sdk/src/runtime/missing.js",
        "vendor/oprc-sdk/src/runtime/stack.js",
        "vendor/oprc-sdk/src/runtime/with_promises.js",
        "vendor/oprc-sdk/src/runtime/without_promises.js",
        "vendor/oprc-sdk/src/state.js",
        "vendor/oprc-sdk/src/testing.js",
        "vendor/oprc-sdk/src/values.js",
        "vendor/oprc-sdk/src/web/algorithms.js",
        "vendor/oprc-sdk/src/web/atomics.js",
        "vendor/oprc-sdk/src/web/clone.js",
        "vendor/oprc-sdk/src/web/compression.js",
        "vendor/oprc-sdk/src/web/crypto.js",
        "vendor/oprc-sdk/src/web/encoding.js",
        "vendor/oprc-sdk/src/web/events.js",
        "vendor/oprc-sdk/src/web/fetch.js",
        "vendor/oprc-sdk/src/web/files.js",
        "vendor/oprc-sdk/src/web/headers.js",
        "vendor/oprc-sdk/src/web/legacy_encodings.js",
        "vendor/oprc-sdk/src/web/messages.js",
        "vendor/oprc-sdk/src/web/public_keys.js",
        "vendor/oprc-sdk/src/web/streams.js",
        "vendor/oprc-sdk/src/web/subtle.js",
        "vendor/oprc-sdk/src/web/timers.js",
        "vendor/oprc-sdk/src/web/url.js",
        "vendor/oprc-sdk/src/web/url_pattern.js",
        "vendor/oprc-sdk/src/wit.js",
        "vendor/oprc-sdk/src/workflow.js",
        "vendor/oprc-sdk/testing.d.ts",
        "vendor/oprc-sdk/wit/cli.wit",
        "vendor/oprc-sdk/wit/clocks.wit",
        "vendor/oprc-sdk/wit/component.wit",
        "vendor/oprc-sdk/wit/config.wit",
        "vendor/oprc-sdk/wit/http.wit",
        "vendor/oprc-sdk/wit/io.wit",
        "vendor/oprc-sdk/wit/odgm.wit",
        "vendor/oprc-sdk/wit/random.wit",
    ],
    commands: &["npm install", "npm test", "npm run build"],
};

pub(crate) const PYTHON: Template = Template {
    files: files!["python":
        ".gitignore",
        "README.md",
        "app.py",
        "conftest.py",
        "oprc.toml",
        "oprc_sdk/__init__.py",
        "oprc_sdk/build.py",
        "oprc_sdk/calls.py",
        "oprc_sdk/classes.py",
        "oprc_sdk/codec.py",
        "oprc_sdk/component.py",
        "oprc_sdk/composite_codecs.py",
        "oprc_sdk/context.py",
        "oprc_sdk/declarations.py",
        "oprc_sdk/development.py",
        "oprc_sdk/errors.py",
        "oprc_sdk/exchange.py",
        "oprc_sdk/field_list.py",
        "oprc_sdk/field_map.py",
        "oprc_sdk/hints.py",
        "oprc_sdk/host.py",
        "oprc_sdk/http.py",
        "oprc_sdk/json_text.py",
        "oprc_sdk/lazy_table.py",
        "oprc_sdk/methods.py",
        "oprc_sdk/names.py",
        "oprc_sdk/outcomes.py",
        "oprc_sdk/packages.py",
        "oprc_sdk/patched_sources.py",
        "oprc_sdk/py.typed",
        "oprc_sdk/pytest_plugin.py",
        "oprc_sdk/query.py",
        "oprc_sdk/runtime/__init__.py",
        "oprc_sdk/runtime/adapters.py",
        "oprc_sdk/runtime/bundle.py",
        "oprc_sdk/runtime/event_loop.py",
        "oprc_sdk/runtime/failures.py",
        "oprc_sdk/runtime/files.py",
        "oprc_sdk/runtime/http_client.py",
        "oprc_sdk/runtime/http_core.py",
        "oprc_sdk/runtime/http_transport.py",
        "oprc_sdk/runtime/native.py",
        "oprc_sdk/runtime/refusals.py",
        "oprc_sdk/runtime/tls.py",
        "oprc_sdk/scalar_codecs.py",
        "oprc_sdk/socket.py",
        "oprc_sdk/state.py",
        "oprc_sdk/tasks.py",
        "oprc_sdk/testing.py",
        "oprc_sdk/triggers.py",
        "oprc_sdk/values.py",
        "oprc_sdk/wasm.py",
        "oprc_sdk/wit/clocks.wit",
        "oprc_sdk/wit/config.wit",
        "oprc_sdk/wit/http.wit",
        "oprc_sdk/wit/io.wit",
        "oprc_sdk/wit/odgm.wit",
        "oprc_sdk/wit_values.py",
        "oprc_sdk/workflows.py",
        "requirements.txt",
        "test_app.py",
    ],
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
    use std::path::Path;

    use super::*;
    use oprc_types::manifest::Manifest;

    const TEMPLATES: [(&str, &Template); 3] = [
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
        assert!(locked("page-hits") && locked("wit-bindgen"));
    }

    #[test]
    fn project_has_all_files_of_its_template() {
        // what builds and tests leave, and the parts of an SDK that are for its development
        let other = [
            "target",
            "node_modules",
            "types",
            "__pycache__",
            ".venv",
            ".pytest_cache",
        ];
        let other_in_sdk = [
            "oprc-sdk/test",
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
            let paths: BTreeSet<_> = files.iter().map(|file| file.path.to_owned()).collect();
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
