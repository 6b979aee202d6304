//! The team or class whose shares of the mesh a request and its reply use.

use oprc_types::catalog::{CatalogView, Class};
use oprc_types::wire::{Invoke, Op};

/// A [`Class::share_number`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Owner(pub(crate) u64);

impl Owner {
    /// The owner of all messages that belong to no class.
    pub(crate) const NONE: Self = Self(0);

    /// The owner of the class that `op` addresses. A nested call counts for its outermost caller, as on a host.
    pub(crate) fn of(op: Option<&Op>, catalog: &CatalogView) -> Self {
        let class = op.and_then(class_of).and_then(|name| catalog.class(name));
        class.map(Class::share_number).map_or(Self::NONE, Self)
    }
}

/// The class of an operation that can be large or frequent. The steps that end a transaction have none: they
/// free objects that the calls of a team wait for.
fn class_of(op: &Op) -> Option<&str> {
    if let Some(Invoke { class, chain, .. }) = op.call() {
        return Some(chain.first().map_or(class, |caller| &caller.class));
    }
    Some(match op {
        Op::Submit(submit) => &submit.invoke.class,
        Op::HandleHttp(request) | Op::BeginUpload(request) => &request.class,
        Op::AwaitObject(request) => &request.class,
        Op::WriteObject(write) => &write.class,
        Op::ReadObject(address) => &address.class,
        Op::ReadField(read) => &read.class,
        Op::ReadEvents(read) => &read.class,
        Op::ReadLogs(read) => &read.class,
        Op::ReadInvocation(read) => &read.class,
        Op::ListFields(list) => &list.class,
        Op::ListObjects(list) => &list.class,
        Op::ListDeadLetters(list) => &list.class,
        Op::ListTimers(list) => &list.class,
        Op::QueryObjects(query) | Op::CountObjects(query) => &query.class,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::wire::{ReadField, WaitingCaller};

    use super::*;

    #[test]
    fn nested_calls_and_reads_count_for_their_team() {
        let class = |name: &str, team| Class {
            name: name.into(),
            settings: ClassSettings::of_team(team),
            ..Class::default()
        };
        let catalog = CatalogView {
            classes: [
                class("Blue", "Blue*"),
                class("Red1", "Red*"),
                class("Red2", "Red*"),
            ]
            .into(),
            ..CatalogView::default()
        };
        let red = Owner(class("Red1", "Red*").share_number());
        let nested = Op::Invoke(Invoke {
            class: "Blue".into(),
            chain: vec![WaitingCaller {
                class: "Red1".into(),
                ..WaitingCaller::default()
            }],
            ..Invoke::default()
        });
        let get = Op::ReadField(ReadField {
            class: "Red2".into(),
            ..ReadField::default()
        });
        for op in [nested, get] {
            assert_eq!(Owner::of(Some(&op), &catalog), red);
        }
    }
}
