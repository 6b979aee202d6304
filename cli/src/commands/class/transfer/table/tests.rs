//! Tables as people save them, and the round trip of an export.

use std::io::Cursor;

use clap::Parser;
use indicatif::ProgressBar;
use oprc_text::Encoding;
use proptest::prelude::*;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::{DeclaredState, Table, TableFlags, write_table};
use crate::commands::class::transfer::line::Line;
use crate::commands::class::transfer::source::Text;
use crate::failure::Result;

const SAMPLE: &str = include_str!("customers.csv");

#[derive(Parser)]
struct Flags {
    #[arg(long)]
    encoding: Option<Encoding>,
    #[command(flatten)]
    table: TableFlags,
}

fn declared(properties: &Value) -> DeclaredState {
    let schema = to_raw_value(&json!({ "properties": properties })).unwrap();
    DeclaredState::new(Some(1), Some(&schema))
}

fn undeclared() -> DeclaredState {
    DeclaredState::new(None, None)
}

fn customer() -> DeclaredState {
    declared(&json!({
        "name": { "type": "string" },
        "zip": { "type": "string" },
        "balance": { "type": "number" },
        "card": { "type": "integer" },
        "active": { "anyOf": [{ "const": true }, { "const": false }] },
        "joined": { "type": "string", "format": "date" },
        "lastSeen": { "type": "string", "format": "date-time" },
        "tier": { "enum": ["basic", "gold"] },
        "tags": { "type": "array", "items": { "type": "string" } },
    }))
}

/// The lines that an import would write.
fn import(bytes: impl Into<Vec<u8>>, flags: &str, state: DeclaredState) -> Result<Vec<String>> {
    let flags = Flags::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
    let bytes = Cursor::new(bytes.into());
    let text = Text::new(bytes, ProgressBar::hidden(), [None; 2], flags.encoding)?;
    let mut table = Table::open(text.reader, flags.table, state, false, 1)?;
    let mut lines = Vec::new();
    while let Some(entry) = table.next_object()? {
        let mut line = Vec::new();
        entry.content.unwrap().copy_to(&mut line)?;
        lines.push(String::from_utf8(line).unwrap());
    }
    Ok(lines)
}

fn fields(text: &str, flags: &str, state: DeclaredState) -> Value {
    let lines = import(text, flags, state).unwrap();
    let fields = |line: &String| line.parse::<Value>().unwrap()["fields"].take();
    lines.iter().map(fields).collect()
}

/// The sample with another delimiter, after a change of its rows.
fn saved(delimiter: u8, change: impl Fn(&mut Vec<Vec<String>>)) -> String {
    let mut reader = csv::ReaderBuilder::new();
    let records = reader.has_headers(false).from_reader(SAMPLE.as_bytes());
    let mut rows = records.into_deserialize().map(Result::unwrap).collect();
    change(&mut rows);
    let mut text = Vec::new();
    let mut writer = csv::WriterBuilder::new()
        .delimiter(delimiter)
        .from_writer(&mut text);
    for row in rows {
        writer.write_record(row).unwrap();
    }
    drop(writer);
    String::from_utf8(text).unwrap()
}

/// The sample with other cells in one column.
fn with_column(delimiter: u8, column: usize, cells: [&str; 3]) -> String {
    saved(delimiter, |rows| {
        for (row, cell) in rows[1..].iter_mut().zip(cells) {
            cell.clone_into(&mut row[column]);
        }
    })
}

fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|it| u8::try_from(it).unwrap()).collect()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn export(lines: &[String], state: &DeclaredState, delimiter: u8) -> String {
    let mut table = Vec::new();
    write_table(Cursor::new(lines.concat()), state, delimiter, &mut table).unwrap();
    String::from_utf8(table).unwrap()
}

fn assert_round_trip(lines: &[String], state: fn() -> DeclaredState) {
    let stored = |text: &String| {
        let line = Line::parse(text.as_bytes()).unwrap();
        let fields = line.stored_fields().unwrap();
        (
            line.id,
            line.state_version,
            line.object_expires_at_ms,
            fields,
        )
    };
    for delimiter in *b",\t" {
        let table = export(lines, &state(), delimiter);
        let copies = import(&*table, "", state()).unwrap_or_else(|it| panic!("{it}\n{table}"));
        let [copies, lines] =
            [copies.as_slice(), lines].map(|it| it.iter().map(stored).collect::<Vec<_>>());
        assert_eq!(copies, lines, "{table}");
    }
}

