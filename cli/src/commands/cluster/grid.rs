//! `oprc cluster grid`: creates, lists, updates and removes grids.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args, Subcommand};
use oprc_gateway::documents::{CreateGridRequest, GridDocument, Listing, UpdateGridRequest};
use oprc_types::access::{ClassPattern, ClassPatterns};
use oprc_types::catalog::Labels;
use oprc_types::id::GridName;
use oprc_types::limits::DEFAULT_GRID_PARTITIONS;
use oprc_types::manifest::Manifest;
use reqwest::Method;

use crate::arguments::class_pattern;
use crate::client::Client;
use crate::failure::Result;
use crate::terminal::output::{self, counted};

#[derive(Debug, Subcommand)]
pub(crate) enum GridCommand {
    /// Create a grid, which classes can name in their manifests
    #[command(
        after_help = "Example:\n  oprc cluster grid create acme --selector tenant=acme --classes 'Acme*'"
    )]
    Create(CreateArgs),
    /// List the grids
    Ls,
    /// Change the hosts, replicas or classes of a grid, while its calls continue
    Update(UpdateArgs),
    /// Remove a grid whose classes have all been purged
    Remove(RemoveArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// Name of the grid
    name: GridName,
    /// Classes that may be deployed to it, such as `Order,Acme*` or `*`
    #[arg(long, value_name = "CLASS", value_delimiter = ',', required = true, value_parser = class_pattern::parse)]
    classes: Vec<ClassPattern>,
    /// Labels that its hosts must have, such as `tenant=acme,disk=ssd` [default: all unreserved
    /// hosts]
    #[arg(long, value_name = "LABELS")]
    selector: Option<Labels>,
    /// Number of partitions, which cannot change later
    #[arg(long, value_name = "COUNT", default_value_t = DEFAULT_GRID_PARTITIONS)]
    partitions: u32,
    /// Replicas of each partition: 1, 3, 5 or 7
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    replicas: u32,
    /// If the grid exists, give it these settings, including the defaults
    #[arg(long)]
    or_update: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("settings").args(["classes", "selector", "replicas"]).required(true).multiple(true))]
pub(crate) struct UpdateArgs {
    /// Name of the grid
    name: GridName,
    /// Classes that may be deployed to it, instead of the present patterns
    #[arg(long, value_name = "CLASS", value_delimiter = ',', value_parser = class_pattern::parse)]
    classes: Option<Vec<ClassPattern>>,
    /// Labels that its hosts must have, or '' for all unreserved hosts
    #[arg(long, value_name = "LABELS")]
    selector: Option<Labels>,
    /// Replicas of each partition: 1, 3, 5 or 7
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u32>,
    /// Confirm a selector that moves the grid from reserved hosts to unreserved hosts
    #[arg(long, requires = "selector")]
    allow_shared: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// Name of the grid
    name: GridName,
    /// Do not wait for the grid's atomic methods and messages, because its hosts are permanently
    /// lost
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(client: &Client, command: GridCommand) -> Result<()> {
    match command {
        GridCommand::Create(args) => create(client, args).await,
        GridCommand::Ls => {
            let grids = read_grids(client).await?;
            client.print(&grids, &table(&grids.items))
        }
        GridCommand::Update(args) => update(client, args).await,
        GridCommand::Remove(RemoveArgs { name, force }) => {
            let request = client.delete(&path(name.as_str()));
            request.switch("force", force).send().await?;
            client.report(&format!("removed grid {name}"))
        }
    }
}

fn path(name: &str) -> [&str; 3] {
    ["cluster", "grids", name]
}

async fn read_grids(client: &Client) -> Result<Listing<GridDocument>> {
    client.get(&["cluster", "grids"]).read().await
}

async fn create(client: &Client, args: CreateArgs) -> Result<()> {
    let name = args.name;
    let selector = args.selector.unwrap_or_default();

    // With other partitions, the creation below reports the conflict.
    let partitions = args.partitions as usize;
    let can_update = |it: &GridDocument| it.name == name.as_str() && it.partitions == partitions;
    if args.or_update && read_grids(client).await?.items.iter().any(can_update) {
        let settings = UpdateArgs {
            name,
            classes: Some(args.classes),
            selector: Some(selector),
            replicas: Some(args.replicas),
            allow_shared: false,
        };
        return update(client, settings).await;
    }

    let body = CreateGridRequest {
        partitions: args.partitions,
        replicas: args.replicas,
        selector: selector.as_slice().to_vec(),
        classes: ClassPatterns::new(args.classes).patterns,
    };
    let request = client.request(Method::PUT, &path(name.as_str()));
    request.json(&body).show(|grid| table(&[grid])).await?;
    client.note(&format!(
        "hint: a class uses it with `grid = \"{name}\"` in its manifest"
    ));
    Ok(())
}

async fn update(client: &Client, args: UpdateArgs) -> Result<()> {
    let body = UpdateGridRequest {
        replicas: args.replicas,
        selector: args.selector.map(|labels| labels.as_slice().to_vec()),
        classes: args.classes.map(|list| ClassPatterns::new(list).patterns),
        allow_shared: args.allow_shared,
    };
    let request = client.request(Method::PATCH, &path(args.name.as_str()));
    request.json(&body).show(|grid| table(&[grid])).await
}

/// Creates the grids that `manifests` name and the server lacks, open to all classes.
///
/// Only for a server that this program has started for development or tests. In a real cluster, a
/// grid without a selector would put a tenant's objects on shared disks.
pub(crate) async fn create_missing(client: &Client, manifests: &[Manifest]) -> Result<()> {
    let named = manifests.iter().filter_map(|it| it.settings.grid.as_ref());
    let mut missing: BTreeSet<&String> = named.collect();
    if missing.is_empty() {
        return Ok(());
    }
    for grid in read_grids(client).await?.items {
        missing.remove(&grid.name);
    }

    let body = CreateGridRequest {
        partitions: DEFAULT_GRID_PARTITIONS,
        replicas: 1,
        selector: Vec::new(),
        classes: vec![ClassPattern::all().to_string()],
    };
    for name in missing {
        let request = client.request(Method::PUT, &path(name));
        request.json(&body).send().await?;
    }
    Ok(())
}

/// A list in the form that `--selector` and `--classes` take.
fn as_argument(items: &[String]) -> String {
    if items.is_empty() {
        return "-".to_owned();
    }
    items.join(",")
}

pub(super) fn table(grids: &[GridDocument]) -> String {
    let row = |grid: &GridDocument| {
        let hosts = grid.hosts.len();
        [
            grid.name.clone(),
            grid.partitions.to_string(),
            grid.replicas.to_string(),
            as_argument(&grid.selector),
            as_argument(&grid.classes),
            grid.deployed.to_string(),
            match grid.leaving_hosts.len() as u64 {
                0 => hosts.to_string(),
                leaving => format!("{hosts}, and still on {}", counted(leaving, "other")),
            },
        ]
    };
    let header = [
        "grid",
        "partitions",
        "replicas",
        "selector",
        "classes",
        "deployed",
        "hosts",
    ];
    output::table(header, grids.iter().map(row))
}
