//! `oprc-bench`: measures the rate and the latency of requests to a running server. The comparisons
//! in `tests/bench` use it as their load generator, also for other systems.

mod args;
mod call_template;
mod connection;
mod endpoint;
mod load;
mod measure;
mod open_loop;
mod overload;
mod pipeline;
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

    if let Some(factor) = args.overload.factor {
        report::check(&results)?;
        let rates = results.iter().map(|result| result.total.rate());
        let capacity = rates.fold(0.0, f64::max);
        let result = overload::measure(&args, &target, capacity, factor).await?;
        match args.output {
            Format::Json => println!("{}", result.document()),
            Format::Table => println!("{result}"),
        }
        return Ok(());
    }

    match args.output {
        Format::Json => println!("{}", report::document(&results)),
        Format::Table => println!("{}", report::table(&results)),
    }
    report::check(&results)
}
