//! Reports the API keys that were created without authentication, when a gateway with
//! authentication starts.

use oprc_mesh::Mesh;
use oprc_types::access::ApiKey;

/// Waits for the catalog, and logs the names of all keys that an administrator has yet to confirm.
pub(crate) async fn report_unconfirmed_keys(mesh: Mesh) {
    let mut views = mesh.directory().watch_catalog();
    let Ok(view) = views.wait_for(|view| view.revision > 0).await else {
        return;
    };
    if let Some(keys) = unconfirmed_names(&view.keys) {
        tracing::warn!(
            keys,
            "these API keys were created without authentication, and are not valid; \
             confirm the keys that you know with `oprc key confirm NAME`, and revoke the other keys"
        );
    }
}

/// The names of the keys with unconfirmed tokens; `None` if there are none.
fn unconfirmed_names(keys: &[ApiKey]) -> Option<String> {
    let unconfirmed = keys.iter().filter(|key| key.has_unconfirmed_token());
    let names: Vec<&str> = unconfirmed.map(|key| key.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oprc_types::access::TokenHash;

    #[test]
    fn only_unconfirmed_keys_are_named() {
        let key = |name: &str, is_unconfirmed| ApiKey {
            name: name.to_owned(),
            tokens: vec![TokenHash {
                is_unconfirmed,
                ..TokenHash::default()
            }],
            ..ApiKey::default()
        };
        assert_eq!(unconfirmed_names(&[key("a", false)]), None);
        let keys = [key("a", true), key("b", false), key("c", true)];
        assert_eq!(unconfirmed_names(&keys).as_deref(), Some("a, c"));
    }
}
