//! Commands that create, rotate, confirm and revoke API keys. The catalog stores only the hashes of
//! their tokens.

use oprc_types::access::{
    API_KEYS_MAX, ApiKey, ChangeKey, KeyChange, ROOT_KEY, RotateKey, SCOPES_MAX, Scope,
    TOKENS_PER_KEY_MAX, TokenHash,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::KeyName;

use super::change_set::{ChangeSet, CommandResult, put, unchanged};
use super::record_keys::CatalogKey;
use super::state::CatalogState;
use crate::catalog::records::CatalogItem;

/// Size of a SHA-256 hash.
const HASH_BYTES: usize = 32;

/// Changes an API key.
pub(crate) fn change(state: &CatalogState, change: &ChangeKey, index: u64) -> CommandResult {
    match &change.change {
        Some(KeyChange::Create(key)) => create(state, key, index),
        Some(KeyChange::Rotate(rotate)) => self::rotate(state, rotate, index),
        Some(KeyChange::Revoke(name)) => revoke(state, name, index),
        Some(KeyChange::Confirm(name)) => confirm(state, name, index),
        None => Err(Problem::new(
            Code::Invalid,
            "this host does not know this kind of change of a key",
        )),
    }
}

fn create(state: &CatalogState, key: &ApiKey, index: u64) -> CommandResult {
    check(key)?;
    match state.api_keys.get(&key.name) {
        Some(existing) if existing == key => return unchanged(state),
        Some(_) => {
            let problem = Problem::new(Code::Conflict, format!("the key {} exists", key.name));
            return Err(problem.hint("rotate or revoke it, or choose another name"));
        }
        None if state.api_keys.len() >= API_KEYS_MAX => {
            let detail = format!("the cluster has {API_KEYS_MAX} keys, which is the limit");
            return Err(Problem::new(Code::Conflict, detail).hint("revoke keys that are not used"));
        }
        None => check_new_tokens(state, &key.tokens)?,
    }
    put(state, index, CatalogItem::Key(key.clone()))
}

/// Adds a new token. If `before_until_ms` is set, the previous token stays valid until then.
fn rotate(state: &CatalogState, rotate: &RotateKey, index: u64) -> CommandResult {
    let key = find(state, &rotate.name)?;
    if key.tokens.first() == Some(&rotate.token) {
        return unchanged(state);
    }
    check_new_tokens(state, std::slice::from_ref(&rotate.token))?;
    let mut tokens = vec![rotate.token.clone()];
    if rotate.previous_valid_until_ms > 0 {
        let previous = key.tokens.first().map(|token| TokenHash {
            valid_until_ms: rotate.previous_valid_until_ms,
            ..token.clone()
        });
        tokens.extend(previous);
    }
    let mut key = key.clone();
    key.tokens = tokens;
    put(state, index, CatalogItem::Key(key))
}

fn revoke(state: &CatalogState, name: &str, index: u64) -> CommandResult {
    find(state, name)?;
    let mut changes = ChangeSet::new(state, index);
    changes.delete(CatalogKey::ApiKey(name.to_owned()));
    changes.changed()
}

/// Makes the unconfirmed tokens of a key valid.
fn confirm(state: &CatalogState, name: &str, index: u64) -> CommandResult {
    let key = find(state, name)?;
    if !key.has_unconfirmed_token() {
        return unchanged(state);
    }
    let mut key = key.clone();
    for token in &mut key.tokens {
        token.is_unconfirmed = false;
    }
    put(state, index, CatalogItem::Key(key))
}

fn find<'s>(state: &'s CatalogState, name: &str) -> Result<&'s ApiKey, Problem> {
    state.api_keys.get(name).ok_or_else(|| {
        Problem::new(Code::NotFound, format!("there is no key {name:?}"))
            .hint("`oprc key ls` lists the keys")
    })
}

