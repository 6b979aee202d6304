//! What a command costs beyond its own size.
//!
//! A tiny command can make each replica encode and store a large class, and each gateway read it.

use oprc_types::catalog::Class;
use prost::Message as _;

use super::rollback;
use super::state::CatalogState;
use crate::storage::records::CatalogCommand;

/// The size of the stored records that `command` rewrites or compares.
pub(super) fn stored_bytes(state: &CatalogState, command: &CatalogCommand) -> usize {
    let (class, restored) = match command {
        CatalogCommand::Deploy(deploy) => (&deploy.class, None),
        CatalogCommand::Canary(canary) => (&canary.deploy.class, None),
        CatalogCommand::Promote(promote) => (&promote.class, None),
        CatalogCommand::ChangeConfig(change) => (&change.class, None),
        CatalogCommand::Remove(remove) => (&remove.class, None),
        CatalogCommand::Rollback(back) => (
            &back.class,
            rollback::target(state, &back.class, back.to).ok(),
        ),
        _ => return 0,
    };
    let Ok((entry, current)) = state.deployed(class) else {
        return 0;
    };
    entry.config_bytes as usize + current.encoded_len() + restored.map_or(0, Class::encoded_len)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::catalog::ClassSettings;
    use oprc_types::wire::ChangeConfig;

    use super::*;
    use crate::catalog::SharedCatalog;
    use crate::storage::records::{DeployRecord, RollbackRecord};

    #[test]
    fn small_command_costs_the_size_of_its_class() {
        const BYTES: usize = 10_000;
        let catalog = SharedCatalog::new();
        let deploy = |index, readonly| {
            let command = CatalogCommand::Deploy(DeployRecord {
                class: "A".into(),
                settings: ClassSettings {
                    readonly,
                    ..ClassSettings::default()
                },
                ..DeployRecord::default()
            });
            catalog.apply(catalog.decide(&command.into(), index).unwrap().writes);
        };
        let configure = CatalogCommand::ChangeConfig(ChangeConfig {
            class: "A".into(),
            ..ChangeConfig::default()
        });
        let roll_back = CatalogCommand::Rollback(RollbackRecord {
            class: "A".into(),
            ..RollbackRecord::default()
        });
        let is_costly = |command| catalog.with(|state| stored_bytes(state, command)) > BYTES;
        deploy(1, vec!["m".repeat(BYTES)]);
        assert!(is_costly(&configure));
        deploy(2, Vec::new());
        assert!(!is_costly(&configure) && is_costly(&roll_back));
    }
}
