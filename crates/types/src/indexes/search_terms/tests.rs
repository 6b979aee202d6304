use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use xxhash_rust::xxh3::Xxh3;

use super::*;
use crate::indexes::words;

fn has_terms(search: &Search, value: &Scalar<'_>) -> bool {
    let terms = indexed(value).unwrap();
    search.terms().iter().all(|term| terms.contains(term))
}

/// Also checks that the terms agree with the result.
fn finds(typed: &str, text: &str) -> bool {
    let (search, value) = (Search::parse(typed), Scalar::Text(text.into()));
    let is_match = search.matches(&value);
    if is_match || search.is_exact() {
        assert_eq!(has_terms(&search, &value), is_match, "{typed:?} {text:?}");
    }
    is_match
}

#[track_caller]
fn check(typed: &str, found: &[&str], missed: &[&str]) {
    for text in found {
        assert!(finds(typed, text), "{typed:?} misses {text:?}");
    }
    for text in missed {
        assert!(!finds(typed, text), "{typed:?} finds {text:?}");
    }
}

#[test]
fn words_are_found_by_prefixes_in_any_order_case_and_spelling() {
    check("ben le", &["Lee, Benjamín"], &["Ben Li", "Ruben Lee"]);
    check("strasse lodz", &["STRAẞE Łódź"], &[]);
    check("οδος שלום", &["ΟΔΟΣ שָׁלוֹם"], &[]);
    check("file12", &["ﬁle１２３"], &[]);
    check("example lee", &["ann.lee@mail.example"], &[]);
    check("mai", &["mail"], &["email"]);
    check("कि", &["किताब"], &["का"]);
    check("서울", &["서울에서 만나요"], &["울서"]);
    check("하", &["한국"], &[]);
}

#[test]
fn hyphens_and_apostrophes_are_optional() {
    let spellings = ["WiFi", "Wi-Fi", "Wi\u{2011}Fi", "Gratis-Wi-Fi"];
    check("wifi", &spellings, &["wi fi"]);
    check("wi-fi", &spellings, &["wild", "hifi", "wi hifi"]);
    check("wi-fi", &["wi fi"], &[]);
    check("wi-fi-router", &["wifi router"], &["wifi"]);
    check("e-mail", &["emails", "l'e-mail"], &["mail", "e gmail"]);
    check("o'brien", &["OBrien", "O’Brien", "O Brien"], &["Brien"]);
    check("covid-19", &["COVID19", "covid 19"], &["covid"]);
    check("1-2", &["1-2"], &["12"]);
    check("5551234", &["555-1234"], &[]);
}

#[test]
fn compounds_have_selective_terms() {
    assert_eq!(Search::parse("e-mail").terms(), ["*mai", "*ail", "e"]);
    assert_eq!(Search::parse("INV-1234").terms(), ["inv", "*234", "*123"]);
    assert!(Search::parse("2024-01-15").is_exact());
}

#[test]
fn scripts_without_spaces_are_found_by_substrings() {
    check("วิทยุ", &["ฉันชอบฟังวิทยุทุกวัน"], &["ฉันชอบกินข้าวทุกวัน"]);
    check("ข้าว", &["กินข้าว"], &["ข่าว", "ขาว"]);
    check("าน", &["งาน"], &["ทำนา"]);
    check("ธ.ค.", &["5 ธ.ค. 2567"], &["ธนาคาร"]);
    check("เปิด", &["เ_ปิด"], &[]);
    check("ລາວ", &["ພາສາລາວ"], &[]);
    check("ភាសាខ្មែរ", &["ភាសា\u{200b}ខ្មែរ"], &[]);
    check("စာ", &["မြန်မာစာ"], &[]);
    check("上海", &["我住在上海"], &["海上有一条船", "早上，海边"]);
    check("京", &["東京タワー"], &[]);
    check("東京都", &["東京都庁"], &["東京と京都"]);
    check("葛城", &["葛\u{e0100}城市"], &[]);
    check("ワー", &["東京ﾀﾜｰ"], &["ワイン"]);
    check("ガイド", &["ｶﾞｲﾄﾞ", "カ\u{3099}イド"], &["カイト"]);
    check("なか", &["おなか"], &["ながい"]);
    check("ジョンスミス", &["ジョン・スミス"], &[]);
    check("ジョン・スミス", &["ジョンスミス"], &[]);
    check("phone ケース", &["新型Phoneケース"], &["Phone"]);
}

#[test]
fn final_signs_belong_to_the_word() {
    let others = ["C", "Chef", "C#", "C+", "abc++", "c ++"];
    check("c++", &["C++ developer", "C++17", "Ｃ＋＋言語"], &others);
    check("c#", &["C#", "C♯ minor"], &["C", "C++"]);
    check("c", &["C++", "C#"], &[]);
    check("c++17", &["C++ 17"], &["C 17"]);
    check("ann+lee", &["Lee, Ann", "ann+lee@mail.example"], &[]);
    check("#rust", &["rust", "#rust"], &[]);
}

