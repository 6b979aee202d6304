//! `oprc class client`: generates a typed client for the callers of a class.

use std::fs;

use serde_json::json;

use crate::args::{ClientCodeArgs, ClientLanguage, Format};
use crate::client::Client;
use crate::client_code::{ClassInterface, python_client, rust_client, typescript_client};
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: ClientCodeArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let response = client.get(&["classes", args.class.as_str()], &[]).await?;
    let interface: ClassInterface = client.parse(&response.body)?;
    let ClassInterface {
        class,
        version,
        methods,
        ..
    } = &interface;
    if methods.is_empty() {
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
    fs::write(&path, code).map_err(|source| Failure::Create {
        what: file.clone(),
        source,
    })?;
    match args.client.output {
        Format::Table => output::line(&format!(
            "wrote {file}, a client of {class} version {version}"
        )),
        Format::Json => output::json(&json!({ "class": class, "version": version, "file": file })),
    }
}
