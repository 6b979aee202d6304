//! The table from operations to the permissions that they require.

use oprc_types::access::Action;

use crate::auth::Permission;
use crate::http::router::{Resource, Verb};

/// Returns the permission that `verb` on `resource` requires.
pub(crate) const fn required_permission(resource: &Resource, verb: Verb) -> Permission<'_> {
    use Action::{Admin, Call, Deploy, Invoke, Read};
    match (resource, verb) {
        (Resource::Health | Resource::Ready | Resource::Document | Resource::Console(_), _) => {
            Permission::Public
        }
        // an administrator may cancel the calls of others, so the handler of cancellations decides about them; a WebSocket
        // checks each of its requests
        (
            Resource::Classes
            | Resource::Invoke
            | Resource::WebSocket
            | Resource::CancelInvocation(_),
            _,
        ) => Permission::Authenticated,
        (Resource::Class(class), Verb::Get)
        | (
            Resource::Versions(class)
            | Resource::ClassDocument(class)
            | Resource::Statistics(class),
            _,
        ) => Permission::AnyInClass(class),
        // the output of functions may contain data that callers must not see
        (
            Resource::Class(class)
            | Resource::Deployment(class, _)
            | Resource::Rollback(class)
            | Resource::Promote(class)
            | Resource::Config(class)
            | Resource::Secrets(class)
            | Resource::Logs(class),
            _,
        ) => Permission::InClass(Deploy, class),
        (Resource::Invocation(id), _) => Permission::InClass(Call, &id.class),
        (Resource::Object(class, _) | Resource::Field(class, ..), Verb::Get)
        | (
            Resource::Objects(class)
            | Resource::ObjectCount(class)
            | Resource::Fields(class, _)
            | Resource::Timers(class, _)
            | Resource::ObjectEvents(class, _)
            | Resource::ClassEvents(class)
            | Resource::LiveQuery(class)
            | Resource::Calls(class, ..)
            | Resource::DeadLetters(class)
            | Resource::HeldTurns(class)
            | Resource::HeldTurn(class, _),
            _,
        ) => Permission::InClass(Read, class),
        // by default, a WebSocket of an object also needs `read`, which its handler checks
        (
            Resource::Function(class, _)
            | Resource::Call(class, ..)
            | Resource::Http(class, _)
            | Resource::ObjectSocket(class, _),
            _,
        ) => Permission::InClass(Call, class),
        // these writes bypass the rules in the code of the class
        (
            Resource::Object(class, _) | Resource::Field(class, ..) | Resource::Timer(class, ..),
            _,
        ) => Permission::InClass(Invoke, class),
        (Resource::Metrics, _) => Permission::Metrics,
        (
            Resource::Cluster
            | Resource::Verify
            | Resource::AuditLog
            | Resource::Split
            | Resource::Merge
            | Resource::Backup
            | Resource::Archive
            | Resource::Node(..)
            | Resource::Suspension(..)
            | Resource::ChangeDeadLetters(..)
            | Resource::ChangeHeldTurn(..)
            | Resource::Keys
            | Resource::Key(_)
            | Resource::RotateKey(_)
            | Resource::ConfirmKey(_),
            _,
        ) => Permission::Everywhere(Admin),
    }
}
