//! Prints what the methods of the deployed classes print, and why their calls fail.

use futures::future::try_join_all;
use oprc_gateway::documents::LogLineDocument;
use oprc_types::id::ClassName;
use tokio::sync::watch;

use crate::client::Client;
use crate::commands::objects::logs::{self, LogSource};
use crate::terminal::message;

/// Follows the output of the current classes until the sender of `classes` is dropped. Leaves out
/// the failure of the invocation in `reported`.
pub(super) async fn follow(
    mut classes: watch::Receiver<Vec<ClassName>>,
    reported: watch::Receiver<Option<String>>,
    client: &Client,
) {
    loop {
        let current = classes.borrow_and_update().clone();
        let follow_class = async |class: &ClassName| {
            let text = |line: &LogLineDocument| {
                let is_reported =
                    line.stream == "host" && reported.borrow().as_ref() == Some(&line.invocation);
                (!is_reported).then(|| logs::shown(line, current.len() > 1))
            };
            logs::follow(client, LogSource::of_class(class, 0), text).await
        };
        tokio::select! {
            result = try_join_all(current.iter().map(&follow_class)) => if let Err(failure) = result {
                // a class was removed, for example; the next deployment brings it back
                message::failure(&failure, client.prints_json);
            },
            _ = classes.wait_for(|other| *other != current) => continue,
        }
        if classes.changed().await.is_err() {
            return;
        }
    }
}
