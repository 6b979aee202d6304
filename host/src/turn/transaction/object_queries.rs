//! Queries of guests for objects by the values of their fields. They take the same way as those of gateways: one request for
//! each log, which is handed over in memory if this host leads the log.

use std::sync::Arc;

use oprc_mesh::listings::{find_page, partition_sets};
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::indexes::ObjectQuery;
use oprc_types::wire::{Answer, Consistency, Op, QueryObjects, QueryPage};
use tokio::time::Instant;

use super::remote_objects::{ObjectClient, ReadTarget, deployed, no_partition, unexpected_answer};

impl ObjectClient {
    /// A page of the objects that a query finds. It may have fewer than `limit` objects, but has at least one if more follow.
    ///
    /// # Errors
    /// `not-found` for the class; `invalid` for a scan beyond its limits; `call-timeout` if a partition gives no answer, or is still
    /// building the index.
    pub(crate) async fn find_objects(
        self: &Arc<Self>,
        class: &ClassName,
        query: ObjectQuery,
        limit: usize,
        until: Instant,
    ) -> Result<QueryPage, Problem> {
        let catalog = self.catalog();
        let known = deployed(&catalog, class)?;
        let grid = catalog
            .grid(&known.grid)
            .ok_or_else(|| no_partition(class))?;
        let plan = query
            .plan(known)
            .map_err(|problem| cannot_find(class, problem))?;
        let plan = &QueryObjects {
            consistency: Consistency::Lease as i32,
            revision: known.revision,
            class_id: known.id,
            ..plan
        };
        let send = |group, query| async move {
            let target = ReadTarget::Group(group);
            let read = self.remote_read(target, Op::QueryObjects(query), until);
            match read.await? {
                Answer::Matches(page) if page.is_built => Ok(page),
                Answer::Matches(_) => Err(index_not_ready(class, plan)),
                _ => Err(unexpected_answer()),
            }
        };
        let sets = partition_sets(grid, plan);
        drop(catalog);
        let mut page = find_page(plan, sets, &plan.after, limit, send).await?;
        plan.end_page(&mut page.items);
        Ok(QueryPage {
            items: page.items,
            more: page.more,
            is_built: true,
            ..QueryPage::default()
        })
    }
}

/// The error of a query that needs an index which a partition does not have.
fn index_not_ready(class: &ClassName, query: &QueryObjects) -> Problem {
    if query.is_scan {
        return cannot_find(class, query.scan_too_large());
    }
    let detail = format!("the index {} of {class} is being built", query.index.name);
    Problem::new(Code::CallTimeout, detail).hint("call the method again later")
}

fn cannot_find(class: &ClassName, problem: Problem) -> Problem {
    let detail = format!(
        "the function cannot find objects of {class}: {}",
        problem.detail
    );
    Problem { detail, ..problem }
}
