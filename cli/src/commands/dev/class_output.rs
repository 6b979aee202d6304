//! Prints what the methods of the deployed classes print, and why their calls fail.

use futures::future::try_join_all;
use oprc_types::id::ClassName;
use tokio::sync::watch;

use crate::args::{ClientArgs, Format, LogsArgs};
use crate::commands::logs::{self, Line};

/// Follows the output of the current classes until the sender of `classes` is dropped. Leaves out the failure of the
/// invocation in `reported`.
pub(super) async fn follow(
    mut classes: watch::Receiver<Vec<ClassName>>,
    reported: watch::Receiver<Option<String>>,
    client: &ClientArgs,
) {
    loop {
        let current = classes.borrow_and_update().clone();
        let follow_class = async |class: &ClassName| {
            let args = LogsArgs {
                class: class.clone(),
                object: None,
                tail: 0,
                follow: true,
                client: client.clone(),
            };
            let text = |line: &Line| {
                let is_reported = reported
                    .borrow()
                    .as_ref()
                    .is_some_and(|id| line.is_failure_of(id));
                (!is_reported).then(|| line.shown((current.len() > 1).then_some(class)))
            };
            logs::follow(&args, text).await
        };
        tokio::select! {
            result = try_join_all(current.iter().map(&follow_class)) => if let Err(failure) = result {
                // a class was removed, for example; the next deployment brings it back
                failure.print(client.output == Format::Json);
            },
            _ = classes.wait_for(|other| *other != current) => continue,
        }
        if classes.changed().await.is_err() {
            return;
        }
    }
}
