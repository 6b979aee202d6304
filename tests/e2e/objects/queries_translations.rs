//! Measures the recall and precision of searches in real Thai, Japanese and Chinese text: the
//! gettext translations that are installed on the machine. ICU says which words a text has.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use futures::future::join_all;
use oprc_tests::{Class, Kind, Server, guests, require_program, root, run};
use oprc_types::indexes::{search_terms, words};
use oprc_types::scalar::Scalar;
use serde_json::json;

use crate::objects::queries::{built, find};
use crate::objects::queries_words::word_index;

const TEXTS_PER_LANGUAGE: usize = 2_000;

struct Translation {
    text: String,
    words: Vec<String>,
}

#[test]
#[ignore = "manual: a measurement that needs Node.js and the translations of Debian's packages"]
fn search_finds_the_words_of_icu() {
    require_program("node", &["--version"]);
    run(async {
        let server = Server::start(Kind::Embedded).await;
        for locale in ["th", "ja", "zh_CN"] {
            let texts = translations(locale);
            print_rows(locale, &texts);
            measure(&store(&server, &texts).await, &texts).await;
        }
    });
}

fn translations(locale: &str) -> Vec<Translation> {
    let output = Command::new("node")
        .arg(root().join("tests/e2e/objects/translations.mjs"))
        .args([locale, &TEXTS_PER_LANGUAGE.to_string()])
        .output()
        .unwrap();
    let texts: Vec<(String, Vec<String>)> =
        serde_json::from_slice(&output.stdout).unwrap_or_default();
    assert!(
        texts.len() == TEXTS_PER_LANGUAGE,
        "/usr/share/locale/{locale} has too few translations; install libglib2.0-data and \
         libgtk-3-common with their translations\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let translation = |(text, words)| Translation { text, words };
    texts.into_iter().map(translation).collect()
}

fn print_rows(locale: &str, texts: &[Translation]) {
    let (mut characters, mut rows, mut old_rows) = (0, 0, 0);
    for Translation { text, .. } in texts {
        characters += text.chars().count();
        let terms = search_terms::indexed(&Scalar::Text(text.into()));
        rows += terms.unwrap().len();
        let content = json!(text).to_string();
        old_rows += words::indexed(content.as_bytes(), "").unwrap().len();
    }
    println!("{locale}: {characters} characters, {rows} index rows, {old_rows} by the old rules");
}

/// Stores each text in an object whose id is the position of the text.
async fn store(server: &Server, texts: &[Translation]) -> Class {
    let class = Class::deploy(server, "Text", guests::kv(), &word_index("a", &["name"])).await;
    built(&class).await;
    let put = |number: &usize| {
        let fields = json!({ "name": texts[*number].text });
        class.object(number.to_string()).put(&fields).send()
    };
    for numbers in (0..texts.len()).collect::<Vec<_>>().chunks(50) {
        for reply in join_all(numbers.iter().map(put)).await {
            reply.ok();
        }
    }
    class
}

/// Searches for each distinct word. A word counts as found if the result has all texts in which ICU
/// sees the word.
async fn measure(class: &Class, texts: &[Translation]) {
    let mut places = BTreeMap::<&str, BTreeSet<usize>>::new();
    for (number, text) in texts.iter().enumerate() {
        for word in &text.words {
            places.entry(word).or_default().insert(number);
        }
    }

    let (mut missed, mut results, mut lacking, mut other_boundaries) = (Vec::new(), 0, 0, 0);
    for (word, expected) in &places {
        let ids = find(class, &[&format!("name~={}", json!(word))], "", 1_000).await;
        let found: BTreeSet<usize> = ids.iter().map(|id| id.parse().unwrap()).collect();
        if !found.is_superset(expected) {
            missed.push(word);
        }
        results += found.len();
        for number in found.difference(expected) {
            // In a label, `_` marks the access key, and is not a part of the word.
            let text = texts[*number].text.replace('_', "");
            if text.contains(&word.replace('_', "")) {
                other_boundaries += 1;
            } else {
                lacking += 1;
            }
        }
    }

    println!(
        "  {} of {} words are found; of {results} results, {lacking} lack the word, and \
         {other_boundaries} have it where ICU sees other word boundaries",
        places.len() - missed.len(),
        places.len()
    );
    assert!(missed.len() * 100 <= places.len() * 2, "{missed:?}");
    assert!(lacking * 100 <= results * 2);
}
