//! The workloads: their requests, and the classes that handle them.

use oprc_types::id::ClassName;
use serde_json::json;

use super::endpoint::Endpoint;
use super::load::{Target, send_once};
use super::random_requests::{self, create_objects, object_path};
use crate::args::{BenchArgs, Workload};
use crate::call_template::{RequestTemplate, fill};
use crate::client::{Client, JSON, OCTETS, api_url};
use crate::commands::deploy::{self, DeployOptions};
use crate::commands::input_file;
use crate::failure::Failure;

const COUNTER_MANIFEST: &str = "[class]\nreadonly = [\"value\"]\n";
const ACCOUNT_MANIFEST: &str = "[class]\natomic = [\"transfer\"]\n";

/// Balance of a new account, which no measurement uses up.
const BALANCE: u64 = 1_000_000;
pub(super) const INCREMENT: &str = r#"{"by":1}"#;
const TRANSFER: &str = r#"{"to":"$2","amount":1}"#;
/// Exponent of Zipf's law for [`Workload::TransferZipf`].
pub(super) const ZIPF: f64 = 1.5;

/// The body of each request. The bare handler receives the same.
pub(super) fn body(args: &BenchArgs, kind: Workload) -> Vec<u8> {
    match kind {
        Workload::Echo => vec![b'x'; args.payload_bytes as usize],
        Workload::Read => b"{}".to_vec(),
        Workload::Increment | Workload::Hot => INCREMENT.into(),
        Workload::Transfer | Workload::TransferZipf => TRANSFER.into(),
    }
}

/// Deploys the classes if `--guests` names a directory with their components.
pub(super) async fn deploy(args: &BenchArgs) -> Result<(), Failure> {
    let Some(folder) = &args.guests else {
        return Ok(());
    };
    let client = Client::new(&args.client)?;
    let guests: [(&str, &ClassName, Option<&str>); 3] = [
        ("echo.wasm", &args.echo_class, None),
        ("counter.wasm", &args.counter_class, Some(COUNTER_MANIFEST)),
        ("account.wasm", &args.account_class, Some(ACCOUNT_MANIFEST)),
    ];
    for (file, class, manifest) in guests {
        let component = input_file::file(&folder.join(file))?;
        let options = DeployOptions {
            force: true,
            canary: None,
            dry_run: false,
            quiet: true,
        };
        deploy::deploy(
            &client,
            class,
            component,
            manifest.map(str::to_owned),
            options,
        )
        .await?;
    }
    Ok(())
}

/// Creates the accounts that money is transferred between.
pub(super) async fn create_accounts(args: &BenchArgs, endpoint: &Endpoint) -> Result<(), Failure> {
    let path = object_path(args, &args.account_class, "$1", &[]);
    create_objects(
        args,
        endpoint,
        &path,
        &json!({ "balance": BALANCE }).to_string(),
        args.account_count(),
    )
    .await
}

/// The requests of a workload. Creates the objects that it reads.
pub(super) async fn target(
    args: &BenchArgs,
    endpoint: &Endpoint,
    kind: Workload,
) -> Result<Target, Failure> {
    Ok(match kind {
        Workload::Echo => {
            let function = ["classes", args.echo_class.as_str(), "functions", "echo"];
            let url = api_url(&args.client.server, &function);
            let request = endpoint.request("POST", url.path(), OCTETS, &body(args, kind));
            Target::new(endpoint.address, vec![request])
        }
        Workload::Read => {
            // Reads of missing objects are faster.
            let increments = counter_calls(args, endpoint, Workload::Increment);
            send_once(&increments, &args.clients).await?;
            counter_calls(args, endpoint, kind)
        }
        Workload::Increment | Workload::Hot => counter_calls(args, endpoint, kind),
        Workload::Transfer => transfers(args, endpoint, 0.0),
        Workload::TransferZipf => transfers(args, endpoint, ZIPF),
    })
}

/// A call of each counter.
fn counter_calls(args: &BenchArgs, endpoint: &Endpoint, kind: Workload) -> Target {
    let (method, body) = match kind {
        Workload::Read => ("value", "{}"),
        _ => ("increment", INCREMENT),
    };
    let path = object_path(args, &args.counter_class, "bench-$1", &["invoke", method]);
    let call = RequestTemplate::post(path, body.to_owned());
    each_counter(args, endpoint, kind, &call)
}

/// The request for each counter of the workload; `$1` is its number.
pub(super) fn each_counter(
    args: &BenchArgs,
    endpoint: &Endpoint,
    kind: Workload,
    template: &RequestTemplate,
) -> Target {
    let counters = match kind {
        Workload::Hot => 1,
        _ => args.object_count(),
    };
    let request = |number| {
        let path = fill(&template.path, [number; 2]);
        let body = fill(&template.body, [number; 2]);
        endpoint.request(template.method, &path, JSON, body.as_bytes())
    };
    Target::new(endpoint.address, (0..counters).map(request).collect())
}

/// Transfers between two random accounts.
fn transfers(args: &BenchArgs, endpoint: &Endpoint, zipf: f64) -> Target {
    let path = object_path(args, &args.account_class, "$1", &["invoke", "transfer"]);
    let transfer = RequestTemplate::post(path, TRANSFER.to_owned());
    random_requests::target(endpoint, &[transfer], args.account_count(), zipf)
}