#[test]
fn symbols_narrow_a_search() {
    check("like 🍐", &["I like🍎🍐"], &["I like 🍎"]);
    check("❤", &["❤\u{fe0f}"], &[]);
    check("❤\u{fe0f}", &["❤"], &[]);
    check("👍🏽", &["👍", "👍🏿"], &["👎🏽"]);
    check("👩\u{200d}💻", &["👩🏽\u{200d}💻"], &["👩💻", "👩\u{200d}🚀"]);
    check("💻", &["👩\u{200d}💻"], &[]);
    check("🇪🇸", &["🇩🇪🇪🇸"], &["🇩🇪🇸🇪"]);
    let scotland = "🏴\u{e0067}\u{e0062}\u{e0073}\u{e0063}\u{e0074}\u{e007f}";
    let wales = "🏴\u{e0067}\u{e0062}\u{e0077}\u{e006c}\u{e0073}\u{e007f}";
    check(scotland, &[scotland], &[wales, "🏴"]);
    check("#\u{fe0f}\u{20e3}", &["#\u{20e3}"], &["*\u{fe0f}\u{20e3}"]);
    check("$5", &["5 $", "＄5"], &["5 €"]);
    check("Acme® Tool™", &["acme tool"], &[]);
}

#[test]
fn only_blank_input_finds_everything() {
    for typed in ["", " \t\u{3000}"] {
        assert!(Search::parse(typed).terms().is_empty());
        assert!(Search::parse(typed).matches(&Scalar::Null));
    }
    for typed in ["...", "?", "*", "!", "+", "\u{301}"] {
        assert_eq!(Search::parse(typed).terms(), [ABSENT_TERM]);
        check(typed, &[], &["", "any", typed]);
    }
}

#[test]
fn long_words_and_long_searches_are_compared_completely() {
    let long = |end: &str| "a".repeat(WORD_CHARS_MAX) + end;
    check(&long("b"), &[&long("bc")], &[&long(""), &long("cb")]);

    let numbers: Vec<_> = (100..200).map(|it| it.to_string()).collect();
    let all = numbers.join(" ");
    assert_eq!(Search::parse(&all).terms().len(), SEARCH_TERMS_MAX);
    let (head, tail) = (numbers[..99].join(" "), numbers[1..].join(" "));
    check(&all, &[&all], &[&head, &tail]);
}

#[test]
fn list_has_the_terms_of_its_strings() {
    let list = Scalar::List(r#"["Abcd", 5, ["x"], "上海", "市$"]"#);
    let expected = "!$ *abc *bcd *上 *上海 *市 *海 a ab abc abcd";
    assert!(indexed(&list).unwrap().iter().eq(expected.split(' ')));
    assert!(Search::parse("上海 ab").matches(&list));
    assert!(!Search::parse("海市").matches(&list));
}

#[test]
fn text_with_too_many_terms_is_not_indexed_but_matches() {
    let ideographs = |count| ('\u{4e00}'..).take(count).collect::<String>();
    let fitting = Scalar::Text(ideographs(TERMS_MAX / 2).into());
    assert_eq!(indexed(&fitting).unwrap().len(), TERMS_MAX - 1);
    let long = Scalar::Text(ideographs(TERMS_MAX / 2 + 1).into());
    assert_eq!(indexed(&long), None);
    assert!(Search::parse("\u{4e01}\u{4e02}\u{4e03}").matches(&long));
}

/// See the comment of the parent module before you change the checksum.
#[test]
fn terms_of_characters_never_change() {
    let mut checksum = Xxh3::new();
    for character in char::MIN..=char::MAX {
        if tokens(character.encode_utf8(&mut [0; 4])).is_empty() {
            continue;
        }
        // The second character shows whether the character continues a run.
        let text = format!("{character} 上{character}");
        checksum.update(&u32::from(character).to_be_bytes());
        for term in indexed(&Scalar::Text(text.into())).unwrap() {
            assert!(!term.contains(|it: char| it == ' ' || it.is_control()));
            checksum.update(term.as_bytes());
            checksum.update(b" ");
        }
    }
    assert_eq!(checksum.digest(), 0xfab9_92d2_6dbd_f130);
}

/// Unicode 17.0 has assigned this letter, this ideograph and this emoji.
#[test]
fn characters_of_a_later_unicode_separate_tokens() {
    let search = Search::parse("b\u{a7ce}a\u{323b0}\u{1faea}");
    assert_eq!(search.terms(), ["b", "a"]);
}

/// Few distinct characters, so that random searches often match.
const MIXED: &str = "(a|b|É|1|-|'| |\\+|#|上|海|か|\u{3099}|ำ|า|\u{200b}|\u{200d}|\u{fe0f}|\u{301}\
                     |👩|🏽|🇪|🇸|\\$|_|a{30}){0,12}";
const SPACED: &str = "[abÉß1\u{301}' .-]{0,12}";

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1_000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// `finds` asserts that a match has the terms, and that an exact search needs only its terms.
    #[test]
    fn terms_agree_with_matches(text in MIXED, other in MIXED, start in 0..12_usize) {
        finds(&other, &text);
        for length in 1..8 {
            let piece: String = text.chars().skip(start).take(length).collect();
            finds(&piece, &text);
            finds(&piece, &other);
            finds(&piece, &text.replace(['-', '\''], ""));
        }
    }

    #[test]
    fn text_with_a_token_finds_itself(text in prop_oneof![MIXED, "\\PC{0,12}"]) {
        prop_assert!(finds(&text, &text) || Search::parse(&text).terms() == [ABSENT_TERM]);
    }

    #[test]
    fn search_finds_what_the_old_rules_find(text in SPACED, typed in SPACED, length in 1..6_usize) {
        let typed: String = typed.chars().take(length).collect();
        let wanted = words::of_search(&typed);
        let stored = words::of_value(&Scalar::Text(text.as_str().into()));
        if !wanted.is_empty() && has_all(&stored, wanted) {
            prop_assert!(finds(&typed, &text));
        }
    }
}
