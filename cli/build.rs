//! Copies the project templates to `OUT_DIR`, from where `src/project/template.rs` embeds them.
//!
//! `include_dir!` takes everything in a folder, and does not tell Cargo about new files. A template
//! or an SDK that was built in its place also holds installed packages and build output. So only
//! the entries below are copied, and Cargo watches only them.

use std::path::Path;
use std::{env, fs, io};

/// The files and folders that a new project gets, for each folder in `templates`. The SDKs are
/// symbolic links there.
const CONTENTS: [(&str, &[&str]); 6] = [
    (
        "python",
        &[
            ".gitignore",
            "README.md",
            "app.py",
            "conftest.py",
            "oprc.toml",
            "oprc_sdk",
            "requirements.txt",
            "test_app.py",
        ],
    ),
    (
        "rust",
        &[
            ".gitignore",
            "Cargo.lock",
            "Cargo.toml",
            "README.md",
            "oprc.toml",
            "src",
        ],
    ),
    (
        "rust/vendor/oprc-sdk",
        &["Cargo.toml", "macros", "src", "wit"],
    ),
    (
        "typescript",
        &[
            ".gitignore",
            "README.md",
            "oprc.toml",
            "package-lock.json",
            "package.json",
            "src",
            "test",
            "tsconfig.json",
        ],
    ),
    (
        "typescript/vendor/oprc-client",
        &["bootstrap", "package.json", "src"],
    ),
    (
        "typescript/vendor/oprc-sdk",
        &["bin", "bootstrap", "package.json", "src", "wit"],
    ),
];

/// What tools can leave inside a folder of sources, besides hidden files.
const GENERATED: [&str; 4] = ["__pycache__", "dist", "node_modules", "target"];

fn main() -> io::Result<()> {
    // see .cargo/config.toml
    println!("cargo::rerun-if-env-changed=OPRC_CHECKOUT");

    let out_dir = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    let staged = Path::new(&out_dir).join("templates");
    if staged.exists() {
        fs::remove_dir_all(&staged)?;
    }

    for (folder, entries) in CONTENTS {
        let destination = staged.join(folder);
        fs::create_dir_all(&destination)?;
        for entry in entries {
            let source = Path::new("templates").join(folder).join(entry);
            println!("cargo::rerun-if-changed={}", source.display());
            copy_sources(&source, &destination.join(entry))?;
        }
    }
    Ok(())
}

/// Copies a text file, or a folder without its hidden and generated entries.
fn copy_sources(source: &Path, destination: &Path) -> io::Result<()> {
    if !source.is_dir() {
        let text = fs::read_to_string(source)
            .map_err(|error| io::Error::other(format!("{}: {error}", source.display())))?;
        return fs::write(destination, text);
    }

    fs::create_dir(destination)?;
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        let is_hidden = name.as_encoded_bytes().starts_with(b".");
        if !is_hidden && !GENERATED.iter().any(|generated| name == *generated) {
            copy_sources(&source.join(&name), &destination.join(&name))?;
        }
    }
    Ok(())
}