fn check(key: &ApiKey) -> Result<(), Problem> {
    let invalid = |detail: String| Err(Problem::new(Code::Invalid, detail));
    KeyName::parse(&key.name)?;
    if key.name == ROOT_KEY {
        return invalid(format!(
            "the name {ROOT_KEY} is reserved for the root key; choose another one"
        ));
    }
    if key.scopes.is_empty() || key.scopes.len() > SCOPES_MAX {
        return invalid(format!(
            "a key must have 1 to {SCOPES_MAX} scopes, not {}",
            key.scopes.len()
        ));
    }
    for scope in &key.scopes {
        Scope::parse(scope).map_err(|error| Problem::new(Code::Invalid, error.to_string()))?;
    }
    if key.tokens.is_empty() || key.tokens.len() > TOKENS_PER_KEY_MAX {
        return invalid(format!(
            "a key must have 1 to {TOKENS_PER_KEY_MAX} tokens, not {}",
            key.tokens.len()
        ));
    }
    key.rates.unwrap_or_default().check()
}

/// Checks that no other token has the same id: a request's token is found by its id.
fn check_new_tokens(state: &CatalogState, tokens: &[TokenHash]) -> Result<(), Problem> {
    if tokens.iter().any(|token| token.hash.len() != HASH_BYTES) {
        return Err(Problem::new(
            Code::Invalid,
            "a token must be given as its SHA-256",
        ));
    }
    let mut known = state.api_keys.values().flat_map(|key| &key.tokens);
    if known.any(|old| tokens.iter().any(|new| new.id == old.id)) {
        return Err(Problem::new(
            Code::Conflict,
            "another key has a token with this id",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::access::Token;
    use oprc_types::rate_limits::RateLimits;

    use super::*;
    use crate::catalog::records::CatalogCommand;
    use crate::catalog::test_catalog::TestCatalog;

    fn key(name: &str, id: u64) -> ApiKey {
        let tokens = vec![Token::new(id, [id as u8; 32]).hash()];
        ApiKey {
            name: name.to_owned(),
            scopes: vec!["read".to_owned()],
            tokens,
            ..ApiKey::default()
        }
    }

    fn run(catalog: &mut TestCatalog, change: KeyChange) -> Result<(), Code> {
        let command = CatalogCommand::ChangeKey(ChangeKey {
            change: Some(change),
        });
        catalog
            .run(&command)
            .map(drop)
            .map_err(|problem| problem.kind())
    }

    /// Ids and expiry times of a key's tokens.
    fn tokens(catalog: &TestCatalog, name: &str) -> Vec<(u64, u64)> {
        let view = catalog.view();
        let key = view.keys.iter().find(|key| key.name == name);
        key.into_iter()
            .flat_map(|key| &key.tokens)
            .map(|token| (token.id, token.valid_until_ms))
            .collect()
    }

    #[test]
    fn keys_are_created_rotated_and_revoked() {
        let mut catalog = TestCatalog::default();
        assert_eq!(run(&mut catalog, KeyChange::Create(key("ci", 1))), Ok(()));
        let revision = catalog.view().revision;
        assert_eq!(run(&mut catalog, KeyChange::Create(key("ci", 1))), Ok(()));
        assert_eq!(
            catalog.view().revision,
            revision,
            "a repeated command changes nothing"
        );
        assert_eq!(
            run(&mut catalog, KeyChange::Create(key("ci", 2))),
            Err(Code::Conflict)
        );
        assert_eq!(
            run(&mut catalog, KeyChange::Create(key("other", 1))),
            Err(Code::Conflict)
        );
        let rotate = |id, previous_valid_until_ms| {
            let token = Token::new(id, [9; 32]).hash();
            KeyChange::Rotate(RotateKey {
                name: "ci".to_owned(),
                token,
                previous_valid_until_ms,
            })
        };
        assert_eq!(run(&mut catalog, rotate(2, 500)), Ok(()));
        assert_eq!(tokens(&catalog, "ci"), [(2, 0), (1, 500)]);
        // Only the current and the previous token are valid.
        assert_eq!(run(&mut catalog, rotate(3, 900)), Ok(()));
        assert_eq!(tokens(&catalog, "ci"), [(3, 0), (2, 900)]);
        assert_eq!(run(&mut catalog, rotate(3, 1_000)), Ok(()));
        assert_eq!(
            tokens(&catalog, "ci"),
            [(3, 0), (2, 900)],
            "a repeated command changes nothing"
        );
        assert_eq!(run(&mut catalog, rotate(4, 0)), Ok(()));
        assert_eq!(tokens(&catalog, "ci"), [(4, 0)]);
        assert_eq!(
            run(&mut catalog, KeyChange::Revoke("ci".to_owned())),
            Ok(())
        );
        assert!(catalog.view().keys.is_empty());
        assert_eq!(
            run(&mut catalog, KeyChange::Revoke("ci".to_owned())),
            Err(Code::NotFound)
        );
        assert_eq!(run(&mut catalog, rotate(5, 0)), Err(Code::NotFound));
    }

    /// A rotation must not make the previous token valid, either.
    #[test]
    fn tokens_stay_unconfirmed_until_their_key_is_confirmed() {
        let mut catalog = TestCatalog::default();
        let unconfirmed = |id| TokenHash {
            is_unconfirmed: true,
            ..Token::new(id, [9; 32]).hash()
        };
        let flags = |catalog: &TestCatalog| -> Vec<bool> {
            catalog.view().keys[0]
                .tokens
                .iter()
                .map(|token| token.is_unconfirmed)
                .collect()
        };
        let create = KeyChange::Create(ApiKey {
            tokens: vec![unconfirmed(1)],
            ..key("ci", 1)
        });
        assert_eq!(run(&mut catalog, create), Ok(()));
        let rotate = RotateKey {
            name: "ci".to_owned(),
            token: unconfirmed(2),
            previous_valid_until_ms: 900,
        };
        assert_eq!(run(&mut catalog, KeyChange::Rotate(rotate)), Ok(()));
        assert_eq!(flags(&catalog), [true, true]);
        let confirm = || KeyChange::Confirm("ci".to_owned());
        assert_eq!(run(&mut catalog, confirm()), Ok(()));
        assert_eq!(flags(&catalog), [false, false]);
        assert_eq!(
            tokens(&catalog, "ci"),
            [(2, 0), (1, 900)],
            "nothing else changes"
        );
        let revision = catalog.view().revision;
        assert_eq!(run(&mut catalog, confirm()), Ok(()));
        assert_eq!(
            catalog.view().revision,
            revision,
            "a repeated command changes nothing"
        );
        assert_eq!(
            run(&mut catalog, KeyChange::Confirm("other".to_owned())),
            Err(Code::NotFound)
        );
    }

    #[test]
    fn invalid_keys_are_rejected() {
        let mut catalog = TestCatalog::default();
        let with_scopes = |count| ApiKey {
            scopes: vec!["read".to_owned(); count],
            ..key("a", 1)
        };
        let short = TokenHash {
            hash: bytes::Bytes::from_static(b"short"),
            ..TokenHash::default()
        };
        for invalid in [
            key("", 1),
            key("1a", 1),
            key(ROOT_KEY, 1),
            with_scopes(0),
            with_scopes(SCOPES_MAX + 1),
            ApiKey {
                scopes: vec!["invoke".to_owned()],
                ..key("a", 1)
            },
            ApiKey {
                tokens: Vec::new(),
                ..key("a", 1)
            },
            ApiKey {
                tokens: vec![short],
                ..key("a", 1)
            },
            ApiKey {
                rates: Some(RateLimits {
                    burst: 1,
                    ..RateLimits::default()
                }),
                ..key("a", 1)
            },
        ] {
            let result = run(&mut catalog, KeyChange::Create(invalid.clone()));
            assert_eq!(result, Err(Code::Invalid), "{invalid:?}");
        }
        assert_eq!(
            run(&mut catalog, KeyChange::Create(with_scopes(SCOPES_MAX))),
            Ok(())
        );
    }

    #[test]
    fn number_of_keys_is_limited() {
        let mut catalog = TestCatalog::without_store();
        for number in 0..API_KEYS_MAX as u64 {
            let create = KeyChange::Create(key(&format!("k{number}"), number));
            assert_eq!(run(&mut catalog, create), Ok(()));
        }
        assert_eq!(
            run(&mut catalog, KeyChange::Create(key("more", 9_999))),
            Err(Code::Conflict)
        );
    }
}