fn line(id: &str, fields: &str) -> String {
    format!(
        "{{\"id\":{},\"state_version\":1,\"fields\":{{{fields}}}}}\n",
        json!(id)
    )
}

#[test]
fn sample_has_the_declared_types() {
    let expected = json!([
        {
            "name": "Müller, Ann", "zip": "01234", "balance": 1900.5,
            "card": 123_456_789_012_345_678_u64, "active": true, "joined": "2026-03-04",
            "lastSeen": "2026-03-04T14:30:00.000Z", "tier": "gold", "tags": ["a", "b"],
        },
        {
            "name": "Bob \"B\" Lee", "zip": "10115", "balance": -12, "card": 7, "active": false,
            "joined": "2025-12-24", "lastSeen": "2025-12-24T08:05:00.000Z", "tier": "basic",
            "tags": [],
        },
        {
            "name": "Zoé\nsecond line", "zip": "00501", "balance": 0.25, "active": true,
            "joined": "2024-01-31", "tier": "basic",
        },
    ]);
    assert_eq!(fields(SAMPLE, "", customer()), expected);
}

#[test]
fn sample_that_is_saved_in_another_way_gives_the_same_objects() {
    let semicolons = saved(b';', |_| ());
    let column = |position, cells| with_column(b',', position, cells);
    let empty_columns = saved(b',', |rows| {
        for row in rows {
            row.insert(0, String::new());
            row.push(String::new());
        }
    });
    let texts = [
        (format!("\u{feff}{SAMPLE}"), ""),
        (SAMPLE.replace('\n', "\r\n"), ""),
        (SAMPLE.replace('\n', "\r"), ""),
        (SAMPLE.trim_end().to_owned(), ""),
        (format!("sep=;\r\n{semicolons}"), ""),
        (semicolons, ""),
        (saved(b'\t', |_| ()), ""),
        (saved(b':', |_| ()), "--delimiter :"),
        (
            SAMPLE
                .replace("id,name,zip", " ID ,Name, ZIP")
                .replace("lastSeen", "Last seen"),
            "",
        ),
        (
            SAMPLE.replace("\nc2", "\n\n,,,\n \nc2") + ",,,,,,,,,\n\n",
            "",
        ),
        (empty_columns, ""),
        (
            format!("Customers; all of them\nSaved on,2026-05-01,,\n\n{SAMPLE}"),
            "",
        ),
        (saved(b',', |rows| rows.insert(2, rows[0].clone())), ""),
        (format!("{SAMPLE}Total,,,1888.75,,,,,,\n"), "--skip-line 6"),
        (SAMPLE.replacen("id", "Customer", 1), "--id-column customer"),
        (with_column(b';', 3, ["1.900,5", "-12", "0,25"]), ""),
        (column(3, ["1,900.5", " \u{2212}12 ", ".25"]), ""),
        (column(4, ["123,456,789,012,345,678", "7.00", ""]), ""),
        (column(5, ["TRUE", "No", "1"]), ""),
        (column(6, ["03/04/2026", "12/24/2025", "1/31/2024"]), ""),
        (column(6, ["04/03/2026", "24/12/2025", "31/1/2024"]), ""),
        (
            column(6, ["4.3.2026", "2025/12/24", "2024-01-31 00:00:00"]),
            "",
        ),
        (
            column(6, ["March 4, 2026", "24-Dec-2025", "31 January 2024"]),
            "",
        ),
        (
            column(6, ["04/03/2026", "2025-12-24", "2024-01-31"]),
            "--date-order dmy",
        ),
        (
            column(7, ["3/4/2026 2:30 PM", "12/24/2025 8:05", ""]),
            "--time-zone UTC",
        ),
        (
            column(7, ["2026-03-04 14:30:00 UTC", "2025-12-24 08:05+00:00", ""]),
            "",
        ),
        (column(8, ["Gold", " BASIC", "basic"]), ""),
    ];
    let encoded = [
        (utf16(&format!("\u{feff}{SAMPLE}")), ""),
        (utf16(SAMPLE), "--encoding utf-16le"),
        (latin1(SAMPLE), "--encoding windows-1252"),
    ];
    let expected = import(SAMPLE, "", customer()).unwrap();
    let texts = texts.map(|(text, flags)| (text.into_bytes(), flags));
    for (bytes, flags) in texts.into_iter().chain(encoded) {
        let read = import(&*bytes, flags, customer()).map_err(|it| it.text());
        assert_eq!(read.as_ref(), Ok(&expected), "{}", bytes.escape_ascii());
    }
}

