//! `oprc class client`: generates a typed client for the callers of a class.

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;
use serde_json::json;

use crate::arguments::address::class_path;
use crate::client::Client;
use crate::client_code::{ClassInterface, python_client, rust_client, typescript_client};
use crate::failure::{Failure, Result, cannot_create};
use crate::project::client_package;
use crate::terminal::output;

/// `oprc class client`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class client Counter --lang python --out client.py")]
pub(crate) struct ClientCodeArgs {
    /// The class
    #[arg(required_unless_present = "vendor")]
    pub(crate) class: Option<ClassName>,
    /// Programming language of the client
    #[arg(long, value_name = "LANG", required_unless_present = "vendor")]
    pub(crate) lang: Option<ClientLanguage>,
    /// File to write, which is replaced if it exists [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
    /// Instead, copy the npm package `oprc-client` into this directory; needs no server
    #[arg(long, value_name = "DIR", conflicts_with_all = ["class", "lang", "out"])]
    pub(crate) vendor: Option<PathBuf>,
}

/// Programming language of a generated client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClientLanguage {
    /// TypeScript: types for the package `oprc-client`
    Ts,
    /// Python with the standard library only
    Python,
    /// Rust with reqwest and serde
    Rust,
}

pub(crate) async fn run(client: &Client, args: ClientCodeArgs) -> Result<()> {
    if let Some(folder) = &args.vendor {
        return vendor(client, folder);
    }
    let (Some(name), Some(language)) = (&args.class, args.lang) else {
        return Err(Failure::Usage(
            "name a class, and its language with --lang".to_owned(),
        ));
    };

    let interface: ClassInterface = client.get(&class_path(name, &[])).read().await?;
    let ClassInterface { class, version, .. } = &interface;
    if interface.methods.is_empty() {
        return Err(Failure::Usage(format!(
            "{class} exports no typed methods, which a client is generated from; call it with `oprc invoke` or HTTP"
        )));
    }
    let code = match language {
        ClientLanguage::Ts => typescript_client(&interface),
        ClientLanguage::Python => python_client(&interface),
        ClientLanguage::Rust => rust_client(&interface),
    };
    let Some(path) = args.out else {
        return output::raw(code.as_bytes());
    };
    let file = path.display().to_string();
    fs::write(&path, code).map_err(cannot_create(&file))?;
    let document = json!({ "class": class, "version": version, "file": file });
    let text = format!("wrote {file}, a client of {class} version {version}");
    client.print(&document, &text)
}

/// Writes the package below `folder`, over an earlier copy.
fn vendor(client: &Client, folder: &Path) -> Result<()> {
    for file in client_package() {
        let path = folder.join(&file.path);
        fs::create_dir_all(path.parent().unwrap_or(folder))
            .and_then(|()| fs::write(&path, &file.text))
            .map_err(cannot_create(path.display()))?;
    }
    let package = folder.join("oprc-client").display().to_string();
    let text = format!("wrote {package}; add it with `npm install file:{package}`");
    client.print(&json!({ "package": package }), &text)
}
