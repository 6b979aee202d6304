//! What a command adds to the audit log.

use bytes::Bytes;

use super::change_set::Accepted;
use crate::catalog::records::{CatalogChange, CatalogCommand, StoredAuditRecord};

/// The record of an accepted command. `None` if the command has changed nothing, or if the cluster
/// itself has issued it.
pub(super) fn record_of(change: &CatalogChange, accepted: &Accepted) -> Option<StoredAuditRecord> {
    let only_records = matches!(change.command, Some(CatalogCommand::RecordOperation(_)));
    let entry = change
        .audit
        .clone()
        .filter(|_| only_records || !accepted.writes.is_empty())?;
    let (version, digest) = match &accepted.reply.deployed {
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
        let accepted = apply_command(&catalog.state, command, catalog.index + 1).unwrap();
        let record = record_of(&change, &accepted);
        assert_eq!(
            record_of(&command.clone().into(), &accepted),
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
