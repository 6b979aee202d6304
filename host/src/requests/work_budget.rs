//! Decides whose budget of processor time an operation uses: see `wasm/host_work.rs`.

use oprc_types::access::Team;
use oprc_types::catalog::CatalogView;
use oprc_types::id::ClassName;
use oprc_types::wire::Op;

use crate::fairness::Shareholder;

/// How an operation counts for the class that it addresses.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WorkBudget {
    /// A call or write.
    Turn(Team),
    Read(Shareholder),
}

impl WorkBudget {
    /// `None` if the host does not measure `op`. Of a class without a team, it measures only the reads of guests.
    pub(crate) fn of(op: &Op, catalog: &CatalogView) -> Option<Self> {
        let team = |class: &str| Team::from_number(catalog.classes.share_number(class)?);
        // Only guests name the number of the class.
        let (class, class_id) = match op {
            Op::ReadField(read) => (&read.class, read.class_id),
            Op::ListFields(list) => (&list.class, list.class_id),
            Op::ListObjects(list) => (&list.class, list.class_id),
            Op::QueryObjects(query) | Op::CountObjects(query) => (&query.class, query.class_id),
            Op::ReadObject(read) => (&read.class, 0),
            Op::ReadEvents(read) => (&read.class, 0),
            Op::WriteObject(write) => return team(&write.class).map(Self::Turn),
            _ => return team(&op.call()?.class).map(Self::Turn),
        };
        Some(Self::Read(match team(class) {
            Some(team) => Shareholder::Team(team),
            None if class_id == 0 => return None,
            None => Shareholder::find(catalog, &ClassName::parse(class).ok()?),
        }))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::{Class, ClassSettings};
    use oprc_types::wire::{Invoke, ListObjects};

    use super::*;

    #[test]
    fn operations_of_teams_and_reads_of_guests_have_a_budget() {
        let of_team = ClassSettings::of_team("Red*");
        let team = of_team.team().unwrap();
        let classes = [("Common", ClassSettings::default()), ("Red", of_team)];
        let classes = classes.map(|(name, settings)| Class {
            name: name.into(),
            settings,
            ..Class::default()
        });
        let catalog = CatalogView {
            classes: classes.into_iter().collect(),
            ..CatalogView::default()
        };
        let list = |class: &str, class_id| {
            Op::ListObjects(ListObjects {
                class: class.into(),
                class_id,
                ..ListObjects::default()
            })
        };
        let call = |class: &str| {
            Op::Invoke(Invoke {
                class: class.into(),
                ..Invoke::default()
            })
        };
        let read = |holder| Some(WorkBudget::Read(holder));
        for (op, budget) in [
            (list("Red", 0), read(Shareholder::Team(team))),
            (list("Common", 1), read(Shareholder::class("Common"))),
            (list("Common", 0), None),
            (call("Red"), Some(WorkBudget::Turn(team))),
            (call("Common"), None),
        ] {
            assert_eq!(WorkBudget::of(&op, &catalog), budget, "{op:?}");
        }
    }
}
