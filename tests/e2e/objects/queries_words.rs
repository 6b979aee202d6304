//! Searches find objects by the prefixes of their words, by symbols, and by substrings in scripts
//! without spaces.

use std::collections::BTreeMap;

use futures::future::join_all;
use oprc_tests::grpc::{Grpc, pb};
use oprc_tests::{Class, Server, both, embedded, encode, guests, seed};
use oprc_types::error::Code;
use oprc_types::indexes::search_terms::TERMS_MAX;
use oprc_types::limits::INDEXED_VALUE_BYTES_MAX;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use serde_json::{Value, json};

use crate::objects::queries::{built, find, grpc_condition, index, page};

both!(each_protocol_searches);
embedded!(
    index_and_scan_agree_with_a_model,
    index_and_scan_find_every_script_and_symbol,
    long_texts_are_refused_but_old_ones_are_found,
    search_among_many_partial_matches_ends
);

/// An index with the words of the field `name`.
pub(super) fn word_index(name: &str, fields: &[&str]) -> String {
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

const TEXTS: [(&str, &str); 19] = [
    ("apple", "I like 🍎"),
    ("pear", "I like 🍐"),
    ("thumb", "👍🏽"),
    ("cpp", "C++ developer"),
    ("chef", "Chef"),
    ("radio", "ฉันชอบฟังวิทยุทุกวัน"),
    ("rice", "ฉันชอบกินข้าวทุกวัน"),
    ("shanghai", "我住在上海"),
    ("sea", "海上有一条船"),
    ("cities", "東京と京都"),
    ("tokyo", "東京都のタワー"),
    ("hyphen", "Wi-Fi, e-mail, O’Brien"),
    ("joined", "WiFi, email, OBrien"),
    ("near", "wild east, gmail of Gabrielle"),
    ("spaced", "wi fi, e mail, O Brien"),
    ("key1", "0123456789abcdef0123456789abcdef01"),
    ("key2", "0123456789abcdef0123456789abcdef02"),
    ("dots", "..."),
    ("empty", ""),
];

/// What a user types, and the ids in [`TEXTS`] that the search finds.
const SEARCHES: [(&str, &[&str]); 17] = [
    ("🍐", &["pear"]),
    ("like 🍐", &["pear"]),
    ("👍", &["thumb"]),
    ("...", &[]),
    ("c++", &["cpp"]),
    ("c", &["chef", "cpp"]),
    ("วิทยุ", &["radio"]),
    ("ทุกวัน", &["radio", "rice"]),
    ("上海", &["shanghai"]),
    ("海", &["sea", "shanghai"]),
    ("東京都", &["tokyo"]),
    ("ワー", &["tokyo"]),
    ("wi-fi", &["hyphen", "joined", "spaced"]),
    ("e-mail", &["hyphen", "joined", "spaced"]),
    ("o'brien", &["hyphen", "joined", "spaced"]),
    ("wifi email", &["hyphen", "joined"]),
    ("0123456789abcdef0123456789abcdef02", &["key2"]),
];

async fn index_and_scan_find_every_script_and_symbol(server: Server) {
    for manifest in [word_index("a", &["name"]), String::new()] {
        let class = Class::deploy(&server, "Note", guests::kv(), &manifest).await;
        let put = |(id, text)| class.object(id).put(&json!({ "name": text })).send();
        for reply in join_all(TEXTS.map(put)).await {
            reply.ok();
        }
        built(&class).await;

        for (typed, expected) in SEARCHES {
            let condition = format!("name~={}", json!(typed));
            assert_eq!(
                find(&class, &[&condition], "", 1).await,
                expected,
                "{typed}"
            );
            let count = json!({ "where": { "name": { "search": typed } }, "count": true });
            let request = class.http.post(format!("{}/query", class.path()));
            let counted = request.json(&count).send().await.expect(200).json();
            assert_eq!(counted["count"], expected.len(), "{typed}");
        }
        assert_eq!(
            find(&class, &["name~=\" \""], "", 100).await.len(),
            TEXTS.len()
        );

        let moved = json!({ "name": "海上的🍐" });
        class.object("shanghai").put(&moved).send().await.ok();
        assert!(find(&class, &["name~=上海"], "", 1).await.is_empty());
        let found = find(&class, &["name~=🍐"], "", 1).await;
        assert_eq!(found, ["pear", "shanghai"]);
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
            words: WORDS.sample(rng, words).copied().collect(),
            members: MEMBERS.sample(rng, members).copied().collect(),
            team: rng.random_range(0..2),
            age: rng.random_range(0..6),
        }
    }

    /// The name is a list for some, and the list of members is long for some.
    fn fields(&self) -> Value {
        let words: Vec<_> = self.words.iter().map(|(stored, _)| *stored).collect();
        let mut members = self.members.clone();
        let name = match self.age {
            0 => json!(words),
            _ => json!(words.join(", ")),
        };
        if self.age == 1 {
            members.resize(1_001, "other");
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
    let words: Vec<_> = WORDS.sample(rng, count).collect();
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
    let numbers: Vec<_> = (0..5_000).map(|it| it.to_string()).collect();
    // Each ideograph adds two terms.
    let too_long: String = ('\u{4e00}'..).take(TERMS_MAX / 2 + 1).collect();
    for (id, filler) in [
        ("a", format!("{too_long} 4999")),
        ("b", numbers.join(" ")),
        ("c", "x ".repeat(INDEXED_VALUE_BYTES_MAX)),
    ] {
        let name = json!({ "name": format!("{filler} last word") });
        class.object(id).put(&name).send().await.ok();
    }

    let manifest = word_index("a", &["name"]);
    class.redeploy(guests::kv(), &manifest).await.ok();
    built(&class).await;
    let long = json!({ "name": too_long });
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
        ("\u{4e01}\u{4e02}\u{4e03}", &["a"]),
        ("...", &[]),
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