#[test]
fn unclear_sample_is_refused_with_its_line_and_cause() {
    let column = |position, cells| with_column(b',', position, cells);
    let texts = [
        (
            column(6, ["03/04/2026", "", ""]),
            ["line 2", "03/04/2026", "--date-order"],
        ),
        (
            column(6, ["24/12/2025", "12/24/2025", ""]),
            ["line 3", "another order", "--date-order"],
        ),
        (
            column(6, ["", "", "1/31/24"]),
            ["line 4", "1/31/24", "four digits"],
        ),
        (
            column(6, ["46085", "", ""]),
            ["line 2", "46085", "not a valid date"],
        ),
        (
            column(7, ["2026-03-04 14:30", "", ""]),
            ["line 2", "14:30", "--time-zone"],
        ),
        (
            column(3, ["1,234", "", ""]),
            ["line 2", "1234 or 1.234", "--decimal"],
        ),
        (
            column(3, ["1.234", "1,5", ""]),
            ["line 2", "1.234 or 1234", "--decimal"],
        ),
        (
            with_column(b';', 3, ["1.234", "", ""]),
            ["line 2", "1.234 or 1234", "--decimal"],
        ),
        (
            column(3, ["0.5", "1,5", ""]),
            ["line 3", "another decimal mark", "--decimal"],
        ),
        (
            column(3, ["12,50", "1,234.5", ""]),
            ["line 3", "another decimal mark", "--decimal"],
        ),
        (
            column(3, ["(12.50)", "", ""]),
            ["line 2", "(12.50)", "minus sign"],
        ),
        (
            column(3, ["12%", "", ""]),
            ["line 2", "12%", "not a number"],
        ),
        (
            column(4, ["1.23457E+17", "", ""]),
            ["line 2", "1.23457E+17", "rounded"],
        ),
        (
            column(0, ["c1", "1,23457E+17", "c3"]),
            ["line 3", "1,23457E+17", "rounded"],
        ),
        (
            column(4, ["", "7.5", ""]),
            ["line 3", "7.5", "not an integer"],
        ),
    ];
    check_refusals(texts.map(|(text, parts)| (text.into_bytes(), parts)));
}

