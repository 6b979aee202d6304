//! Turns the message of a guest into that of a commit.

use oprc_odgm::{JobAddress, Message, MessageKind, OutgoingMessage, PageRange, ReplyAddress};
use oprc_types::catalog::{CallTarget, CatalogView, Class, MethodKind};
use oprc_types::error::{Code, Problem};
use oprc_types::id::PartitionId;
use oprc_types::limits::WORKFLOW_BYTES_MAX;
use oprc_types::wire::JobKind;
use oprc_wasm::{GuestMessage, Purpose, ReplyTo};

use crate::components::receiver_checks::no_such_task;
use crate::problems::check_limit;
use crate::turn::request::payload_form;
use crate::turn::snapshot::TurnSnapshot;

/// A message of the object of `snapshot`, whose code is that of `sender`.
///
/// # Errors
/// `invalid` if the class lacks the task, or the method for the reply is public; `write-limit` for
/// a signal.
pub(super) fn outgoing(
    catalog: &CatalogView,
    sender: &Class,
    snapshot: &TurnSnapshot,
    message: GuestMessage,
) -> Result<OutgoingMessage, Problem> {
    let partition = snapshot.location.partition.id();
    let is_workflow =
        |class: &Class| class.settings.kind_of(message.method.as_str()) == MethodKind::Workflow;
    let receiver = catalog.class(message.class.as_str());
    let call = match receiver.zip(message.object.as_ref()) {
        Some((class, object)) if is_workflow(class.serving(CallTarget::Object(object))) => {
            MessageKind::Workflow
        }
        _ => MessageKind::Plain,
    };

    let purpose = message.purpose.clone();
    let mut outgoing = address(catalog, message, partition);
    let message = &mut outgoing.message;
    message.from_class = snapshot.class.to_string();
    message.from_object = snapshot.object.to_string();

    let reply_to = |reply| reply_address(catalog, sender, snapshot, reply).map(Box::new);
    let kind = match purpose {
        Purpose::Send => call,
        Purpose::Request(reply) => {
            message.reply_to = Some(reply_to(reply)?);
            call
        }
        Purpose::Task(key, reply) => {
            message.key = key.unwrap_or_default();
            message.reply_to = reply.map(reply_to).transpose()?;
            MessageKind::Task
        }
        Purpose::CancelTask(key) => {
            message.key = key;
            MessageKind::CancelTask
        }
        Purpose::Signal(name, workflow) => {
            message.key = name.to_string();
            message.workflow = workflow.map(|id| id.to_string());
            MessageKind::Signal
        }
        Purpose::CancelWorkflow(workflow) => {
            message.workflow = workflow.map(|id| id.to_string());
            MessageKind::CancelWorkflow
        }
        Purpose::CancelChild(workflow, step) => {
            message.workflow = Some(workflow);
            message.step = step;
            MessageKind::CancelChild
        }
    };
    message.set_kind(kind);

    match kind {
        MessageKind::Task if sender.settings.kind_of(&message.method) != MethodKind::Task => {
            return Err(no_such_task(&sender.name, &message.method));
        }
        MessageKind::Signal => check_signal(snapshot, message)?,
        _ => {}
    }
    Ok(outgoing)
}

fn reply_address(
    catalog: &CatalogView,
    sender: &Class,
    snapshot: &TurnSnapshot,
    reply: ReplyTo,
) -> Result<ReplyAddress, Problem> {
    let partition = snapshot.location.partition.id();
    match reply {
        ReplyTo::Step {
            workflow,
            name,
            number,
            earlier_attempts,
        } => Ok(ReplyAddress {
            partition,
            method: String::new(),
            workflow: Some(workflow),
            key: name,
            step: number,
            earlier_attempts,
        }),
        ReplyTo::Method(method, key) => {
            let name = &snapshot.class;
            let object = &snapshot.object;
            let method = catalog
                .exported_name(name, Some(object), &method)
                .to_string();
            check_reply_not_public(sender, &method)?;
            Ok(ReplyAddress {
                partition,
                method,
                key: key.map(|key| key.to_string()).unwrap_or_default(),
                ..ReplyAddress::default()
            })
        }
    }
}

