//! A value means the same in Rust, in storage and in an index.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::time::Duration;

use oprc::testing::{TestServer, unique_id};
use oprc::{Class, Json, json};

use super::code;
use crate::invoice::Invoice;
use crate::sample::Sample;

#[test]
fn random_values_come_back_and_queries_agree_with_rust() {
    let seed = std::env::var("OPRC_TEST_SEED").map(|it| it.parse().unwrap());
    let seed: u64 = seed.unwrap_or_else(|_| RandomState::new().hash_one(0));
    println!("repeat with OPRC_TEST_SEED={seed}");
    let seeds = Vec::from_iter((0..40).map(|index| seed.wrapping_add(index)));

    let server = TestServer::shared();
    for (index, seed) in seeds.iter().enumerate() {
        let sample = server.at::<Sample>(index.to_string());
        sample.fill(*seed);
        assert!(sample.has_values_of(*seed), "object {index}");
    }
    let functions = server.functions::<Sample>();
    let fields = (0..).map_while(|position| functions.disagreements(seeds.clone(), position));
    assert_eq!(Vec::from_iter(fields), [[""; 0]; 20]);
    assert_eq!(
        code(server.try_functions::<Sample>().by_address()),
        "invalid"
    );
}

#[test]
fn value_that_would_come_back_as_another_variant_fails_the_method() {
    Invoice::at("a").add_name("example".to_owned());
    let result = Invoice::try_at("a").add_name("127.0.0.1".to_owned());
    let error = result.unwrap_err().to_string();
    assert!(
        error.contains("the field hosts cannot be stored"),
        "{error}"
    );
    assert_eq!(Invoice::at("a").days(), 15);
}

#[test]
fn schema_declares_only_constant_defaults() {
    let schema = oprc::__private::state_schema::<Invoice>();
    assert_eq!(schema["computedFields"], json!(["is_late", "number"]));
    let terms = json!({ "days": 14, "is_delayed": false });
    assert_eq!(schema["properties"]["terms"]["default"], terms);
    let members = &schema["$defs"]["Terms"]["properties"];
    assert_eq!(members["days"]["default"], 30);
    assert_eq!(members["is_delayed"].get("default"), None);
}

#[test]
fn query_sees_the_computed_value_of_an_expired_field() {
    // of its own, because the test moves the clock
    let (server, id) = (TestServer::start(&[Path::new(".")]), unique_id());
    server.at::<Invoice>(&id).expire_number();
    server.advance(Duration::from_mins(2));
    let numbers = server.functions::<Invoice>().numbers();
    assert_eq!(numbers, [server.at::<Invoice>(&id).number()]);
    assert_ne!(numbers, [0]);
}

#[oprc::interface(name = "Invoice")]
trait Untyped {
    fn cents(event: Json) -> Option<u32>;
}

#[test]
fn arguments_can_have_aliases_and_unknown_variants() {
    let functions = TestServer::shared().try_functions::<Untyped>();
    for (event, cents) in [
        (json!({ "type": "Paid", "cents": 1 }), Some(1)),
        (json!({ "type": "Settled", "amount": 2 }), Some(2)),
        (json!({ "type": "Refunded", "reason": "broken" }), None),
    ] {
        assert_eq!(functions.cents(event), Ok(cents));
    }
    assert_eq!(code(functions.cents(json!({ "type": "Paid" }))), "invalid");
}
