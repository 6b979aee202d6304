//! `oprc class client`: generates a typed client for the callers of a class.

use std::fs;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use oprc_types::id::ClassName;
use serde_json::json;

use crate::arguments::address::class_path;
use crate::client::Client;
use crate::client_code::{ClassInterface, python_client, rust_client, typescript_client};
use crate::failure::{Failure, Result, cannot_create};
use crate::terminal::output;

/// `oprc class client`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc class client Counter --lang python --out client.py")]
pub(crate) struct ClientCodeArgs {
    /// The class
    pub(crate) class: ClassName,
    /// Programming language of the client
    #[arg(long, value_name = "LANG")]
    pub(crate) lang: ClientLanguage,
    /// File to write, which is replaced if it exists [default: standard output]
    #[arg(long, value_name = "FILE")]
    pub(crate) out: Option<PathBuf>,
}

/// Programming language of a generated client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ClientLanguage {
    /// TypeScript for browsers, Node.js, Deno and Bun
    Ts,
    /// Python with the standard library only
    Python,
    /// Rust with reqwest and serde
    Rust,
}

pub(crate) async fn run(client: &Client, args: ClientCodeArgs) -> Result<()> {
    let interface: ClassInterface = client.get(&class_path(&args.class, &[])).read().await?;
    let ClassInterface { class, version, .. } = &interface;
    if interface.methods.is_empty() {
        return Err(Failure::Usage(format!(
            "{class} exports no typed methods, which a client is generated from; call it with `oprc invoke` or HTTP"
        )));
    }
    let code = match args.lang {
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
