//! Checks the waiting messages of one partition against a version that is not deployed yet.

use oprc_odgm::{Message, MessageKind, PageRange};
use oprc_types::catalog::Class;
use oprc_types::error::Problem;
use oprc_types::id::ObjectId;
use oprc_types::limits::PAGE_BYTES_MAX;
use oprc_types::wire::{Consistency, MessagesTried, PayloadForm, RejectedMessages, TryMessages};
use tokio::time::{Duration, Instant};

use crate::components::class_registry::replaced;
use crate::components::receiver_checks::{LaterCall, Receiver, ReceiverChecks};
use crate::executor::TurnExecutor;
use crate::messages::purged_receivers::is_for_purged_class;
use crate::turn::replies;

/// The messages that are read at once.
const PAGE_MESSAGES: usize = 256;
/// A request reads no further page after this time.
const TIME_MAX: Duration = Duration::from_secs(1);
/// The methods in an answer. The messages for a generic handler can have any number of names.
const METHODS_MAX: usize = 100;

/// The check of one request.
struct Trial<'a> {
    checks: &'a ReceiverChecks,
    current: &'a Class,
    next: &'a Class,
    tried: MessagesTried,
}

/// Counts the next messages of a stage that the deployed version accepts and the next one rejects.
///
/// # Errors
/// `not-leader`, `unavailable`; `stale-class` if this host does not know the class.
pub(crate) async fn try_messages(
    turns: &TurnExecutor,
    request: &TryMessages,
) -> Result<MessagesTried, Problem> {
    let partition = turns.locator.partition(request.partition)?;
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let catalog = turns.locator.catalog();
    let mut trial = Trial {
        checks: &turns.guests.objects.receivers,
        current: catalog.class(&request.class.name).ok_or_else(replaced)?,
        next: &request.class,
        tried: MessagesTried::default(),
    };

    let until = Instant::now() + TIME_MAX;
    let mut after = request.after.to_vec();
    loop {
        let range = PageRange {
            after: &after,
            items: PAGE_MESSAGES,
            bytes: PAGE_BYTES_MAX,
        };
        let page = partition.messages().stage_page(request.stage(), range)?;
        for (position, message) in page.items {
            if message.class == trial.next.name && !is_for_purged_class(turns, &message) {
                trial.add_call(&message);
            }
            if message.sender_number == Some(trial.next.id) {
                trial.add_reply(&message);
            }
            after = position;
        }
        if !page.more || Instant::now() >= until {
            trial.tried.next = page.more.then(|| after.into());
            return Ok(trial.tried);
        }
        tokio::task::yield_now().await;
    }
}

impl Trial<'_> {
    /// Checks the call that a message makes. It skips what belongs to a workflow that has begun,
    /// because that workflow would pause and lose nothing.
    fn add_call(&mut self, message: &Message) {
        let is_of_workflow = message.kind() == MessageKind::ResumedWorkflow
            || message.workflow.is_some()
            || message.earlier_attempts().is_some();
        if !message.is_call() || is_of_workflow {
            return;
        }

        let object = ObjectId::parse(&message.object).ok();
        let owner = ObjectId::parse(&message.from_object).ok();
        let receiver = match &owner {
            Some(owner) if message.kind() == MessageKind::Task => Receiver::Task(owner),
            _ => Receiver::of(object.as_ref()),
        };
        let (payload, form) = if let Some(outcome) = &message.outcome {
            (replies::arguments(&message.key, outcome), PayloadForm::Json)
        } else {
            let form = PayloadForm::try_from(message.form).unwrap_or(PayloadForm::Json);
            (message.payload.clone(), form)
        };
        let call = LaterCall {
            receiver,
            method: &message.method,
            payload: &payload,
            form,
        };
        self.add(call, || match &owner {
            Some(owner) if message.sender_number.is_some() => {
                format!("one from {}/{owner}", message.from_class)
            }
            _ if object.is_some() => format!("one for {}/{}", message.class, message.object),
            _ => "a call of the function".to_owned(),
        });
    }

    /// Checks the method that will get the reply to a task or a request.
    fn add_reply(&mut self, message: &Message) {
        let reply = message.reply_to.as_ref().filter(|to| to.workflow.is_none());
        let (Some(reply), Ok(sender)) = (reply, ObjectId::parse(&message.from_object)) else {
            return;
        };
        let call = LaterCall {
            receiver: Receiver::Object(Some(&sender)),
            method: &reply.method,
            payload: &replies::example_arguments(),
            form: PayloadForm::Json,
        };
        self.add(call, || {
            format!("the reply that {}/{sender} waits for", message.from_class)
        });
    }

    /// A message that the deployed version rejects too is no reason against the next version.
    fn add(&mut self, call: LaterCall<'_>, describe: impl FnOnce() -> String) {
        let Err(problem) = self.checks.check(self.next, call) else {
            return;
        };
        if self.checks.check(self.current, call).is_err() {
            return;
        }
        let rejected = &mut self.tried.rejected;
        if let Some(earlier) = rejected.get_mut(call.method) {
            earlier.count += 1;
        } else if rejected.len() < METHODS_MAX {
            let example = Problem {
                subject: describe(),
                ..problem
            };
            rejected.insert(
                call.method.to_owned(),
                RejectedMessages { count: 1, example },
            );
        }
    }
}
