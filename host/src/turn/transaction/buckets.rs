//! Reads and writes of a function on the objects of its class, which it opens as buckets. They take the path of a client's requests.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::wire::{Answer, Consistency, FieldPage, ListFields, Op, WriteMode, WriteObject};
use oprc_wasm::{BucketRead, BucketWrite, CallOutcome};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::callee_requests::send_to_callee;
use super::nested_calls::{OVERLOADED_PAUSE, failure};
use super::remote_objects::{ObjectClient, ReadTarget, no_class, unexpected_answer};
use super::request_task::receive_until;

/// The pause between the attempts of a write doubles up to this.
const PAUSE_MAX: Duration = Duration::from_millis(320);

/// Reads a page of fields. `None` if the object does not exist.
///
/// # Errors
/// `not-found` for the class, `conflict` if it was purged; `call-timeout` if the object's partition gives no answer.
pub(super) async fn read(
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    read: BucketRead,
    until: Instant,
) -> Result<Option<FieldPage>, Problem> {
    let list = Op::ListFields(ListFields {
        class: class.as_str().to_owned(),
        object: read.object.as_str().to_owned(),
        prefix: read.prefix,
        after: read.after,
        limit: read.limit as u32,
        consistency: Consistency::Lease as i32,
        revision: revision(&client, &class, class_id)?,
        class_id,
    });
    let target = ReadTarget::Object(class, read.object);
    match client.remote_read(target, list, until).await {
        Ok(Answer::Fields(page)) => Ok(Some(page)),
        Ok(_) => Err(unexpected_answer()),
        Err(problem) if problem.kind() == Code::NotFound => Ok(None),
        Err(problem) => Err(problem),
    }
}

/// Commits a write. All its attempts have one id, so it takes effect once. Returns `false` if the precondition fails.
///
/// # Errors
/// Why the write was rejected; `call-timeout` if its outcome is unknown.
pub(super) async fn write(
    client: Arc<ObjectClient>,
    class: ClassName,
    class_id: u64,
    write: BucketWrite,
    until: Instant,
) -> Result<bool, Problem> {
    let BucketWrite {
        object,
        fields,
        precondition,
    } = write;
    let subject = format!("the write to {class}/{object}");
    let only_deletes = fields.iter().all(|field| field.value.is_none());
    let op = Op::WriteObject(WriteObject {
        class: class.as_str().to_owned(),
        object: object.as_str().to_owned(),
        precondition,
        mode: WriteMode::Merge as i32,
        fields,
        revision: revision(&client, &class, class_id)?,
        class_id,
        invocation: Uuid::now_v7().to_string(),
        keyed: false,
        consistency: Consistency::Lease as i32,
        expires_at_ms: std::collections::BTreeMap::new(),
    });
    let send = async move {
        let mut pause = OVERLOADED_PAUSE;
        loop {
            match send_to_callee(&client, &class, Some(&object), op.clone(), until).await {
                Err(problem)
                    if problem.kind() == Code::Overloaded && Instant::now() + pause < until => {}
                answer => return answer,
            }
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    };
    match receive_until(send, until).await {
        Ok(Answer::Written(_)) => Ok(true),
        Ok(_) => Err(unexpected_answer()),
        Err(problem) if problem.kind() == Code::VersionMismatch => Ok(false),
        Err(problem) if problem.kind() == Code::NotFound && only_deletes => Ok(true),
        Err(problem) => match failure(&subject, problem)? {
            CallOutcome::Failed(rejection) => Err(rejection),
            CallOutcome::Returned(_) => Err(unexpected_answer()),
        },
    }
}

fn revision(client: &ObjectClient, class: &ClassName, class_id: u64) -> Result<u64, Problem> {
    let catalog = client.catalog();
    client.check_not_purged(class_id)?;
    let known = catalog.class(class.as_str());
    Ok(known.ok_or_else(|| no_class(class))?.revision)
}
