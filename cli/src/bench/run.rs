//! Runs all measurements of `oprc bench` and prints their results.

use super::bare_handler::BareHandler;
use super::endpoint::Endpoint;
use super::load::Target;
use super::measure::{self, BARE, Load, Measurement, Plan, System};
use super::random_requests::{self, create_objects, object_path};
use super::{peers, report, workload};
use crate::args::{BenchArgs, Format, Workload};
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: BenchArgs) -> Result<(), Failure> {
    let endpoint = Endpoint::resolve(&args.client).await?;
    let plan = Plan::new(&args);
    let results = if args.calls.is_empty() && args.request().is_none() {
        measure_workloads(&args, &endpoint, &plan).await?
    } else {
        measure_requests(&args, &endpoint, &plan).await?
    };
    match args.client.output {
        Format::Json => output::json(&report::document(&args.client.server, &results))?,
        Format::Table if args.peers.is_empty() && args.pids.is_empty() => {
            output::line(&report::table(&results))?;
        }
        Format::Table => output::line(&report::comparison_table(&results))?,
    }
    report::check(&results)
}

async fn measure_workloads(
    args: &BenchArgs,
    endpoint: &Endpoint,
    plan: &Plan,
) -> Result<Vec<Measurement>, Failure> {
    let kinds = workloads(args)?;
    workload::deploy(args).await?;
    let progress = output::step_progress("measuring", (kinds.len() * args.clients.len()) as u64);
    if kinds.contains(&Workload::Transfer) || kinds.contains(&Workload::TransferZipf) {
        progress.set_message(format!("creating {} accounts", args.account_count()));
        workload::create_accounts(args, endpoint).await?;
    }
    // The handler runs on this machine, so it is no baseline for a server on another one.
    let is_local = endpoint.address.ip().is_loopback();
    let bare_handler = if is_local && args.peers.is_empty() {
        Some(BareHandler::start().await?)
    } else {
        None
    };
    let mut results = Vec::new();
    for kind in kinds {
        let server = server(args, workload::target(args, endpoint, kind).await?);
        let mut others = peers::systems(args, kind).await?;
        others.extend(bare_handler.as_ref().map(|handler| System {
            name: BARE,
            load: Load::Http(handler.target(&workload::body(args, kind))),
            pids: handler.pid().into_iter().collect(),
        }));
        for &clients in &args.clients {
            progress.set_message(format!("{kind}, {clients} clients"));
            results
                .push(measure::measure(kind.to_string(), clients, &server, &others, plan).await?);
            progress.inc(1);
        }
    }
    progress.finish_and_clear();
    if let Some(handler) = bare_handler {
        handler.stop().await;
    }
    Ok(results)
}

async fn measure_requests(
    args: &BenchArgs,
    endpoint: &Endpoint,
    plan: &Plan,
) -> Result<Vec<Measurement>, Failure> {
    if let (Some(fields), Some(call)) = (&args.create, args.calls.first()) {
        let path = object_path(args, &call.class, &call.object, &[]);
        create_objects(args, endpoint, &path, fields, args.object_count()).await?;
    }
    let (name, templates) = random_requests::templates(args);
    let target = random_requests::target(endpoint, &templates, args.object_count(), args.zipf);
    let server = server(args, target);
    let mut results = Vec::new();
    for &clients in &args.clients {
        results.push(measure::measure(name.clone(), clients, &server, &[], plan).await?);
    }
    Ok(results)
}

/// The workloads to measure. Fails if a peer has none of them.
fn workloads(args: &BenchArgs) -> Result<Vec<Workload>, Failure> {
    let mut kinds = args.workloads.clone();
    if kinds.is_empty() {
        kinds = Workload::ALL.to_vec();
        kinds.retain(|&kind| args.peers.is_empty() || args.peers.iter().any(|peer| peer.has(kind)));
    }
    for peer in &args.peers {
        if !kinds.iter().any(|&kind| peer.has(kind)) {
            let name = peer.name();
            return Err(Failure::Usage(format!(
                "{name} has none of these workloads; leave them out to measure those that it has"
            )));
        }
    }
    Ok(kinds)
}

fn server(args: &BenchArgs, target: Target) -> System {
    System {
        name: "oprc",
        load: Load::Http(target),
        pids: args.pids_of(0),
    }
}
