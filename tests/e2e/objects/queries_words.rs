//! Searches find objects by the beginnings of their words.

use std::collections::BTreeMap;

use futures::future::join_all;
use oprc_tests::grpc::{Grpc, pb};
use oprc_tests::{Class, Server, both, embedded, encode, guests, seed};
use oprc_types::error::Code;
use oprc_types::limits::{INDEX_BEGINNINGS_MAX, INDEX_ELEMENTS_MAX, INDEXED_VALUE_BYTES_MAX};
use rand::Rng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

use crate::objects::queries::{built, find, grpc_condition, index, page};

both!(each_protocol_searches);
embedded!(
    index_and_scan_agree_with_a_model,
    long_texts_are_refused_but_old_ones_are_found,
    search_among_many_partial_matches_ends
);

/// An index with the words of the field `name`.
fn word_index(name: &str, fields: &[&str]) -> String {
    index(name, fields) + "words = [\"name\"]\n"
}

async fn each_protocol_searches(server: Server) {
    let class = Class::deploy(&server, "Person", guests::kv(), "").await;
    for (id, name) in [("a", "Lee, Benjamín"), ("b", "Ben Li"), ("c", "BEN LEIGH")] {
        let object = class.object(id);
        let fields = json!({ "name": name, "tags": ["x"] });
        object.put(&fields).send().await.ok();
    }
    let manifest = word_index("search", &["name"]) + &word_index("tagged", &["name", "tags"]);
    class.redeploy(guests::kv(), &manifest).await.ok();
    built(&class).await;

    assert_eq!(find(&class, &["name~=ben le"], "", 1).await, ["a", "c"]);
    let count = ["ls", &class.name, "--where", "name~=ben le", "--count"];
    assert_eq!(server.cli(&count).await.ok().trim(), "2");
    let described = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(described.contains("(name; words: name)"), "{described}");

    let request = pb::CountRequest {
        class_name: class.name.clone(),
        conditions: vec![grpc_condition("name", pb::Operator::Search, "\"li\"")],
        ..pb::CountRequest::default()
    };
    let counted = Grpc::to(&server).await.objects.count(request).await;
    assert_eq!(counted.unwrap().into_inner().count, 1);

    let (first, cursor) = page(&class, "where=name~%3Dben&where=tags@%3Dx&limit=1").await;
    let swapped = format!("where=tags@%3Dx&where=name~%3Dben{}", cursor.unwrap());
    assert_eq!(first, ["a"]);
    assert_eq!(page(&class, &swapped).await.0, ["b", "c"]);

    let (_, cursor) = page(&class, "where=name~%3Dben&limit=1").await;
    let other_search = format!("where=name~%3Dle{}", cursor.unwrap());
    let other_tag = swapped.replacen("%3Dx", "%3Dy", 1);
    for query in [&other_search, &other_tag, "where=name~%3Dle&order=name"] {
        let path = format!("{}/objects?{query}", class.path());
        class.http.get(path).send().await.problem(Code::Invalid);
    }
}

/// Words as they are stored, and as the model compares them.
const WORDS: [(&str, &str); 8] = [
    ("Ben", "ben"),
    ("Benjamín", "benjamin"),
    ("BEA", "bea"),
    ("Lee", "lee"),
    ("Léon", "leon"),
    ("Łukasz", "lukasz"),
    ("ann", "ann"),
    ("A", "a"),
];
const MEMBERS: [&str; 3] = ["x", "y", "z"];

#[derive(Clone)]
struct Person {
    words: Vec<(&'static str, &'static str)>,
    members: Vec<&'static str>,
    team: u8,
    age: u8,
}

impl Person {
    fn any(rng: &mut StdRng) -> Self {
        let (words, members) = (rng.random_range(0..5), rng.random_range(0..3));
        Self {
            words: WORDS.choose_multiple(rng, words).copied().collect(),
            members: MEMBERS.choose_multiple(rng, members).copied().collect(),
            team: rng.random_range(0..2),
            age: rng.random_range(0..6),
        }
    }

    /// The name is a list for some, and a list of members is too long for its rows for some.
    fn fields(&self) -> Value {
        let words: Vec<_> = self.words.iter().map(|(stored, _)| *stored).collect();
        let mut members = self.members.clone();
        let name = match self.age {
            0 => json!(words),
            _ => json!(words.join(", ")),
        };
        if self.age == 1 {
            members.resize(INDEX_ELEMENTS_MAX + 1, "other");
        }
        json!({ "name": name, "members": members, "team": self.team, "age": self.age })
    }

    fn has(&self, beginning: &str) -> bool {
        let mut words = self.words.iter();
        words.any(|(_, folded)| folded.starts_with(beginning))
    }
}

