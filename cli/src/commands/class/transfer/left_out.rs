//! Counts the timers and the unfinished work of a class, which an export does not contain.

use oprc_gateway::documents::WorkDocument;
use oprc_types::id::ClassName;
use oprc_types::limits::PAGE_ITEMS_MAX;
use serde::Serialize;

use crate::arguments::address::class_path;
use crate::client::Client;
use crate::terminal::output::counted;

/// What an export leaves out.
#[derive(Default, Serialize)]
pub(super) struct LeftOut {
    timers: u64,
    /// Workflows, tasks, messages and asynchronous calls that have not ended.
    work: u64,
    /// The numbers are lower bounds.
    more: bool,
}

impl LeftOut {
    /// Adds the timers of some objects; `None` if their number is unknown.
    pub(super) fn add_timers(&mut self, timers: Option<u64>) {
        self.timers += timers.unwrap_or(0);
        self.more |= timers.is_none();
    }

    /// Counts the first page of the unfinished work of a class. A failure must not void a complete
    /// export, so it only makes the number unknown.
    pub(super) async fn count_work(&mut self, client: &Client, class: &ClassName) {
        let states = ["pending", "running", "waiting", "retrying", "paused"];
        let request = client
            .get(&class_path(class, &["work"]))
            .query("kind", ["workflow", "task", "message", "call"])
            .query("state", states);
        match request.items::<WorkDocument>(None, PAGE_ITEMS_MAX).await {
            Ok(page) => {
                self.work = page.items.len() as u64;
                self.more |= page.next.is_some();
            }
            Err(_) => self.more = true,
        }
    }

    /// `None` if the export leaves out nothing.
    pub(super) fn warning(&self) -> Option<String> {
        let timers = counted(self.timers, "timer");
        let work = format!("{} of the workflows, tasks, messages and calls", self.work);
        let what = match (self.timers, self.work) {
            (0, 0) if !self.more => return None,
            (0, 0) => "any timers, workflows, tasks and messages".to_owned(),
            (_, 0) => timers,
            (0, _) => work,
            _ => format!("{timers} and {work}"),
        };
        let is_bound = self.more && self.timers + self.work > 0;
        let bound = if is_bound { "at least " } else { "" };
        Some(format!(
            "warning: the export leaves out {bound}{what}, which will not run after an import\n\
             hint: `oprc backup create` and `oprc backup restore` move a cluster with all its work"
        ))
    }
}
