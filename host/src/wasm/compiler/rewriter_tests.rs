#![allow(clippy::unwrap_used)]

use wasmtime::component::__internal::wasmtime_environ::wasmparser::WasmFeatures;
use wasmtime::component::{Component, Linker};
use wasmtime::{Store, Trap, WasmBacktrace};

use super::*;
use crate::wasm::compiler::interrupt_checks::SHORT_FUNCTION_OPERATORS_MAX;
use crate::wasm::engine_config::{new_async_compiler_engine, new_compiler_engine};

/// A nested component with a module that has these items. Its import `$tick` makes an interrupt due.
fn component(items: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (import "tick" (func $tick))
            (component $inner
                (import "tick" (func $tick))
                (core func $tick (canon lower (func $tick)))
                (core module $m
                    (import "host" "tick" (func $tick))
                    (type $empty (func))
                    (table 1 funcref)
                    (elem (i32.const 0) $tick)
                    {items})
                (core instance $i (instantiate $m (with "host" (instance (export "tick" (func $tick))))))
                (func (export "run") (canon lift (core func $i "run"))))
            (instance $inner (instantiate $inner (with "tick" (func $tick))))
            (export "run" (func $inner "run")))"#
    );
    wat::parse_str(text).unwrap()
}

/// Rewrites a component and calls it.
fn run(component: &[u8]) -> wasmtime::Result<()> {
    let engine = new_compiler_engine(component.len()).unwrap();
    let rewritten = RewrittenComponent::new(component).unwrap();
    let component = Component::new(&engine, rewritten.bytes).unwrap();
    let mut linker = Linker::new(&engine);
    let tick = |store: wasmtime::StoreContextMut<'_, ()>, (): ()| {
        store.engine().increment_epoch();
        Ok(())
    };
    linker.root().func_wrap("tick", tick).unwrap();
    let mut store = Store::new(&engine, ());
    store.set_epoch_deadline(1);
    let instance = linker.instantiate(&mut store, &component).unwrap();
    let run = instance.get_typed_func::<(), ()>(&mut store, "run");
    run.unwrap().call(&mut store, ())
}

fn is_interrupted(body: &str) -> bool {
    let result = run(&component(&format!(r#"(func (export "run") {body})"#)));
    let trap = result.err().map(|error| error.downcast::<Trap>().unwrap());
    assert!(matches!(trap, None | Some(Trap::Interrupt)), "{trap:?}");
    trap.is_some()
}

#[test]
fn function_past_the_limit_checks_before_it_returns() {
    // the call and the end are operators too
    let body = |operators: usize| format!("(call $tick) {}", "nop ".repeat(operators - 2));
    assert!(!is_interrupted(&body(SHORT_FUNCTION_OPERATORS_MAX)));
    assert!(is_interrupted(&body(SHORT_FUNCTION_OPERATORS_MAX + 1)));
    let copy = "(table.copy (i32.const 0) (i32.const 0) (i32.const 0))";
    for slow in [
        copy,
        "(drop (ref.func $tick))",
        "(elem.drop 0)",
        "(drop (table.grow (ref.null func) (i32.const 0)))",
    ] {
        assert!(!is_interrupted(&format!("(call $tick) {slow}")));
        assert!(is_interrupted(&format!("(call $tick) {slow} {slow}")));
    }
}

#[test]
fn no_kind_of_call_or_exit_avoids_the_check() {
    let padding = "nop ".repeat(SHORT_FUNCTION_OPERATORS_MAX);
    for body in [
        "(call_indirect (type $empty) (i32.const 0))",
        "(call $tick) (block return)",
        "(call $tick) (return_call $tick)",
        "(call $tick) (return_call_indirect (type $empty) (i32.const 0))",
        "(loop (block (call $tick) (br 2)))",
        "(call $tick) (block) (if (i32.const 0) (then) (else (br_if 1 (i32.const 1))))",
        "(call $tick) (block (br_table 1 0 (i32.const 0)))",
        "(call $tick) (block (br_table 0 1 (i32.const 1)))",
    ] {
        assert!(is_interrupted(&format!("{padding} {body}")), "{body}");
    }
}

/// These features have further blocks, calls and exits.
#[test]
fn engine_has_no_control_flow_that_the_checks_ignore() {
    let ignored = WasmFeatures::EXCEPTIONS
        | WasmFeatures::LEGACY_EXCEPTIONS
        | WasmFeatures::FUNCTION_REFERENCES
        | WasmFeatures::GC
        | WasmFeatures::STACK_SWITCHING
        | WasmFeatures::CUSTOM_DESCRIPTORS;
    for engine in [new_compiler_engine(0), new_async_compiler_engine(0)] {
        assert!(!engine.unwrap().get_wasm_features().intersects(ignored));
    }
}

#[test]
fn function_without_calls_is_unchanged() {
    let padding = "nop ".repeat(10 * SHORT_FUNCTION_OPERATORS_MAX);
    let component = component(&format!(r#"(func (export "run") {padding})"#));
    assert_eq!(
        RewrittenComponent::new(&component).unwrap().bytes,
        component
    );
}

/// Returns the name that the engine copies at the trap of a component.
fn name_at_trap(component: &[u8]) -> Option<String> {
    let error = run(component).err().unwrap();
    let frames = error.downcast_ref::<WasmBacktrace>().unwrap().frames();
    frames[0].func_name().map(str::to_owned)
}

fn trapping(name: &str) -> Vec<u8> {
    component(&format!(
        r#"(func (@name "{name}") (export "run") unreachable) (func $last)"#
    ))
}

#[test]
fn name_is_demangled_and_truncated() {
    let longest = "a".repeat(256);
    for (name, expected) in [
        (longest.clone(), longest.clone()),
        (format!("{longest}b"), format!("{longest}...")),
        ("_RNvC4shop3buy".into(), "shop::buy".into()),
    ] {
        assert_eq!(name_at_trap(&trapping(&name)), Some(expected));
    }
}

#[test]
fn damaged_section_of_names_is_removed() {
    let mut component = trapping(&"a".repeat(8_192));
    let last = component.windows(4).position(|bytes| bytes == b"last");
    component[last.unwrap()] = 0xff; // not UTF-8
    assert_eq!(name_at_trap(&component), None);
}
