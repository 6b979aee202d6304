//! Checks that the targets of triggers accept their messages.
//!
//! The failure of a trigger does not undo the change that has fired it. So only a deployment can
//! report a wrong target in time.

use oprc_types::catalog::{CatalogView, Class, ClassUse, Trigger};
use oprc_types::consent::change_name;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::triggers::SAME_ID;
use oprc_types::wire::Deployed;

use super::consent::Objection;
use crate::commit::triggers::example_message;
use crate::components::receiver_checks::{LaterCall, Receiver, check_once};

/// Returns an objection for each trigger of `sender` whose target would reject its messages after
/// the `planned` versions have taken effect. A target that is not deployed has no methods to check.
pub(super) fn rejected_triggers(
    view: &CatalogView,
    planned: &[Deployed],
    sender: &Class,
) -> Vec<Objection> {
    let check = |(trigger, number): (&Trigger, u32)| {
        let next = planned.iter().find(|it| it.class.name == trigger.class);
        let target = next.map(|it| &it.class).or(view.class(&trigger.class))?;
        if !may_inspect(sender, target) {
            return None;
        }
        let problem = check_trigger(sender, trigger, target).err()?;
        Some(describe(sender, number, trigger, &problem))
    };
    let triggers = sender.settings.triggers.iter().zip(1..);
    triggers.filter_map(check).collect()
}

/// Returns an objection for each trigger of another class that `next` rejects, unless the `current`
/// version of that class rejects it too. The classes in `planned` count with the triggers of their
/// next versions.
pub(super) fn broken_triggers(
    view: &CatalogView,
    planned: &[Deployed],
    current: Option<&Class>,
    next: &Class,
) -> Vec<Objection> {
    let mut objections = Vec::new();
    for deployed in view.classes.iter().filter(|it| it.name != next.name) {
        let changed = planned.iter().find(|it| it.class.name == deployed.name);
        let sender: &Class = changed.map_or(deployed, |it| &it.class);
        for (trigger, number) in sender.settings.triggers.iter().zip(1..) {
            if trigger.class == next.name
                && may_inspect(sender, next)
                && current.is_none_or(|current| check_trigger(sender, trigger, current).is_ok())
                && let Err(problem) = check_trigger(sender, trigger, next)
            {
                objections.push(describe(sender, number, trigger, &problem));
            }
        }
    }
    objections
}

/// Whether the deployer of either class may learn about the other one.
fn may_inspect(sender: &Class, target: &Class) -> bool {
    let (from, to) = (sender.name.as_str(), target.name.as_str());
    sender.settings.access.as_ref().is_none_or(|access| {
        access.has_same_owner(from, to) && access.check_use(from, to, ClassUse::Call).is_ok()
    })
}

fn check_trigger(sender: &Class, trigger: &Trigger, target: &Class) -> Result<(), Problem> {
    let name = ClassName::parse(&sender.name)?;
    for kind in trigger.on() {
        let message = example_message(trigger, &name, kind)?;
        let mut call = LaterCall::of_json(&message);
        if trigger.object.as_deref() == Some(SAME_ID) {
            call.receiver = Receiver::Object(None);
        }
        check_once(target, call)?;
    }
    Ok(())
}

fn describe(sender: &Class, number: u32, trigger: &Trigger, rejection: &Problem) -> Objection {
    let Trigger { class, method, .. } = trigger;
    let detail = format!(
        "trigger {number} of {} calls {class}.{method}, which would reject its messages: {}",
        sender.name, rejection.detail
    );
    let place = [sender.name.clone(), format!("trigger-{number}")];
    Objection {
        name: change_name(&place, &["rejected-by", class, method]),
        problem: Problem::not_run(Code::Conflict, detail)
            .hint("a trigger needs a method whose only parameter is the change"),
    }
}
