//! Runs all measurements of `oprc bench` and prints their results.

use super::endpoint::Endpoint;
use super::measure::measure;
use super::random_requests::{self, create_objects, object_path};
use super::report;
use crate::args::{BenchArgs, Format};
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: BenchArgs) -> Result<(), Failure> {
    let endpoint = Endpoint::resolve(&args.client).await?;
    if let (Some(fields), Some(call)) = (&args.create, args.calls.first()) {
        let path = object_path(&args, &call.class, &call.object, &[]);
        create_objects(&args, &endpoint, &path, fields).await?;
    }
    let target = random_requests::target(&args, &endpoint);
    let mut results = Vec::new();
    for &clients in &args.clients {
        results.push(measure(&args, &target, clients).await?);
    }
    match args.client.output {
        Format::Json => output::json(&report::document(&results))?,
        Format::Table => output::line(&report::table(&results))?,
    }
    report::check(&results)
}
