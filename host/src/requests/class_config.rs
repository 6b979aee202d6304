//! Changes and reads of the configuration of a class.

use oprc_odgm::Odgm;
use oprc_types::catalog::{ConfigValue, check_new_values, merge_config};
use oprc_types::clock::now_ms;
use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::wire::{AuditedOperation, ChangeConfig, ConfigRead, Revision};

use crate::components::class_registry::find_class;
use crate::components::deploy::DeployContext;

/// Changes the configuration of a class. Secrets are encrypted here: they leave this function only in this form.
///
/// # Errors
/// `invalid` for a name; `payload-too-large`; `not-found`; `conflict` if the host has no key for secrets, or for a name of the
/// other kind; `unavailable`, `no-quorum`.
pub(crate) async fn change(
    host: &DeployContext,
    mut change: ChangeConfig,
    operation: &AuditedOperation,
) -> Result<Revision, Problem> {
    let class = ClassName::parse(&change.class)?;
    check_new_values(&change.set)?;
    let changed_at_ms = now_ms();
    for entry in &mut change.set {
        entry.changed_at_ms = changed_at_ms;
        if let Some(ConfigValue::Text(text)) = &entry.value
            && change.secret
        {
            let secret = host.secret_keys.encrypt(&class, &entry.name, text)?;
            entry.value = Some(ConfigValue::Secret(secret));
        }
    }
    let revision = host.odgm.catalog().change_config(change, operation).await?;
    Ok(Revision { revision })
}

/// The configuration of a class with the values in its manifest, but without the data of its secrets.
///
/// # Errors
/// `not-found` for the class.
pub(crate) fn read(odgm: &Odgm, class: &ClassName) -> Result<ConfigRead, Problem> {
    let catalog = odgm.catalog();
    let view = catalog.view();
    let manifest = &find_class(&view, class)?.settings.config;
    let mut items = merge_config(manifest, &catalog.class_config(class));
    for entry in &mut items {
        if let Some(ConfigValue::Secret(secret)) = &mut entry.value {
            secret.data.clear();
        }
    }
    Ok(ConfigRead { items })
}
