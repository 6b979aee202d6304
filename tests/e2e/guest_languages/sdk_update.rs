//! After `oprc update-sdk`, a project that was installed with another SDK builds without a further
//! step.

use std::fs;
use std::path::Path;

use oprc_tests::guests::Project;
use oprc_tests::{oprc, require_program};

use super::projects::{
    Language, NODE_VERSION_CHECK, PYTHON_VERSION_CHECK, build_rust, empty_folder, shell,
};

/// Breaks `files` in the SDK of a new project, updates it, and runs `build` there.
fn update_and_build(language: Language, files: &[&str], build: impl Fn(&Path)) {
    let folder = empty_folder(&format!("update-{language:?}"));
    let project = language.new_project(&folder);
    for file in files {
        fs::write(project.join(file), "of another release").unwrap();
    }

    shell(&project, &format!("{} update-sdk", oprc().display()));
    build(&project);
    for file in files {
        let kept = fs::read_to_string(project.join(".sdk-backups/1").join(file));
        assert_eq!(kept.unwrap(), "of another release");
    }
    fs::remove_dir_all(folder).unwrap();
}

#[test]
#[ignore = "slow"]
fn rust_project_builds() {
    let files = ["vendor/oprc-sdk/wit/odgm.wit"];
    update_and_build(Language::Rust, &files, |project| {
        build_rust(&Project::at(project));
    });
}

#[test]
#[ignore = "needs Node.js"]
fn typescript_project_builds() {
    require_program("node", &["-e", NODE_VERSION_CHECK]);
    let files = [
        "vendor/oprc-sdk/wit/odgm.wit",
        "vendor/oprc-client/src/index.ts",
    ];
    update_and_build(Language::TypeScript, &files, |project| {
        shell(project, "node_modules/.bin/oprc-sdk build --check");
        shell(project, r#"node -e 'import("oprc-client")'"#);
    });
}

#[test]
#[ignore = "needs Python"]
fn python_project_builds() {
    require_program("python3", &["-c", PYTHON_VERSION_CHECK]);
    update_and_build(Language::Python, &["oprc_sdk/wit/odgm.wit"], |project| {
        shell(project, ".venv/bin/python -m oprc_sdk.build");
    });
}
