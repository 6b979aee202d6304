//! Drives a walk over all objects of a class, one request for each step, with a progress bar.

use std::time::Duration;

use indicatif::ProgressBar;
use oprc_gateway::documents::{WalkRequest, WalkStep};
use oprc_types::id::ClassName;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};

use super::{Client, parse_json, retried};
use crate::arguments::address::class_path;
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// How long a step is repeated while the server restarts, elects a leader or is overloaded.
pub(crate) const RETRY_TIME: Duration = Duration::from_mins(1);

/// An object that a walk has found.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct WalkItem {
    pub(crate) id: String,
    pub(crate) version: u64,
    /// The requested fields whose values are JSON, as an object.
    pub(crate) fields: Box<RawValue>,
    /// The other requested fields in base64, as an object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes: Option<Box<RawValue>>,
}

/// A walk between two steps. Dropping it removes its progress bar.
pub(crate) struct Walk<'c> {
    steps: Steps<'c>,
    progress: ClassProgress<'c>,
}

/// The progress bar of a pass over all objects of a class. Dropping it removes the bar.
pub(crate) struct ClassProgress<'c> {
    /// Counts the objects after the first step, for the length of a visible bar.
    counting: Option<Steps<'c>>,
    bar: ProgressBar,
}

/// The requests of one walk.
struct Steps<'c> {
    client: &'c Client,
    class: &'c ClassName,
    conditions: &'c [String],
    after_id: Option<String>,
    request: WalkRequest,
    is_over: bool,
}

impl<'c> Walk<'c> {
    /// A walk for a JSON `query`, and for further `conditions` in the syntax of `--where`.
    pub(crate) fn new(
        client: &'c Client,
        class: &'c ClassName,
        conditions: &'c [String],
        query: impl Serialize,
    ) -> Self {
        Self {
            steps: Steps::new(client, class, conditions, query),
            progress: ClassProgress::new(client, class),
        }
    }

    /// Begins after the object with this id, which need not exist. The empty id skips nothing.
    pub(crate) fn after_id(mut self, id: &str) -> Self {
        self.steps.after_id = Some(id.to_owned());
        self.progress.begin_after(id);
        self
    }

    /// Continues at an earlier [`Self::cursor`] of the same query.
    pub(crate) fn resume(mut self, cursor: Option<String>) -> Self {
        self.steps.request.cursor = cursor;
        self
    }

    /// The position after the last step. `None` before the first step, and after the last step.
    pub(crate) fn cursor(&self) -> Option<&str> {
        self.steps.request.cursor.as_deref()
    }

    /// The bar, above which a message must be printed.
    pub(crate) fn progress(&self) -> &ProgressBar {
        &self.progress.bar
    }

    /// Returns the matches of the next step in the order of their ids, which can be none. `None`
    /// at the end. The query must have neither an order nor a total.
    pub(crate) async fn next_items(&mut self) -> Result<Option<Vec<WalkItem>>> {
        #[derive(Deserialize)]
        struct Page {
            items: Vec<WalkItem>,
        }

        if self.steps.is_over {
            return Ok(None);
        }
        let result = self.step().await?.ok_or_else(no_result)?;
        Ok(Some(parse_json::<Page>(result.get().as_bytes())?.items))
    }

    /// Walks to the end, and returns the result of a query with an order, a count or an aggregate.
    pub(crate) async fn finish(mut self) -> Result<Box<RawValue>> {
        loop {
            let result = self.step().await?;
            if self.steps.is_over {
                return result.ok_or_else(no_result);
            }
        }
    }

    async fn step(&mut self) -> Result<Option<Box<RawValue>>> {
        // The first step comes before the count, so that an invalid query fails at once.
        let step = self.steps.next().await?;
        self.progress
            .show(step.examined, self.steps.is_over)
            .await?;
        Ok(step.result)
    }
}

impl<'c> ClassProgress<'c> {
    pub(crate) fn new(client: &'c Client, class: &'c ClassName) -> Self {
        let bar = output::step_progress("objects", 0);
        let counting = Steps::new(client, class, &[], json!({ "count": true }));
        Self {
            counting: (!bar.is_hidden()).then_some(counting),
            bar,
        }
    }

    /// Counts only the objects after this id.
    pub(crate) fn begin_after(&mut self, id: &str) {
        if let Some(counting) = &mut self.counting {
            counting.after_id = Some(id.to_owned());
        }
    }

    /// Shows the progress of a pass. `examined` is the number of objects that it has read. The
    /// first call counts all objects, unless the pass `is_over`.
    pub(crate) async fn show(&mut self, examined: u64, is_over: bool) -> Result<()> {
        while let Some(counting) = self.counting.as_mut().filter(|it| !it.is_over)
            && !is_over
        {
            self.bar.set_length(counting.next().await?.examined);
        }
        self.bar.set_position(examined);
        if self.bar.length() < Some(examined) {
            self.bar.set_length(examined);
        }
        Ok(())
    }
}

impl Drop for ClassProgress<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

impl<'c> Steps<'c> {
    fn new(
        client: &'c Client,
        class: &'c ClassName,
        conditions: &'c [String],
        query: impl Serialize,
    ) -> Self {
        Self {
            client,
            class,
            conditions,
            after_id: None,
            request: WalkRequest {
                // Serialization fails only for a map whose keys are not strings.
                query: Some(to_raw_value(&query).unwrap_or_default()),
                cursor: None,
            },
            is_over: false,
        }
    }

    async fn next(&mut self) -> Result<WalkStep> {
        let request = (self.client.post(&class_path(self.class, &["walk"])))
            .query("where", self.conditions)
            .query("after_id", &self.after_id)
            .json(&self.request);
        let mut step: WalkStep = retried(RETRY_TIME, is_passing, || request.read()).await?;
        self.request.cursor = step.next.take();
        self.is_over = self.request.cursor.is_none();
        Ok(step)
    }
}

/// Whether a request may succeed if it is repeated soon.
pub(crate) fn is_passing(failure: &Failure) -> bool {
    matches!(
        failure.code(),
        "unreachable" | "unavailable" | "no-quorum" | "overloaded" | "deadline"
    )
}

fn no_result() -> Failure {
    Failure::unexpected("a step of the walk has no result")
}
