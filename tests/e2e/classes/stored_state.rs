//! What a deployment does with stored state: it refuses a narrower type, and the index rows from
//! the dry run of a state migration are those of the migration.

use futures::future::join_all;
use oprc_tests::{Class, Reply, Server, embedded, encode, guests};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::objects::queries::index;

embedded!(
    narrower_type_is_refused,
    migration_has_the_clock_and_the_random_numbers_of_its_dry_run,
    queries_follow_the_configuration_of_the_migration,
    migration_after_a_new_configuration_passes_a_unique_index
);

const BILLS: u64 = 40;

async fn narrower_type_is_refused(server: Server) {
    let class = Class::deploy(&server, "Bill", guests::bill(1), "").await;
    let refused = class.redeploy_carefully(guests::bill(2), "").await;
    let detail = refused.problem(Code::Conflict)["detail"].to_string();
    assert!(
        detail.contains("price: string becomes string with"),
        "{detail}"
    );

    let consent = format!("lose_state={}.price", class.name);
    class
        .redeploy_with(&consent, guests::bill(2), "")
        .await
        .ok();
    class.redeploy_carefully(guests::bill(1), "").await.ok();
}

async fn migration_has_the_clock_and_the_random_numbers_of_its_dry_run(server: Server) {
    let class = with_bills(&server).await;
    set_read_only(&class, true).await;
    migrate(&class).await.ok();

    let mut conditions: Vec<_> = (0..8).map(|lot| format!("lot={lot}")).collect();
    conditions.push(format!("issued<{}", now_ms()));
    let counts = || join_all(conditions.iter().map(|it| count(&class, it)));
    let prepared = counts().await;
    assert_eq!(prepared[8], BILLS);
    assert!(!prepared[..8].contains(&json!(BILLS)), "{prepared:?}");

    // Another dry run confirms the rows, although it begins later.
    let manifest = format!("config.UNIT = 'kg'\n{}", indexes());
    class
        .redeploy_carefully(guests::bill(3), &manifest)
        .await
        .ok();
    assert_eq!(counts().await, prepared);

    set_read_only(&class, false).await;
    server.cli(&["class", "upgrade", &class.name]).await.ok();
    assert_eq!(counts().await, prepared);
}

async fn queries_follow_the_configuration_of_the_migration(server: Server) {
    let class = with_bills(&server).await;
    let void = class.object("void");
    void.put(&json!({ "stage": "void" })).send().await.ok();
    let configure = async |value: &str| {
        let command = ["class", "config", "set", &class.name, value];
        server.cli(&command).await.ok();
    };

    // The refused deployment leaves rows in dollars.
    configure("CURRENCY=USD").await;
    migrate(&class).await.problem(Code::Conflict);
    void.delete().send().await.ok();
    configure("CURRENCY=EUR").await;
    set_read_only(&class, true).await;
    migrate(&class).await.ok();
    assert_eq!(count(&class, "currency=EUR").await, BILLS);

    // Now the query must wait for the migration, which a read-only class does not begin.
    configure("CURRENCY=CHF").await;
    query(&class, "currency=EUR").await.problem(Code::Suspended);
    set_read_only(&class, false).await;
    assert_eq!(count(&class, "currency=EUR").await, 0);
    assert_eq!(count(&class, "currency=CHF").await, BILLS);
}

async fn migration_after_a_new_configuration_passes_a_unique_index(server: Server) {
    let unique = index("title", &["title"]) + "unique = true\n";
    let class = Class::deploy(&server, "Bill", guests::bill(1), &unique).await;
    let bill = json!({ "stage": "sent", "title": "a" });
    class.object("a").put(&bill).send().await.ok();
    set_read_only(&class, true).await;
    class
        .redeploy_carefully(guests::bill(3), &unique)
        .await
        .ok();
    let configure = ["class", "config", "set", &class.name, "CURRENCY=EUR"];
    server.cli(&configure).await.ok();
    set_read_only(&class, false).await;

    assert_eq!(count(&class, "title=a").await, 1);
}

/// A class with bills of the state version 1.
async fn with_bills(server: &Server) -> Class {
    let class = Class::deploy(server, "Bill", guests::bill(1), "").await;
    let bills = (0..BILLS).map(|number| class.object(format!("b{number}")));
    let writes = bills.map(|bill| bill.put(&json!({ "stage": "sent" })).send());
    for reply in join_all(writes).await {
        reply.ok();
    }
    class
}

fn indexes() -> String {
    let fields = ["issued", "lot", "currency"];
    fields.map(|field| index(field, &[field])).concat()
}

async fn migrate(class: &Class) -> Reply {
    class.redeploy_carefully(guests::bill(3), &indexes()).await
}

/// A read-only class migrates no object, so its queries read the rows of the dry run.
async fn set_read_only(class: &Class, is_on: bool) {
    let method = if is_on { "PUT" } else { "DELETE" };
    let call = class
        .http
        .call(method, format!("{}/read-only", class.path()));
    call.send().await.expect(204);
}

async fn query(class: &Class, condition: &str) -> Reply {
    let path = format!("{}/object-count?where={}", class.path(), encode(condition));
    class.http.get(path).send().await
}

async fn count(class: &Class, condition: &str) -> Value {
    query(class, condition).await.expect(200).json()["count"].take()
}
