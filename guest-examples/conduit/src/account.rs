//! Users, and whom they follow.

use std::collections::BTreeSet;

use oprc::Class;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::{Result, checked, ensure};

/// The feed puts all followed authors into one `is_in`, which takes up to 1,000 values.
const FOLLOWING_MAX: usize = 1_000;

/// A user. The id is random, because the name and the address can change.
#[oprc::class]
#[derive(Default)]
pub struct Account {
    /// In lower case, because a unique index compares strings exactly.
    pub email: String,
    pub username: String,
    pub bio: Option<String>,
    pub image: Option<String>,
    pub password_hash: String,
    /// Grows with each new password, which ends the sessions of the old password.
    pub password_version: u32,
    /// The ids of the followed accounts.
    pub following: BTreeSet<String>,
}

/// `None` keeps a value. An empty `bio` or `image` removes it.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Changes {
    pub email: Option<String>,
    pub username: Option<String>,
    pub bio: Option<String>,
    pub image: Option<String>,
}

#[oprc::methods]
impl Account {
    /// Creates or changes the account, and returns the version of its password.
    pub fn save(&mut self, changes: Changes, password_hash: Option<String>) -> Result<u32> {
        if let Some(email) = changes.email {
            self.email = checked("email", email.to_lowercase(), 254)?;
            ensure(self.email.contains('@'), "email", "is invalid")?;
        }
        if let Some(username) = changes.username {
            self.username = checked("username", username, 40)?;
            let is_plain = |c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-');
            let rule = "can have only a to z, 0 to 9, _ and -";
            ensure(self.username.chars().all(is_plain), "username", rule)?;
        }
        if let Some(bio) = changes.bio {
            self.bio = optional("bio", bio)?;
        }
        if let Some(image) = changes.image {
            let is_allowed = image.is_empty() || image.starts_with("https://");
            ensure(is_allowed, "image", "must begin with https://")?;
            self.image = optional("image", image)?;
        }
        if let Some(hash) = password_hash {
            self.password_hash = hash;
            self.password_version += 1;
        }
        Ok(self.password_version)
    }

    pub fn follow(&mut self, author: String) -> Result<()> {
        self.following.insert(author);
        ensure(
            self.following.len() <= FOLLOWING_MAX,
            "following",
            "is full",
        )
    }

    pub fn unfollow(&mut self, author: &str) {
        self.following.remove(author);
    }
}

fn optional(field: &str, text: String) -> Result<Option<String>> {
    let text = (!text.is_empty()).then(|| checked(field, text, 400));
    text.transpose()
}

/// Returns the query for the account with this name.
pub fn named(username: String) -> Result<oprc::Query<Account>> {
    let username = checked("username", username, 40)?;
    Ok(Account::query().filter(Account::FIELDS.username.eq(&username)))
}
