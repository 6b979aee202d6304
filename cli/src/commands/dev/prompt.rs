//! Executes the lines of standard input: calls of the deployed classes, and commands.

use std::future::pending;
use std::io::{self, IsTerminal as _};
use std::time::Duration;

use oprc_gateway::MADE_UP_USER_PREFIX;
use oprc_types::id::ClassName;
use oprc_types::limits::LOG_TAIL_DEFAULT;
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::sync::watch;
use tokio::time::sleep;

use super::prompt_line::{Call, CallTarget, PromptLine};
use crate::arguments::address::Address;
use crate::client::{Client, with_suggestion};
use crate::commands::class::describe::read_class;
use crate::commands::class::method_table;
use crate::commands::objects::invoke::{self, InvokeArgs};
use crate::commands::objects::logs::{self, LogSource};
use crate::failure::{Failure, Result};
use crate::terminal::{message, output, standard_input};

/// Time for the output of a method, which arrives on another connection than its result, before the
/// next prompt.
const OUTPUT_DELAY: Duration = Duration::from_millis(100);

/// The made-up user who makes the calls.
struct User {
    name: String,
    client: Client,
}

impl User {
    fn new(name: String, developer: &Client) -> Result<Self> {
        let client = developer.with_key(format!("{MADE_UP_USER_PREFIX}{name}"))?;
        Ok(Self { name, client })
    }
}

/// Executes lines until `:quit`, or until the user ends the input. If the input is not a terminal,
/// its end has no effect, so that the command also runs without an input. Nothing is executed
/// before the first deployment. Sends the invocation id of each failed call to `reported`.
///
/// # Errors
/// The input cannot be read, or the prompt cannot be written.
pub(super) async fn run(
    mut classes: watch::Receiver<Vec<ClassName>>,
    reported: &watch::Sender<Option<String>>,
    client: &Client,
) -> Result<()> {
    let is_terminal = io::stdin().is_terminal();
    if is_terminal && !is_in_foreground() {
        return pending().await;
    }
    let has_prompt = is_terminal && io::stdout().is_terminal();
    if classes.wait_for(|names| !names.is_empty()).await.is_err() {
        return Ok(());
    }
    if has_prompt {
        message::print(
            "calls: ID.METHOD [JSON] or FUNCTION [JSON]; commands: :as USER, :logs, :quit",
        );
        if let Some(other) = classes.borrow().get(1) {
            message::print(&format!("calls of another class: {other}/ID.METHOD [JSON]"));
        }
    }
    let mut lines = standard_input::lines()?;
    let mut user: Option<User> = None;
    loop {
        let current = classes.borrow_and_update().clone();
        let Some(name) = current.first() else {
            return Ok(());
        };
        if has_prompt {
            output::prompt(&match &user {
                Some(user) => format!("{name} as {}> ", user.name),
                None => format!("{name}> "),
            })?;
        }
        let line = tokio::select! {
            line = lines.recv() => line,
            // the output of the deployment has hidden the prompt
            Ok(()) = classes.changed() => continue,
        };
        let result = match line.as_deref().map(str::parse::<PromptLine>) {
            None if is_terminal => return Ok(()),
            None => return pending().await,
            Some(Ok(PromptLine::Quit)) => return Ok(()),
            Some(Ok(PromptLine::Empty)) => continue,
            Some(Ok(PromptLine::As(name))) => {
                let next = name.map(|name| User::new(name, client)).transpose();
                next.map(|next| user = next)
            }
            Some(Ok(PromptLine::Logs)) => print_recent_output(&current, client).await,
            Some(Ok(PromptLine::Call(mut call))) => {
                let class = call.take_class(&current).unwrap_or(name);
                let caller = user.as_ref().map_or(client, |user| &user.client);
                run_call(class.clone(), call, client, caller).await
            }
            Some(Err(error)) => Err(Failure::Usage(error.to_string())),
        };
        if let Err(failure) = result {
            // A user gets only the id of a fault, so the output of the class has to show its cause.
            if let Failure::Problem(problem) = &failure
                && (user.is_none() || problem.member("invocation_id").is_empty())
            {
                reported.send_replace(problem.invocation.clone());
            }
            let failure = with_suggestion(failure, client).await;
            message::failure(&failure, client.prints_json);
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

async fn print_recent_output(classes: &[ClassName], client: &Client) -> Result<()> {
    let source = |class| LogSource::of_class(class, LOG_TAIL_DEFAULT as u32);
    let lists = logs::read_lists(client, classes.iter().map(source)).await?;
    let recent = logs::merge(&lists, LOG_TAIL_DEFAULT);
    logs::print(client, &recent, classes.len() > 1)
}

async fn run_call(class: ClassName, call: Call, client: &Client, caller: &Client) -> Result<()> {
    // without the description, the last dot separates the object from the method
    let described = read_class(client, &class).await;
    let names = described
        .iter()
        .flat_map(method_table::names_with_interface);
    let CallTarget { object, method } = call
        .target(names)
        .map_err(|error| Failure::Usage(error.to_string()))?;
    let args = InvokeArgs {
        address: Address { class, object },
        method,
        payload: call.arguments,
        raw: false,
        idempotency_key: None,
        timeout: None,
        asynchronous: false,
        consistency: None,
    };
    invoke::run(caller, args).await
}