async fn index_and_scan_agree_with_a_model(server: Server) {
    let manifest =
        word_index("a", &["team", "name", "age"]) + &word_index("b", &["name", "members", "-age"]);
    for manifest in [manifest, String::new()] {
        let mut rng = seed::rng("search");
        let class = Class::deploy(&server, "Person", guests::kv(), &manifest).await;
        let mut people = BTreeMap::new();
        for _ in 0..3 {
            let changes = (0..60).filter(|_| rng.random_bool(0.7)).collect::<Vec<_>>();
            let mut writes = Vec::new();
            for number in changes {
                let object = class.object(format!("o{number:02}"));
                if people.remove(&object.id).is_some() && rng.random_bool(0.2) {
                    writes.push(object.delete().send());
                    continue;
                }
                let person = Person::any(&mut rng);
                writes.push(object.put(&person.fields()).send());
                people.insert(object.id, person);
            }
            for reply in join_all(writes).await {
                reply.ok();
            }

            // These commits change only the versions in the main rows.
            for id in people.keys().step_by(3) {
                let other = json!({ "other": rng.random::<u32>() });
                class.object(id).patch(&other).send().await.ok();
            }

            built(&class).await;
            for _ in 0..20 {
                check_any_search(&class, &people, &mut rng).await;
            }
        }
    }
}

async fn check_any_search(class: &Class, people: &BTreeMap<String, Person>, rng: &mut StdRng) {
    let count = rng.random_range(0..3);
    let words: Vec<_> = WORDS.choose_multiple(rng, count).collect();
    let beginning = |(_, word): &&(_, &'static str)| &word[..rng.random_range(1..=word.len())];
    let beginnings: Vec<&str> = words.iter().map(beginning).collect();
    let mut conditions = vec![format!("name~={}", beginnings.join(" "))];
    let mut expected: Vec<_> = people.iter().collect();
    expected.retain(|(_, person)| beginnings.iter().all(|it| person.has(it)));

    if rng.random() {
        conditions.push("team=1".to_owned());
        expected.retain(|(_, person)| person.team == 1);
    } else {
        conditions.push("members@=x".to_owned());
        expected.retain(|(_, person)| person.members.contains(&"x"));
    }
    if rng.random() {
        conditions.extend(["age<5", "age!=2"].map(str::to_owned));
        expected.retain(|(_, person)| person.age < 5 && person.age != 2);
    }

    let order = *["age", "-age"].choose(rng).unwrap();
    let conditions: Vec<_> = conditions.iter().map(String::as_str).collect();
    let mut found = find(class, &conditions, order, rng.random_range(1..8)).await;
    let mut ages: Vec<_> = found.iter().map(|id| people[id].age).collect();
    if order == "-age" {
        ages.reverse();
    }
    assert!(ages.is_sorted(), "{conditions:?} {order}: {ages:?}");
    found.sort();
    let expected: Vec<_> = expected.into_iter().map(|(id, _)| id.clone()).collect();
    assert_eq!(found, expected, "{conditions:?} {order}");
}

async fn long_texts_are_refused_but_old_ones_are_found(server: Server) {
    let class = Class::deploy(&server, "Note", guests::kv(), "").await;
    let numbers = |count: usize| (0..count).map(|it| it.to_string()).collect::<Vec<_>>();
    for (id, filler) in [
        ("a", numbers(INDEX_BEGINNINGS_MAX + 1).join(" ")),
        ("b", numbers(INDEX_BEGINNINGS_MAX / 2).join(" ")),
        ("c", "x ".repeat(INDEXED_VALUE_BYTES_MAX)),
    ] {
        let name = json!({ "name": format!("{filler} last word") });
        class.object(id).put(&name).send().await.ok();
    }

    let manifest = word_index("a", &["name"]);
    class.redeploy(guests::kv(), &manifest).await.ok();
    built(&class).await;
    let long = json!({ "name": numbers(INDEX_BEGINNINGS_MAX + 1).join(" ") });
    let object = class.object("b");
    let set = json!({ "key": "name", "value": long["name"] });
    for write in [object.patch(&long), object.method("set").json(&set)] {
        let refusal = write.send().await.problem(Code::PayloadTooLarge);
        assert!(
            refusal["detail"].to_string().contains("index a"),
            "{refusal}"
        );
    }

    let searches = [
        ("word la", &["a", "b", "c"][..]),
        ("4999 last", &["a", "b"]),
        ("x", &["c"]),
        ("", &["a", "b", "c"]),
    ];
    for (text, expected) in searches {
        let found = find(&class, &[&format!("name~={text}")], "", 1).await;
        assert_eq!(found, expected, "{text}");
    }
}

/// Such a search leaves the threads of the runtime, and begins again.
async fn search_among_many_partial_matches_ends(server: Server) {
    let manifest = format!(
        "grid = {{ partitions = 1, replicas = 1 }}\n{}",
        word_index("a", &["name"])
    );
    let class = Class::deploy(&server, "Pair", guests::kv(), &manifest).await;
    built(&class).await;
    let shared = ('a'..='x').map(String::from).collect::<Vec<_>>().join(" ");
    let put = |number: &usize| {
        let own = if *number == 399 {
            "y z"
        } else {
            ["y", "z"][number % 2]
        };
        let name = json!({ "name": format!("{shared} {own}") });
        class.object(format!("o{number:03}")).put(&name).send()
    };
    for some in (0..400).collect::<Vec<_>>().chunks(50) {
        for reply in join_all(some.iter().map(put)).await {
            reply.ok();
        }
    }

    let query = format!("where={}", encode(&format!("name~={shared} y z")));
    assert_eq!(page(&class, &query).await, (vec!["o399".to_owned()], None));
}
