//! `oprc class upgrade`: runs a turn that only upgrades the state on each object of a class.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use oprc_types::catalog::UPGRADE_METHOD;
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::PAGE_ITEMS_MAX;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::pagination::Page;
use crate::args::{ClassUpgradeArgs, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::{message, output};

/// Objects that are upgraded at the same time. Few, so that the calls of users keep most of the hosts.
const CONCURRENT_OBJECTS: usize = 8;
/// How long a request is repeated while the server restarts, elects a leader or is overloaded.
const RETRY_TIME: Duration = Duration::from_mins(1);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The part of a class's description that is needed here.
#[derive(Deserialize)]
struct Described {
    state_version: Option<u32>,
}

/// An item of the listing of objects.
#[derive(Deserialize)]
struct Listed {
    id: String,
}

/// The state version of a deployed class. `None` if it does not declare its state.
pub(super) async fn state_version(
    client: &Client,
    class: &ClassName,
) -> Result<Option<u32>, Failure> {
    let response = client.get(&["classes", class.as_str()], &[]).await?;
    Ok(client.parse::<Described>(&response.body)?.state_version)
}

pub(super) async fn run(args: ClassUpgradeArgs) -> Result<(), Failure> {
    let (client, class) = (&Client::new(&args.client)?, args.class.as_str());
    let is_json = args.client.output == Format::Json;
    let version = state_version(client, &args.class).await?.ok_or_else(|| {
        Failure::Usage(format!(
            "{class} does not declare its state, so there is nothing to upgrade"
        ))
    })?;
    let (mut upgraded, mut failed) = (0_u64, 0_u64);
    let mut cursor = args.cursor;
    loop {
        let path = ["classes", class, "objects"];
        let page =
            retried(|| Page::collect(client, &path, &[], cursor.clone(), PAGE_ITEMS_MAX)).await?;
        let turns = page.items.iter().map(async |item| {
            let Listed { id } = client.parse(item.get().as_bytes())?;
            let path = ["classes", class, "objects", &id, "invoke", UPGRADE_METHOD];
            let result = retried(|| client.send(client.request(Method::POST, &path))).await;
            result.map_err(|failure| failure.of_object(ObjectId::parse(&id).ok().as_ref()))
        });
        let mut turns = stream::iter(turns).buffer_unordered(CONCURRENT_OBJECTS);
        while let Some(result) = turns.next().await {
            match result {
                Ok(_) => upgraded += 1,
                Err(failure) if concerns_one_object(&failure) => {
                    failure.print(is_json);
                    failed += 1;
                }
                Err(failure) => return Err(failure),
            }
        }
        let Some(next) = &page.next else { break };
        message::print(&format!(
            "{upgraded} objects so far; to continue from here: --cursor {next}"
        ));
        cursor = Some(next.clone());
    }
    if is_json {
        output::json(&json!({ "state_version": version, "upgraded": upgraded, "failed": failed }))?;
    } else {
        let objects = if upgraded == 1 { "object" } else { "objects" };
        output::line(&format!(
            "{upgraded} {objects} of {class} checked and at the state version {version}"
        ))?;
    }
    match failed {
        0 => Ok(()),
        _ => Err(Failure::NotUpgraded(failed)),
    }
}

/// Repeats a request while it fails for a passing reason. An upgrade that runs twice changes nothing the second time.
async fn retried<T, F: Future<Output = Result<T, Failure>>>(
    request: impl Fn() -> F,
) -> Result<T, Failure> {
    let end = Instant::now() + RETRY_TIME;
    loop {
        match request().await {
            Err(failure) if is_passing(&failure) && Instant::now() < end => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

fn is_passing(failure: &Failure) -> bool {
    match failure {
        Failure::Problem(problem) => matches!(
            problem.member("code"),
            "unavailable" | "no-quorum" | "overloaded" | "deadline"
        ),
        Failure::Unreachable { .. } | Failure::Transport { .. } => true,
        _ => false,
    }
}

/// Whether the upgrades of other objects can still succeed.
fn concerns_one_object(failure: &Failure) -> bool {
    let Failure::Problem(problem) = failure else {
        return false;
    };
    let code = problem.member("code");
    !is_passing(failure)
        && !matches!(
            code,
            "unauthenticated" | "denied" | "not-found" | "suspended" | "disk-full"
        )
}
