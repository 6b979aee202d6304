//! What a command adds to the audit log.

use bytes::Bytes;
use oprc_types::wire::Deployed;

use super::change_set::Accepted;
use crate::catalog::records::{CatalogChange, CatalogCommand, StoredAuditRecord};

/// The records of an accepted command: one, or one for each class that it has changed. There is
/// none if the command has changed nothing, or if the cluster itself has issued it.
pub(super) fn records_of(change: &CatalogChange, accepted: &Accepted) -> Vec<StoredAuditRecord> {
    let deployed = &accepted.reply.deployed;
    if let Some(CatalogCommand::Together(all)) = &change.command {
        let changed = all
            .parts
            .iter()
            .zip(deployed)
            .filter(|(_, it)| !it.unchanged);
        return changed
            .filter_map(|(part, it)| record(part, Some(it)))
            .collect();
    }
    let only_records = matches!(change.command, Some(CatalogCommand::RecordOperation(_)));
    if accepted.writes.is_empty() && !only_records {
        return Vec::new();
    }
    record(change, deployed.first()).into_iter().collect()
}

fn record(change: &CatalogChange, deployed: Option<&Deployed>) -> Option<StoredAuditRecord> {
    let entry = change.audit.clone()?;
    let (version, digest) = match deployed {
        Some(deployed) => (deployed.class.version, deployed.class.digest.clone()),
        None => (0, Bytes::new()),
    };
    Some(StoredAuditRecord {
        entry,
        version,
        digest,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::{AuditedOperation, Empty};

    use super::*;
    use crate::catalog::apply_command::apply_command;
    use crate::catalog::records::{AuditEntry, DeployRecord, RemoveRecord};
    use crate::catalog::test_catalog::TestCatalog;

    /// Applies a command with a description, and returns its record.
    fn run(catalog: &mut TestCatalog, command: &CatalogCommand) -> Option<StoredAuditRecord> {
        let operation = AuditedOperation {
            name: "test".into(),
            ..AuditedOperation::default()
        };
        let change = CatalogChange::requested(command.clone(), &operation);
        let accepted = apply_command(&catalog.state, command, 0, catalog.index + 1).unwrap();
        let record = records_of(&change, &accepted).pop();
        assert_eq!(
            records_of(&command.clone().into(), &accepted).pop(),
            None,
            "the cluster itself has issued it"
        );
        catalog.run(command).unwrap();
        assert!(
            record
                .iter()
                .all(|record| record.entry == AuditEntry::new(&operation))
        );
        record
    }

    #[test]
    fn only_commands_with_an_effect_are_recorded() {
        let mut catalog = TestCatalog::with_nodes(1);
        let deploy = |digest: &'static str| {
            let digest = Bytes::from_static(digest.as_bytes());
            CatalogCommand::Deploy(DeployRecord {
                class: "A".into(),
                digest,
                ..DeployRecord::default()
            })
        };
        for version in 1..=2 {
            let digest = ["one", "two"][version - 1];
            let record = run(&mut catalog, &deploy(digest)).unwrap();
            assert_eq!(
                (record.version, record.digest),
                (version as u64, Bytes::from_static(digest.as_bytes()))
            );
            assert_eq!(
                run(&mut catalog, &deploy(digest)),
                None,
                "a repeated command changes nothing"
            );
        }
        let remove = CatalogCommand::Remove(RemoveRecord {
            class: "A".into(),
            purge: true,
            keeps_suspended: false,
            drained_at: None,
        });
        assert_eq!(run(&mut catalog, &remove).unwrap().version, 0);
        let revision = catalog.view().revision;
        assert!(run(&mut catalog, &CatalogCommand::RecordOperation(Empty {})).is_some());
        assert_eq!(
            catalog.view().revision,
            revision,
            "the catalog stays the same"
        );
    }
}
