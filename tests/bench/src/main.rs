//! `oprc-bench`: measures the rate and the latency of requests to a running server. The comparisons
//! in `tests/bench` use it as their load generator, also for other systems.

mod args;
mod call_template;
mod connection;
mod endpoint;
mod load;
mod measure;
mod processor_time;
mod random_requests;
mod report;

use std::process::ExitCode;

use clap::Parser as _;
use mimalloc::MiMalloc;

use crate::args::{BenchArgs, Format};
use crate::endpoint::Endpoint;
use crate::measure::measure;
use crate::random_requests::{create_objects, object_path};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[tokio::main]
async fn main() -> ExitCode {
    match run(BenchArgs::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: BenchArgs) -> Result<(), String> {
    let endpoint = Endpoint::resolve(&args).await?;
    if let (Some(fields), Some(call)) = (&args.create, args.calls.first()) {
        let path = object_path(&args, &call.class, &call.object, &[]);
        create_objects(&args, &endpoint, &path, fields).await?;
    }
    let target = random_requests::target(&args, &endpoint);
    let mut results = Vec::new();
    for &clients in &args.clients {
        results.push(measure(&args, &target, clients).await?);
    }
    match args.output {
        Format::Json => println!("{}", report::document(&results)),
        Format::Table => println!("{}", report::table(&results)),
    }
    report::check(&results)
}
