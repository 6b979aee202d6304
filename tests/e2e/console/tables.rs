//! The table of objects: its filters, its times and numbers, and rows that change meanwhile.

use oprc_tests::{Class, Kind, Server, WebPage, encode, guests, review_page, run_on};
use serde_json::{Value, json};

/// The first integer that a double rounds, times 1,000.
const SERIAL: u64 = 9_007_199_254_740_993_000;

const UNIQUE_SERIAL: &str = r#"
[[class.index]]
name = "by-serial"
fields = ["serial"]
unique = true
"#;

/// Deploys a class with the objects `a` to `e`. Their titles descend, and their numbers ascend.
async fn products(server: &Server) -> Class {
    let class = Class::deploy(server, "Product", guests::product(), UNIQUE_SERIAL).await;
    let objects = [
        ("a", json!("2026-07-14T23:59:59.999Z"), json!(null)),
        ("b", json!("2026-07-15T00:00:00Z"), json!("null")),
        ("c", json!("2026-07-16T01:59:59.5+02:00"), json!("a")),
        ("d", json!("2026-07-16T00:00:00Z"), json!("a")),
        ("e", json!(null), json!(null)),
    ];
    for (at, (id, due, parent)) in (0..).zip(objects) {
        let fields = json!({
            "serial": SERIAL + at,
            "title": format!("title {}", 9 - at),
            "price": format!("{}.50", 120 + 10 * at),
            "due": due,
            "parent": parent,
        });
        class.object(id).put(&fields).send().await.expect(201);
    }
    class
}

async fn open(class: &Class, part: &str) -> WebPage {
    let (address, name) = (class.http.address(), &class.name);
    WebPage::open(&format!("http://{address}/console#/classes/{name}/{part}")).await
}

/// Waits until the table has exactly these objects, whose ids are single letters.
async fn see_ids(page: &mut WebPage, ids: &str) {
    let check = format!(
        "const ids = [...found.querySelectorAll('a')].map((link) => link.textContent).join('');
        if (ids !== {} || found.closest('[aria-busy], [inert]')) return false",
        json!(ids)
    );
    page.find(".objects tbody", "", &check).await;
}

async fn add_filter(page: &mut WebPage, field: &str, operator: &str, value: Option<&str>) {
    page.fill("Field", field).await;
    page.fill("Condition", operator).await;
    if let Some(value) = value {
        page.fill("Value", value).await;
    }
    page.click("button", "Add filter").await;
}

/// The values of the options of the control with this label.
fn options(page: &mut WebPage, label: &str) -> Value {
    page.evaluate(&format!(
        "[...[...document.querySelectorAll('label')]
            .find((label) => label.textContent.startsWith({})).control.options
        ].map((option) => option.value).join(' ').trim()",
        json!(label)
    ))
}