/// Checks that no client can call the method that gets a reply. `method` is its exported name.
///
/// # Errors
/// `invalid`
pub(crate) fn check_reply_not_public(class: &Class, method: &str) -> Result<(), Problem> {
    if !class.settings.is_public(method, false) && !class.settings.is_public(method, true) {
        return Ok(());
    }
    let detail =
        format!("the reply method `{method}` is public, so a client could forge the reply");
    let hint = "remove its annotation or its entry in [class.allow], or name another method";
    Err(Problem::new(Code::Invalid, detail).hint(hint))
}

/// Checks that the workflows that get a signal have capacity for it. Commits in flight are not
/// counted.
fn check_signal(snapshot: &TurnSnapshot, signal: &Message) -> Result<(), Problem> {
    let location = &snapshot.location;
    let class = location.class;
    let kind = JobKind::Workflow;
    let object = signal.object.as_str();
    let receivers = if let Some(name) = &signal.workflow {
        Vec::from_iter(location.partition.messages().job(JobAddress {
            class,
            kind,
            object,
            name,
        })?)
    } else {
        let range = PageRange {
            after: &[],
            items: location.limits.write_keys as usize + 1,
            bytes: usize::MAX,
        };
        let page = location
            .partition
            .messages()
            .jobs(class, kind, Some(object), range)?;
        page.items.into_iter().map(|(_, job)| job).collect()
    };

    if let Some(full) = receivers.iter().find(|job| job.bytes > WORKFLOW_BYTES_MAX) {
        let detail = format!(
            "the workflow {} has more than {WORKFLOW_BYTES_MAX} bytes of steps and signals",
            full.name
        );
        let hint = "send a signal only to the workflow that waits for it, by its id";
        return Err(Problem::new(Code::WriteLimit, detail).hint(hint));
    }

    let remedy = "signal fewer workflows";
    let excess = |max| format!("the signal is for more than write_keys = {max} workflows");
    check_limit(receivers.len(), location.limits.write_keys, excess, remedy)?;
    let excess = |max| format!("the copies of the signal take more than write_kib = {max} KiB");
    let kib = receivers.len() * signal.payload.len() / 1024;
    check_limit(kib, location.limits.write_kib, excess, remedy)
}

/// Addresses a message to the partition of its receiver. A message to a function stays in the
/// sender's partition. So does one to a class that is not deployed: it fails there until the class
/// is. Their delivery forwards both if the class is in another grid.
fn address(
    catalog: &CatalogView,
    message: GuestMessage,
    own_partition: PartitionId,
) -> OutgoingMessage {
    let located = message.object.as_ref().and_then(|object| {
        let class = catalog.class(message.class.as_str())?;
        catalog.locate(class, &message.class, object)
    });
    let to_partition = located.map_or(own_partition, |info| info.id);

    let due_ms = message.due_ms;
    let key = message.key.map(|key| key.as_str().to_owned());
    let message = Message {
        class: message.class.as_str().to_owned(),
        object: message
            .object
            .map_or_else(String::new, |object| object.as_str().to_owned()),
        method: message.method.as_str().to_owned(),
        form: payload_form(&message.payload) as i32,
        payload: message.payload,
        ..Message::default()
    };
    OutgoingMessage {
        message,
        to_partition,
        due_ms,
        key,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use oprc_types::id::{ClassName, MethodName, ObjectId};
    use oprc_types::wire::PayloadForm;

    #[test]
    fn message_to_an_unknown_class_stays_in_the_senders_partition() {
        let message = |text: &'static str| GuestMessage {
            class: ClassName::parse("C").unwrap(),
            object: ObjectId::parse("o").ok(),
            method: MethodName::parse("m").unwrap(),
            payload: text.into(),
            due_ms: 0,
            key: None,
            purpose: Purpose::Send,
        };
        let catalog = CatalogView::default();
        let outgoing = address(&catalog, message("{}"), PartitionId(5));
        assert_eq!(outgoing.to_partition, PartitionId(5));
        assert_eq!(outgoing.message.form, PayloadForm::Json as i32);
        let raw = address(&catalog, message("x"), PartitionId(5));
        assert_eq!(raw.message.form, PayloadForm::Raw as i32);
    }
}
