//! `GET /activity`: the classes that have stopped work or recent calls. Each host reports on all
//! classes at once, so the cost does not depend on the number of idle ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_types::access::Action;
use oprc_types::clock::now_ms;
use oprc_types::id::ClassName;
use oprc_types::wire::{HostActivity, ReadActivity};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::requests::{ask_hosts, partition_ids};
use crate::auth::Permission;
use crate::context::Context;
use crate::error::Result;
use crate::http::Json;

/// Timeout for the answer of a host.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What the classes do.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Activity)]
pub struct ActivityDocument {
    /// The classes with stopped work, or with calls in the last hour, ordered by name.
    pub items: Vec<ClassActivityDocument>,
    /// False if a host has not responded or a partition has no leader, so that work or calls may be
    /// missing.
    pub is_complete: bool,
    /// The deployed classes that the caller may read, ordered by name. Absent if the caller may
    /// read every class.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub readable_classes: Option<Vec<String>>,
    /// The present time by the gateway's clock, in milliseconds since the Unix epoch.
    pub now_ms: u64,
}

/// The work of a class that waits for an operator, and its calls in the last hour.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ClassActivity)]
pub struct ClassActivityDocument {
    /// A class that is not deployed can have dead letters.
    pub class: String,
    pub paused_workflows: u64,
    /// Paused turns, each of which keeps its object locked.
    pub paused_locks: u64,
    pub dead_letters: u64,
    /// There is more stopped work: a partition counts up to 1,000 items of a kind, and 1 MiB.
    pub more: bool,
    pub calls: u64,
    /// The methods that have had faults, ordered by name.
    pub failing_methods: Vec<FailingMethodDocument>,
}

impl ClassActivityDocument {
    /// Whether any work of the class waits for an operator.
    pub fn has_stopped_work(&self) -> bool {
        self.paused_workflows + self.paused_locks + self.dead_letters > 0
    }
}

/// A method with faults in the last hour.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = FailingMethod)]
pub struct FailingMethodDocument {
    pub method: String,
    pub calls: u64,
    /// The number of faults by error code, as `faults` in the statistics of a class counts them.
    pub faults: BTreeMap<String, u64>,
    /// The beginning of the minute of the last one, in milliseconds since the Unix epoch.
    pub last_fault_ms: u64,
}

/// Read the stopped work and the failing methods of all classes
///
/// Covers the classes for which the caller has the scope `read`.
#[utoipa::path(get, path = "/api/v1/activity", operation_id = "readActivity",
    responses((status = 200, description = "The summary.", body = ActivityDocument)))]
pub(crate) async fn read(context: Context) -> Result<Json<ActivityDocument>> {
    let may_read = |class: &str| {
        ClassName::parse(class).is_ok_and(|class| {
            let permission = Permission::InClass(Action::Read, &class);
            context.caller.check(permission).is_ok()
        })
    };
    let reads_all = context.caller.scopes().allow(Action::Read, None);
    let mut document = ActivityDocument {
        items: Vec::new(),
        is_complete: true,
        readable_classes: (!reads_all).then(Vec::new),
        now_ms: now_ms(),
    };
    // An end user may read no class, and must not be able to keep all hosts busy.
    if context.caller.is_end_user(None) {
        return Ok(Json(document));
    }

    let alive = context.state.require_live_hosts()?;
    let mut unread: BTreeSet<_> = partition_ids(&context).await?.into_iter().collect();
    let mut hosts = Vec::new();
    for (_, answer) in ask_hosts(&context, alive, &ReadActivity {}, TIMEOUT).await {
        document.is_complete &= answer.is_ok();
        hosts.extend(answer);
    }
    for partition in hosts.iter().flat_map(|host| &host.partitions) {
        unread.remove(partition);
    }
    document.is_complete &= unread.is_empty();

    document.items = merge(hosts);
    document.items.retain(|item| may_read(&item.class));
    if reads_all {
        return Ok(Json(document));
    }
    let view = context.load_catalog().await?;
    let names = view.classes.iter().map(|class| class.name.clone());
    document.readable_classes = Some(names.filter(|name| may_read(name)).collect());
    Ok(Json(document))
}

/// Adds up what the hosts report.
fn merge(hosts: Vec<HostActivity>) -> Vec<ClassActivityDocument> {
    let mut classes: BTreeMap<String, ClassActivityDocument> = BTreeMap::new();
    let mut methods: BTreeMap<(String, String), FailingMethodDocument> = BTreeMap::new();
    for host in hosts {
        for stopped in host.stopped {
            let class = classes.entry(stopped.class).or_default();
            class.paused_workflows += stopped.paused_workflows;
            class.paused_locks += stopped.paused_locks;
            class.dead_letters += stopped.dead_letters;
            class.more |= stopped.more;
        }
        for recent in host.calls {
            let method = methods.entry((recent.class, recent.method)).or_default();
            method.calls += recent.calls;
            method.last_fault_ms = method.last_fault_ms.max(recent.last_fault_ms);
            for fault in recent.faults {
                let code = fault.code().as_str().to_owned();
                *method.faults.entry(code).or_default() += fault.count;
            }
        }
    }

    for ((class, method), total) in methods {
        let class = classes.entry(class).or_default();
        class.calls += total.calls;
        if !total.faults.is_empty() {
            let named = FailingMethodDocument { method, ..total };
            class.failing_methods.push(named);
        }
    }
    let named = |(class, document)| ClassActivityDocument { class, ..document };
    classes.into_iter().map(named).collect()
}
