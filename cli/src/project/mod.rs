//! Guest projects: new ones with their names and files, and the builds of existing ones.
//!
//! Each template in `cli/templates` is a complete project named `my-class`. The binary includes the
//! templates, the SDKs and the WIT package `oprc:odgm`, so `oprc new` works without this
//! repository.

mod assets;
mod build;
mod cargo_output;
mod dev_session;
mod name;
mod sdk_copies;
mod source_files;
mod stale_output;
mod template;

pub(crate) use assets::{add_assets, list_assets};
pub(crate) use build::{
    build_for_deployment, build_for_dev, build_if_changed, is_development_build,
};
pub(crate) use cargo_output::lacks_overflow_checks;
pub(crate) use dev_session::DevSession;
pub(crate) use name::ProjectName;
pub(crate) use sdk_copies::{PackageManager, SdkCopies};
pub(crate) use source_files::SourceFiles;
pub(crate) use stale_output::{StaleOutput, stale_assets, stale_component};
pub(crate) use template::{PYTHON, RUST, TYPESCRIPT, Template, client_package};
