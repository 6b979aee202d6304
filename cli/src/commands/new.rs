//! `oprc new`: creates a guest project in a new directory.

use std::fs;
use std::path::Path;

use clap::{Args, ValueEnum};
use serde_json::json;

use crate::failure::{Result, cannot_create};
use crate::project::{self, ProjectName, Template};
use crate::terminal::output::{self, Format};

/// `oprc new`.
#[derive(Debug, Args)]
pub(crate) struct NewArgs {
    /// Name of the project and its directory, such as `my-counter` for the class `MyCounter`
    ///
    /// A name has lowercase letters, digits and single hyphens between them.
    pub(crate) name: ProjectName,
    /// Programming language
    #[arg(long, value_name = "LANG", default_value = "rust")]
    pub(crate) lang: Language,
    /// Output format
    #[arg(
        long,
        env = "OPRC_OUTPUT",
        value_name = "FORMAT",
        default_value = "table"
    )]
    pub(crate) output: Format,
}

/// Programming language of a new project.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Language {
    /// Rust, built with plain cargo
    Rust,
    /// TypeScript, built with npm
    Ts,
    /// Python, built with pip
    Python,
}

pub(crate) fn run(args: &NewArgs) -> Result<()> {
    let NewArgs { name, lang, output } = args;
    let template = match lang {
        Language::Rust => &project::RUST,
        Language::Ts => &project::TYPESCRIPT,
        Language::Python => &project::PYTHON,
    };
    let files = template.files(name);
    let folder = Path::new(name.as_str());

    // fails if the directory exists, so that no file is overwritten
    fs::create_dir(folder).map_err(cannot_create(name))?;
    for file in &files {
        if let Err(source) = file.create_in(folder) {
            // removes the incomplete project; the first error is the one to report
            let _ = fs::remove_dir_all(folder);
            return Err(cannot_create(folder.join(&file.path).display())(source));
        }
    }
    match output {
        Format::Table => output::line(&next_steps(name, template)),
        Format::Json => {
            let files: Vec<_> = files.iter().map(|file| &file.path).collect();
            output::json(&json!({ "name": name.as_str(), "class": name.class(), "files": files }))
        }
    }
}

fn next_steps(name: &ProjectName, template: &Template) -> String {
    let class = name.class();
    let commands = template.commands.join("\n  ");
    format!(
        "created {name}/ with the class {class}; next steps:\n\n  cd {name}\n  {commands}\n  oprc up &    # unless a server is running\n  oprc deploy\n  \
         oprc invoke {class}/alice increment '{{\"by\": 5}}'"
    )
}
