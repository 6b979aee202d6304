//! Executes the lines of standard input: calls of the deployed class, and commands.

use std::future::pending;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use oprc_types::id::ClassName;
use oprc_types::limits::LOG_TAIL_DEFAULT;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::sync::watch;
use tokio::time::sleep;

use super::prompt_line::{Call, CallTarget, PromptLine};
use crate::args::{ClientArgs, Format, InvokeArgs, LogsArgs};
use crate::class_suggestion;
use crate::client::Client;
use crate::commands::method_table::Methods;
use crate::commands::{invoke, logs};
use crate::failure::Failure;
use crate::message;
use crate::object_address::Address;
use crate::output;
use crate::standard_input;

/// Time for the output of a method, which arrives on another connection than its result, before the next prompt.
const OUTPUT_DELAY: Duration = Duration::from_millis(100);

/// Executes lines until `:quit`, or until the user ends the input. If the input is not a terminal, its end has no effect, so that
/// the command also runs without an input. Nothing is executed before the first deployment.
///
/// # Errors
/// The input cannot be read, or the prompt cannot be written.
pub(super) async fn run(
    mut class: watch::Receiver<Option<ClassName>>,
    client: &ClientArgs,
) -> Result<(), Failure> {
    let is_terminal = io::stdin().is_terminal();
    if is_terminal && !is_in_foreground() {
        return pending().await;
    }
    let has_prompt = is_terminal && io::stdout().is_terminal();
    if class.wait_for(Option::is_some).await.is_err() {
        return Ok(());
    }
    if has_prompt {
        message::print("calls: ID.METHOD [JSON] or FUNCTION [JSON]; commands: :logs, :quit");
    }
    let mut lines = standard_input::lines()?;
    loop {
        let current = class.borrow_and_update().clone();
        let Some(name) = current else { return Ok(()) };
        if has_prompt {
            output::prompt(&format!("{name}> "))?;
        }
        let line = tokio::select! {
            line = lines.recv() => line,
            // the output of the deployment has hidden the prompt
            Ok(()) = class.changed() => continue,
        };
        let result = match line.as_deref().map(str::parse::<PromptLine>) {
            None if is_terminal => return Ok(()),
            None => return pending().await,
            Some(Ok(PromptLine::Quit)) => return Ok(()),
            Some(Ok(PromptLine::Empty)) => continue,
            Some(Ok(PromptLine::Logs)) => logs::run(recent_output(name, client)).await,
            Some(Ok(PromptLine::Call(call))) => run_call(name, call, client).await,
            Some(Err(error)) => Err(Failure::Usage(error.to_string())),
        };
        if let Err(failure) = result {
            class_suggestion::explain(failure, client)
                .await
                .print(client.output == Format::Json);
        }
        if has_prompt {
            sleep(OUTPUT_DELAY).await;
        }
    }
}

/// Whether this process may read from its terminal. The kernel stops a background job that tries.
fn is_in_foreground() -> bool {
    tcgetpgrp(io::stdin()).is_ok_and(|group| group == getpgrp())
}

fn recent_output(class: ClassName, client: &ClientArgs) -> LogsArgs {
    LogsArgs {
        class,
        object: None,
        tail: LOG_TAIL_DEFAULT as u32,
        follow: false,
        client: client.clone(),
    }
}

async fn run_call(class: ClassName, call: Call, client: &ClientArgs) -> Result<(), Failure> {
    // without the description, the last dot separates the object from the method
    let methods = describe_methods(&class, client).await.ok();
    let names = methods.iter().flat_map(Methods::names_with_interface);
    let CallTarget { object, method } = call
        .target(names)
        .map_err(|error| Failure::Usage(error.to_string()))?;
    invoke::run(InvokeArgs {
        address: Address { class, object },
        method,
        payload: call.arguments,
        raw: false,
        idempotency_key: None,
        timeout: None,
        asynchronous: false,
        consistency: None,
        client: client.clone(),
    })
    .await
}

async fn describe_methods(class: &ClassName, client: &ClientArgs) -> Result<Methods, Failure> {
    let client = Client::new(client)?;
    client.parse(&client.get(&["classes", class.as_str()], &[]).await?.body)
}