#[test]
#[ignore = "needs Chromium"]
fn filters_select_days_nulls_and_exact_numbers_in_any_order() {
    run_on(Kind::Embedded, |server| async move {
        let class = products(&server).await;
        let mut page = open(&class, "objects").await;
        let zone = json!({ "timezoneId": "America/Los_Angeles" });
        page.call("Emulation.setTimezoneOverride", &zone);
        page.click("th button", "title").await;
        see_ids(&mut page, "edcba").await;
        page.see("td", "2026-07-15 00:00:00 UTC").await;
        page.see("td", "2026-07-15 23:59:59 UTC").await;
        page.see("td", "\"null\"").await;
        // No object stores its level, so each has the initial value.
        page.see("td", "medium").await;
        let serial = (SERIAL + 1).to_string();
        let is_whole = "if (found.scrollWidth > found.clientWidth) return false";
        page.find(".value", &serial, is_whole).await;

        for (field, operator, value, ids) in [
            ("due", "=", Some("2026-07-15"), "cb"),
            ("due", "!=", Some("2026-07-15"), "eda"),
            ("due", "<", Some("2026-07-15"), "a"),
            ("due", "<=", Some("2026-07-15"), "cba"),
            ("due", ">", Some("2026-07-15"), "d"),
            ("due", ">=", Some("2026-07-15"), "dcb"),
            ("due", "=", Some("2026-07-15 23:59:59 UTC"), "c"),
            ("parent", "=null", None, "ea"),
            ("parent", "!=null", None, "dcb"),
            ("parent", "=", Some("null"), "b"),
            ("price", ">", Some("140"), "edc"),
            ("serial", "=", Some(serial.as_str()), "b"),
        ] {
            add_filter(&mut page, field, operator, value).await;
            see_ids(&mut page, ids).await;
            page.see("p", &format!("{} object", ids.len())).await;
            page.click(".chip", field).await;
            see_ids(&mut page, "edcba").await;
        }
        add_filter(&mut page, "due", "=", Some("2026-02-30")).await;
        page.see(".filters input:invalid", "").await;

        for (field, offered) in [
            ("price", "= != < <= > >="),
            ("active", "= !="),
            ("tags", "@= ~="),
            ("address", "=null !=null"),
        ] {
            page.fill("Field", field).await;
            assert_eq!(options(&mut page, "Condition"), offered, "{field}");
        }
        assert_eq!(
            options(&mut page, "Of the field"),
            "serial stock weight price"
        );

        add_filter(&mut page, "due", "!=", Some("2026-07-15")).await;
        see_ids(&mut page, "eda").await;
        page.click("summary", "Group and sum").await;
        page.fill("Of the field", "serial").await;
        page.click("button", "Show totals").await;
        let sum = 3 * u128::from(SERIAL) + 7;
        page.see(".totals td", &sum.to_string()).await;
        page.fill("Compute the", "max").await;
        page.fill("Of the field", "due").await;
        page.click("button", "Show totals").await;
        page.see(".totals td", "2026-07-16 00:00:00 UTC").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn table_and_filters_outlast_a_refusal_a_search_by_id_and_a_deletion() {
    run_on(Kind::Embedded, |server| async move {
        let class = products(&server).await;
        let mut page = open(&class, &format!("objects?where={}", encode("colour=red"))).await;
        page.see(".answer.bad", "Not applied: colour=red").await;
        see_ids(&mut page, "abcde").await;

        add_filter(&mut page, "price", ">", Some("140")).await;
        see_ids(&mut page, "cde").await;
        page.click("th button", "title").await;
        see_ids(&mut page, "edc").await;
        page.see_no(".answer.bad", "").await;

        // The gateway limits the length of a value.
        add_filter(&mut page, "title", "=", Some(&"x".repeat(5000))).await;
        page.see(".answer.bad", "Not applied").await;
        see_ids(&mut page, "edc").await;
        page.see_no(".chip", "xxx").await;
        review_page(&mut page, "refused-filter").await;

        page.fill("Beginning of the id", "a").await;
        see_ids(&mut page, "a").await;
        page.fill("Beginning of the id", "").await;
        see_ids(&mut page, "edc").await;

        page.click("td a", "d").await;
        page.click("button", "Delete the object").await;
        page.click("dialog button", "Delete").await;
        see_ids(&mut page, "ec").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn cell_of_a_deleted_or_changed_object_is_not_written() {
    run_on(Kind::Embedded, |server| async move {
        let class = products(&server).await;
        let mut page = open(&class, "objects").await;
        see_ids(&mut page, "abcde").await;

        class.object("a").delete().send().await.ok();
        page.click("[aria-label='Edit title of a']", "").await;
        page.see(".notice", "This object no longer exists").await;
        page.see("td", "a deleted").await;
        page.see_no("tr:has(.deleted) .edit:not([hidden])", "")
            .await;

        page.click("[aria-label='Edit title of b']", "").await;
        page.see("dialog[open]", "").await;
        page.fill("title", "mine").await;
        class.object("b").delete().send().await.ok();
        page.click("dialog button", "Save").await;
        page.see("td", "b deleted").await;
        for id in ["a", "b"] {
            class.object(id).get().await.expect(404);
        }

        page.click("[aria-label='Edit title of c']", "").await;
        page.see("dialog[open]", "").await;
        page.fill("title", "mine").await;
        let theirs = json!({ "title": "theirs", "status": "sold" });
        class.object("c").patch(&theirs).send().await.ok();
        page.click("dialog button", "Save").await;
        page.see("dialog .answer.bad", "changed meanwhile").await;
        page.click("dialog button", "Cancel").await;
        page.see("td .changed", "theirs").await;
        page.see("td .changed", "sold").await;
        assert_eq!(class.object("c").fields().await["title"], "theirs");

        page.click("[aria-label='Edit serial of d']", "").await;
        page.see("dialog[open]", "").await;
        page.fill("serial", &(SERIAL + 4).to_string()).await;
        page.click("dialog button", "Save").await;
        let refusal = "has the same serial, which the unique index by-serial forbids";
        page.see("dialog .answer.bad", refusal).await;
        page.see_no("dialog button", "Save anyway").await;
        page.click("dialog button", "Cancel").await;
        assert_eq!(class.object("d").fields().await["serial"], SERIAL + 3);
        review_page(&mut page, "deleted-rows").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn indexes_show_uniqueness_and_what_a_failed_deployment_has_left() {
    run_on(Kind::Embedded, |server| async move {
        let class = products(&server).await;
        let added = r#"
            [[class.index]]
            name = "by-title"
            fields = ["title"]

            [[class.index]]
            name = "by-parent"
            fields = ["parent"]
            unique = true
        "#;
        let manifest = format!("{UNIQUE_SERIAL}{added}");
        let refused = class.redeploy(guests::product(), &manifest).await;
        assert_eq!(refused.json()["code"], "unique-violation");

        let mut page = open(&class, "indexes").await;
        page.see("tr", "by-serial uniqueserialready").await;
        page.see("tr", "by-titletitlenot in use").await;
        page.see_no("tr", "refuses duplicates").await;
        review_page(&mut page, "unique-indexes").await;
    });
}

#[test]
#[ignore = "needs Chromium"]
fn table_names_the_fields_that_have_no_column() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Wide", guests::counter(), "").await;
        let plain = (10..44).map(|number| format!("f{number}"));
        let entries = (100..200).map(|number| format!("stock/{number}"));
        let fields: Value = plain.chain(entries).map(|key| (key, 1)).collect();
        class.object("a").put(&fields).send().await.expect(201);

        let mut page = open(&class, "objects").await;
        page.see("th", "f41").await;
        for note in [
            "2 fields have no column: f42, f43.",
            "The entries of stock have no columns.",
            "only the first 100 fields",
        ] {
            page.see(".omissions", note).await;
        }
        add_filter(&mut page, "f43", "=", Some("2")).await;
        page.see(".empty", "No object matches").await;
    });
}
