//! A host without a pool accepts the same components as a host with one, and confines them.

use oprc_types::error::Code;

use super::{Fixture, call_error, call_json, fixture, json};

fn without_pool() -> Fixture {
    fixture(|config| config.address_space_bytes = 16 << 30)
}

/// A component with `instances` instances of a module with these `items`.
fn component(items: &str, instances: usize) -> String {
    let instances = "(core instance (instantiate $m))".repeat(instances - 1);
    format!(
        r#"(component
            (core module $m {items} (func (export "run") (local i32) (local.set 0 (i32.const 7))))
            (core instance $i (instantiate $m))
            {instances}
            (func (export "run") (canon lift (core func $i "run"))))"#
    )
}

#[tokio::test]
async fn limits_of_the_pool_apply_without_a_pool() {
    let [pooled, unpooled] = [Fixture::new(), without_pool()];
    // A global takes 16 bytes of an instance, and all instances together may have 1 MiB.
    let globals = "(global (mut i32) (i32.const 0))".repeat(1_000);
    for (largest, too_large) in [
        (("", 128), ("", 129)),
        (("(memory 0)", 8), ("(memory 0)", 9)),
        (("(table 0 funcref)", 16), ("(table 0 funcref)", 17)),
        (("(memory 16384)", 1), ("(memory 16385)", 1)),
        (("(table 131072 funcref)", 1), ("(table 131073 funcref)", 1)),
        ((globals.as_str(), 60), (globals.as_str(), 70)),
    ] {
        let mut details = Vec::new();
        for host in [&pooled, &unpooled] {
            let accepted = host.load_text(&component(largest.0, largest.1)).await;
            accepted.unwrap();
            let rejected = host.load_text(&component(too_large.0, too_large.1)).await;
            let problem = rejected.err().unwrap();
            assert_eq!(problem.kind(), Code::InvalidComponent, "{problem}");
            details.push(problem.detail);
        }
        assert!(details[0].contains("exceeds a limit"), "{details:?}");
        assert_eq!(details[0], details[1]);
    }
}

/// `read` grows the memory page by page, and then reads a byte.
const GROWING: &str = r#"(component
    (core module $m
        (memory 1)
        (data (i32.const 5) "\2a")
        (func (export "read") (param $pages i32) (param $address i32) (result i32)
            (loop
                (drop (memory.grow (i32.const 1)))
                (br_if 0 (local.tee $pages (i32.sub (local.get $pages) (i32.const 1)))))
            (i32.load8_u (local.get $address))))
    (core instance $i (instantiate $m))
    (func (export "read") (param "pages" u32) (param "address" u32) (result u32)
        (canon lift (core func $i "read"))))"#;

#[tokio::test]
async fn memory_that_moves_keeps_its_content_and_its_bounds() {
    const END: u32 = 101 * 65_536;
    let host = without_pool();
    let growing = host.load_text(GROWING).await.unwrap();
    let at = |address: u32| format!("[100, {address}]");
    assert_eq!(call_json(&growing, "read", &at(5)).await, "42");
    assert_eq!(call_json(&growing, "read", &at(END - 1)).await, "0");
    for address in [END, END + (8 << 20), u32::MAX] {
        let problem = call_error(&growing, json("read", &at(address)), Code::Trap).await;
        assert!(problem.detail.contains("out of bounds"), "{problem}");
    }
}