fn check_refusals(files: impl IntoIterator<Item = (Vec<u8>, [&'static str; 3])>) {
    for (bytes, parts) in files {
        let read = import(bytes, "", customer());
        let message = read.map_or_else(|it| it.text(), |lines| lines.concat());
        assert!(
            parts.iter().all(|it| message.contains(it)),
            "{parts:?}: {message}"
        );
    }
}

#[test]
fn faulty_sample_is_refused_with_its_line_and_cause() {
    let column = |position, cells| with_column(b',', position, cells);
    let texts = [
        (
            column(5, ["maybe", "", ""]),
            ["line 2", "maybe", "not a boolean"],
        ),
        (column(8, ["", "", "silver"]), ["line 4", "silver", "gold"]),
        (
            column(0, ["c1", "c2", "c1 "]),
            ["line 4", "also in line 2", "--skip-line"],
        ),
        (
            column(0, ["c1", "", "c3"]),
            ["line 3", "no id", "--skip-line"],
        ),
        (
            SAMPLE.replace("zip", "plz"),
            ["line 1", "plz", "--skip-column"],
        ),
        (
            SAMPLE.replace("zip", "NAME"),
            ["line 1", "NAME", "same value"],
        ),
        (
            SAMPLE.replace("zip", ""),
            ["line 2", "01234", "without a name"],
        ),
        (
            SAMPLE.replacen("id", "key", 1),
            ["line 1", "key, name", "--id-column"],
        ),
        (
            SAMPLE.replace("\"Müller, Ann\"", "Müller, Ann"),
            ["line 2", "11 cells", "quotes"],
        ),
        (
            SAMPLE.replace(",10115", ""),
            ["line 3", "9 cells", "--skip-line"],
        ),
        (
            SAMPLE.replace("Ann\"", "Ann"),
            ["line 2", "does not end", "quotes"],
        ),
        (
            format!("{SAMPLE}Total,,,5,,,,,,").replace('\n', "\r\n"),
            ["line 6", "totals", "--skip-line"],
        ),
        (
            format!("{SAMPLE}\nSaved by Ann,,,,,,,,,"),
            ["line 7", "note", "--skip-line"],
        ),
        (
            saved(b',', |rows| rows.swap(0, 1)),
            ["line 1", "looks like data", "--skip-line"],
        ),
    ];
    let encoded = [
        (latin1(SAMPLE), ["line 2", "UTF-8", "--encoding"]),
        (utf16(SAMPLE), ["NUL", "UTF-16", "--encoding"]),
    ];
    let texts = texts.map(|(text, parts)| (text.into_bytes(), parts));
    check_refusals(texts.into_iter().chain(encoded));
}

#[test]
fn flags_settle_numbers_times_and_columns() {
    let text = "id;balance;lastSeen;note\nc1;1.234;2026-07-01 12:00;x";
    let flags = "--decimal comma --time-zone Europe/Berlin --skip-column Note";
    let expected = json!([{ "balance": 1234, "lastSeen": "2026-07-01T12:00:00.000+02:00" }]);
    assert_eq!(fields(text, flags, customer()), expected);
    let repeated_hour = import(
        text.replace("07-01 12:00", "10-25 02:30"),
        flags,
        customer(),
    );
    assert!(repeated_hour.unwrap_err().text().contains("twice"));

    let padded = "id, name, zip\nc1,\" A, B\", 01234";
    let expected = json!([{ "name": " A, B", "zip": "01234" }]);
    assert_eq!(fields(padded, "", customer()), expected);
    let refused = import("id, name\nc1, \"A, B\"", "", customer());
    assert!(refused.unwrap_err().text().contains("space before"));

    let expected = json!([{ "zip": "01234", "name": "Ann" }]);
    assert_eq!(
        fields("zip, name\n01234, Ann", "--id-column zip", customer()),
        expected
    );
}

#[test]
fn column_without_a_declared_type_is_text_if_one_cell_is() {
    let text = "id,zip,n,ok\na,10115,1.5,TRUE\nb,01234,-2,";
    let expected = json!([{ "zip": "10115", "n": 1.5, "ok": true }, { "zip": "01234", "n": -2 }]);
    assert_eq!(fields(text, "", undeclared()), expected);

    let text = "id;n\na;1,5";
    assert!(
        import(text, "", undeclared())
            .unwrap_err()
            .text()
            .contains("--decimal")
    );
    assert_eq!(
        fields(text, "--decimal comma", undeclared()),
        json!([{ "n": 1.5 }])
    );
    assert_eq!(
        fields(text, "--decimal point", undeclared()),
        json!([{ "n": "1,5" }])
    );
}

fn every_type() -> DeclaredState {
    let text = json!({ "type": "string" });
    declared(&json!({
        "id": text,
        "text": { "type": ["string", "null"] },
        "long": { "type": "integer" },
        "float": { "type": ["number", "null"] },
        "money": { "type": ["string", "number"], "order": "decimal" },
        "flag": { "type": "boolean" },
        "bytes": { "type": "string", "format": "bytes" },
        "at": { "type": "string", "format": "date-time", "localTime": true },
        "day": { "type": "string", "format": "date" },
        "clock": { "type": "string", "format": "time", "localTime": true },
        "case": { "enum": ["a", "A", "1", 1, "null", null] },
        "list": { "type": "array" },
        "record": { "type": "object" },
        "union": { "anyOf": [text, { "type": "number" }, { "type": "string", "tag": "date" }] },
        "any": {},
        "stock/*": { "type": "integer" },
        "queue/#": text,
    }))
}

#[test]
fn export_is_imported_with_the_same_bytes() {
    let texts = r#"null "" "\u0020" "\ta\r\nb\n" "01234" "5" "null" "'=1" "-5" "\ud800" "\u0000""#;
    let values = [
        ("id", r#""other""#),
        ("text", texts),
        ("long", "0 -0 -170141183460469231731687303715884105728"),
        ("float", "null 1.234 9.00 -1e-7 1.5E+17 1e+21"),
        ("money", r#""9.00" "-0.5" 1.5"#),
        ("flag", "true false"),
        ("bytes", r#""" "+/8=" "1234""#),
        (
            "at",
            r#""2026-03-04T14:30:00.000Z" "2026-03-04T14:30:00" "+012026-03-04T14:30:00Z""#,
        ),
        ("day", r#""2026-03-04" "0001-01-01""#),
        ("clock", r#""14:30:00" "14:30:00.500000" "14:30:00+02:00""#),
        ("case", r#""a" "A" "1" 1 "null" null"#),
        ("list", r#"[] [9.00,"\"",null]"#),
        ("record", r#"{} {"b":1,"a":{"c":"=1"}}"#),
        (
            "union",
            r#""5" 5 "true" {"$type":"date","$value":"2026-03-04"}"#,
        ),
        ("any", texts),
        (
            "any",
            r#"1.234 "1,5" "[1]" "TRUE" {"$base64":"/w=="} {"$text":"\u00205"}"#,
        ),
        ("=dropped", "1"),
        ("$reserved", "1"),
    ];
    let fields = values.iter().flat_map(|(key, values)| {
        values
            .split(' ')
            .map(move |value| format!("\"{key}\":{value}"))
    });
    let numbered = fields.enumerate();
    let mut lines: Vec<_> = numbered
        .map(|(n, field)| line(&format!("o{n}"), &field))
        .collect();
    let ids = [
        "=1",
        "'=1",
        "'a",
        " a",
        "a b",
        "Total",
        "-5",
        "1.23457E+17",
        "id",
        "a,\"b\"",
    ];
    lines.extend(ids.map(|id| line(id, "")));
    let others = [
        json!({ "id": "m", "state_version": 1, "fields": {}, "collections": {
            "stock": { "a/b": 1, "": 2 }, "queue": { "0": "x", "1": "y", "bounds": [0, 2] },
        } }),
        json!({ "id": "l", "state_version": 1, "fields": {}, "collections": {
            "queue": { "-1": "x", "bounds": [-1, 0] }, "gone": { "a": 1 },
        } }),
        json!({ "id": "t", "state_version": 1, "fields": { "long": 1 },
            "expires_at_ms": { "long": 1_800_000_000_001_u64 },
            "object_expires_at_ms": 1_900_000_000_120_u64 }),
        json!({ "id": "v", "state_version": 2, "fields": { "long": "7", "text": 7 },
            "collections": { "stock": { "a": "x" } } }),
    ];
    lines.extend(others.map(|it| it.to_string() + "\n"));
    assert_round_trip(&lines, every_type);
    assert_round_trip(&lines, undeclared);
}

#[test]
fn formulas_stay_text_and_negative_numbers_stay_numbers() {
    let lines = [line("@a", r#""=h":"=1+1","b":-5,"c":" +1","d":"-1+1""#)];
    let expected = "\u{feff}id,'=h,b,c,d,$state_version\n'@a,'=1+1,-5,' +1,'-1+1,1\n";
    assert_eq!(export(&lines, &undeclared(), b','), expected);
}

#[test]
fn edited_cell_takes_precedence_over_the_exact_value() {
    let table = export(&[line("a", r#""name":"","zip":"""#)], &undeclared(), b',');
    let edited = table.replace("\na,,", "\na,Ann,");
    assert_eq!(
        fields(&edited, "", undeclared()),
        json!([{ "name": "Ann", "zip": "" }])
    );
}

#[test]
fn repeated_header_is_skipped_in_any_spelling() {
    for header in ["\u{feff}id,name", "\u{feff}\"id\",\"name\"", "ID, Name,"] {
        let text = format!("id,name\na,Ann\n{header}\nID,Idaho\nb,id");
        let expected = json!([{ "name": "Ann" }, { "name": "Idaho" }, { "name": "id" }]);
        assert_eq!(fields(&text, "", undeclared()), expected, "{header}");
    }
    assert_round_trip(&[line("id", r#""name":"name""#)], undeclared);
}

#[test]
fn header_with_other_columns_is_refused() {
    for header in [
        "id,city,name",
        "Name,ID,City",
        "id,name,zip",
        "id,name",
        "\u{feff}id,x,y",
    ] {
        let text = format!("id,name,city\na,Ann,Rome\n{header}\nb,Oslo,Bob");
        let message = import(text, "", undeclared()).unwrap_err().text();
        assert!(
            message.contains("line 3") && message.contains("header that differs"),
            "{message}"
        );
    }
}

#[test]
fn edited_string_stays_a_string() {
    let table = export(&[line("a", r#""n":1,"zip":"10115""#)], &undeclared(), b',');
    let edited = table.replace("\na,1,10115,", "\na,2,10117,");
    let expected = json!([{ "n": 2, "zip": "10117" }]);
    assert_eq!(fields(&edited, "", undeclared()), expected);
}

#[test]
fn skipped_or_deleted_column_is_not_imported() {
    let object = json!({ "id": "a", "state_version": 1,
        "fields": { "$own": 1, "name": "", "zip": "10115" },
        "expires_at_ms": { "zip": 1_800_000_000_001_u64 } });
    let table = export(&[object.to_string() + "\n"], &undeclared(), b',');
    let expected = json!([{ "$own": 1, "name": "" }]);
    assert_eq!(fields(&table, "--skip-column zip", undeclared()), expected);
    let deleted = table.replace(",zip,", ",").replace(",10115,", ",");
    assert_eq!(fields(&deleted, "", undeclared()), expected);

    let refused = import(table, "--skip-column plz", undeclared());
    assert!(refused.unwrap_err().text().contains("plz"));
}

#[test]
fn formula_after_another_delimiter_stays_text() {
    let object = json!({ "id": "a;=1", "state_version": 1,
        "fields": { "h;=1": "x;=1+1;y", "list": ["x;=1"],
            "text": "x\t=1\r\n=2;'=3;\"=4", "$own": "x;=1" },
        "collections": { "stock": { "k;=1": 1 } },
        "expires_at_ms": { "h;=1": 1_800_000_000_001_u64 } });
    let lines = [object.to_string() + "\n"];
    let table = export(&lines, &undeclared(), b',');
    assert!(table.contains("x;'=1+1;y"), "{table}");
    let mut parts = table.split([';', '\t', '\n', '\r']);
    assert!(
        !parts.any(|it| it.trim_start_matches('"').starts_with('=')),
        "{table}"
    );
    assert_round_trip(&lines, undeclared);
    assert_round_trip(&lines, every_type);
}

#[test]
fn formula_in_a_table_with_tabs_stays_text() {
    let fields = r#""=h,=1":"=1+1","a":"x,=1+1,'=2, +3;=4\t=5,-6","b":[1,-2,-3],"c":["x,=1"]"#;
    let lines = [line("@a,=1", fields)];
    let table = export(&lines, &undeclared(), b'\t');
    assert!(table.contains("x,'=1+1,''=2,' +3;'=4\t'=5,'-6"), "{table}");
    assert!(table.contains("\t[1,-2,-3]\t"), "{table}");
    let mut parts = table.split([',', ';', '\t', '\n']);
    let is_formula = |it: &str| {
        it.trim_start_matches(['"', ' '])
            .starts_with(['=', '+', '@'])
    };
    assert!(!parts.any(is_formula), "{table}");
    assert_round_trip(&lines, undeclared);
    assert_round_trip(&lines, every_type);
}

#[test]
fn cell_of_another_state_version_is_refused() {
    let refused = import("id,zip,$state_version\na,10115,2", "", customer());
    assert!(refused.unwrap_err().text().contains("state version 2"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_id_key_and_string_come_back(
        id in "[ '=a1,;\"#-]{1,4}",
        key in "[ '=$id,;\"*-]{1,4}",
        text in "[ \t\r\n'=+e01.,;\"é\\[\\]-]{0,6}",
    ) {
        let fields = format!("{}:{text},\"text\":{text}", json!(key), text = json!(text));
        let lines = [line(&id, &fields)];
        assert_round_trip(&lines, every_type);
        assert_round_trip(&lines, undeclared);
    }
}
