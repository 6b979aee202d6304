//! Indexes of words and of long lists, whose objects an old release has stored.

use oprc_tests::{Class, Cluster, Reply, encode, guests};
use oprc_types::version::{ClusterVersion, Feature};
use serde_json::{Value, json};

use super::clients::answer;

const WORD_INDEX: &str = "[[class.index]]\nname = 'a'\nfields = ['name']\nwords = ['name']";
const LIST_INDEX: &str = "[[class.index]]\nname = 'a'\nfields = ['members']";
/// Versions 31 and 32 index up to 1,000 elements of a list, and version 33 accepts up to 10,000.
const TEAMS: [(&str, usize); 3] = [("a-small", 5), ("b-large", 1_500), ("c-huge", 12_000)];

pub(super) struct OldIndexes {
    people: Class,
    teams: Class,
    /// The old release has built the index of words.
    has_words: bool,
}

impl OldIndexes {
    pub(super) async fn open(cluster: &Cluster, version: ClusterVersion) -> Self {
        let has_words = version.has(Feature::WordSearch);
        let manifest = if has_words { WORD_INDEX } else { "" };
        let people = Class::deploy(cluster, "Person", guests::kv(), manifest).await;
        for (id, name) in [("a", "Lee, Benjamín"), ("b", "Ben Li")] {
            let object = people.object(id);
            object.put(&json!({ "name": name })).send().await.ok();
        }

        let teams = Class::deploy(cluster, "Team", guests::kv(), LIST_INDEX).await;
        for (id, size) in TEAMS {
            let members: Vec<_> = (0..size).map(|number| format!("m{number}")).collect();
            let object = teams.object(id);
            object.put(&json!({ "members": members })).send().await.ok();
        }
        Self {
            people,
            teams,
            has_words,
        }
    }

    /// Checks the results that the old release has given.
    pub(super) async fn check(&self) {
        for (member, first_team) in [(4, 0), (1_499, 1), (11_999, 2), (12_000, 3)] {
            let found = query(&self.teams, &format!("members@=m{member}")).await;
            let expected: Vec<_> = TEAMS[first_team..].iter().map(|team| team.0).collect();
            assert_eq!(sorted_ids(found), expected, "m{member}");
        }
        if self.has_words {
            self.check_search().await;
        }
    }

    /// The first release lacks the search, so both requests are refused until it is finalised.
    pub(super) async fn check_before_finalization(&self) {
        if !self.has_words {
            for refusal in [self.add_words().await, self.search().await] {
                let hint = refusal.expect(409).json()["hint"].to_string();
                assert!(hint.contains("oprc cluster finalize"), "{hint}");
            }
        }
    }

    /// Checks the old indexes, and then the indexes that a deployment builds under the new rules.
    pub(super) async fn check_after_finalization(&self) {
        self.check().await;
        self.add_words().await.ok();
        self.teams.redeploy(guests::kv(), LIST_INDEX).await.ok();
        self.check().await;
        self.check_search().await;
    }

    async fn add_words(&self) -> Reply {
        self.people.redeploy(guests::kv(), WORD_INDEX).await
    }

    async fn search(&self) -> Reply {
        query(&self.people, "name~=ben le").await
    }

    async fn check_search(&self) {
        assert_eq!(sorted_ids(self.search().await), ["a"]);
    }
}

async fn query(class: &Class, condition: &str) -> Reply {
    let path = format!("{}/objects?where={}", class.path(), encode(condition));
    answer(&class.http.get(path)).await
}

fn sorted_ids(page: Reply) -> Vec<String> {
    let page = page.ok().json();
    assert_eq!(page["next"], Value::Null);
    let items = page["items"].as_array().unwrap().iter();
    let mut ids: Vec<_> = items
        .map(|it| it["id"].as_str().unwrap().to_owned())
        .collect();
    ids.sort();
    ids
}
