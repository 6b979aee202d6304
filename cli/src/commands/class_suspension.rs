//! `oprc class`: makes a class read-only, or quarantines one of its methods.

use reqwest::Method;

use crate::args::{ClientArgs, SuspensionAction, SuspensionArgs, SuspensionState};
use crate::client::Client;
use crate::failure::Failure;

pub(crate) async fn run(args: SuspensionArgs) -> Result<(), Failure> {
    match args.action {
        SuspensionAction::Upgrade(args) => super::class_upgrade::run(args).await,
        SuspensionAction::ReadOnly(args) => {
            change(
                &args.client,
                &["classes", args.class.as_str(), "read-only"],
                args.state,
            )
            .await
        }
        SuspensionAction::Quarantine(args) => {
            let path = [
                "classes",
                args.class.as_str(),
                "quarantine",
                args.method.as_str(),
            ];
            change(&args.client, &path, args.state).await
        }
    }
}

async fn change(args: &ClientArgs, path: &[&str], state: SuspensionState) -> Result<(), Failure> {
    let client = Client::new(args)?;
    let method = match state {
        SuspensionState::On => Method::PUT,
        SuspensionState::Off => Method::DELETE,
    };
    client.send(client.request(method, path)).await.map(drop)
}
