//! The tools that the conformance suite of MCP calls; see `scripts/mcp-check`.

use std::time::Duration;

use oprc::workflow::{Flow, StepError};

#[oprc::class]
#[derive(Default)]
struct Fixtures;

#[oprc::methods]
impl Fixtures {
    pub fn test_simple_text(&mut self) -> String {
        "some text".to_owned()
    }

    pub fn test_error_handling(&mut self) -> Result<(), String> {
        Err("refused".to_owned())
    }

    pub fn greet(&mut self, name: &str) -> String {
        format!("Hello, {name}!")
    }

    pub fn slow_compute(
        flow: &Flow<Self>,
        seconds: u64,
        label: Option<String>,
    ) -> Result<Option<String>, StepError> {
        flow.sleep("compute", Duration::from_secs(seconds)).wait()?;
        Ok(label)
    }

    pub fn failing_job(_: &Flow<Self>) -> Result<Result<(), String>, StepError> {
        Ok(Err("refused".to_owned()))
    }
}
