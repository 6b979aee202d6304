//! The tools that the conformance suite of MCP calls; see `scripts/mcp-check`.

use std::time::Duration;

use oprc_sdk::{Due, workflow};

wit_bindgen::generate!({ path: "wit" });

struct Component;

impl Guest for Component {
    fn test_simple_text() -> String {
        "some text".to_owned()
    }

    fn test_error_handling() -> Result<(), String> {
        Err("refused".to_owned())
    }

    fn greet(name: String) -> String {
        format!("Hello, {name}!")
    }

    fn slow_compute(seconds: u64, label: Option<String>) -> Option<String> {
        workflow::run(|flow| {
            let due = Due::After(Duration::from_secs(seconds));
            flow.sleep("compute", due).wait()?;
            Ok(label)
        })
    }

    fn failing_job() -> Result<(), String> {
        workflow::run(|_| Ok(Err("refused".to_owned())))
    }
}

export!(Component);
