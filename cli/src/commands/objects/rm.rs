//! `oprc rm`: removes a class, an object, or one field.

use clap::Args;
use oprc_types::id::FieldKey;
use serde::Deserialize;

use super::get::field_path;
use crate::arguments::address::Address;
use crate::client::Client;
use crate::failure::{Failure, Result};
use crate::terminal::output;

/// `oprc rm`.
#[derive(Debug, Args)]
pub(crate) struct RmArgs {
    /// An object, or a class; the objects of a removed class are kept, and are available when the
    /// class is deployed again
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Remove only this field of the object
    pub(crate) field: Option<FieldKey>,
    /// Also make the object's events, task output, stored results and dead letters unreadable; the
    /// object may be removed already
    #[arg(long, conflicts_with_all = ["field", "purge"])]
    pub(crate) erase: bool,
    /// Remove the objects of the class, too
    #[arg(long, conflicts_with = "field")]
    pub(crate) purge: bool,
    /// Purge a class with its own grid without waiting for its atomic methods and messages; needs
    /// the scope admin
    #[arg(long, requires = "purge")]
    pub(crate) force: bool,
}

/// The answer to the deletion of an object that has workflows.
#[derive(Deserialize)]
struct DeferredDeletion {
    detail: String,
}

pub(crate) async fn run(client: &Client, args: RmArgs) -> Result<()> {
    let address = &args.address;
    let mut path = address.path(&[]);
    let removed = match (&address.object, &args.field) {
        (None, Some(_)) => {
            return Err(Failure::Usage(format!(
                "{address} is a class, and fields belong to objects: use CLASS/ID FIELD"
            )));
        }
        (Some(_), _) if args.purge => {
            let usage = "--purge applies to a class, not to an object";
            return Err(Failure::usage(usage));
        }
        (None, None) if args.erase => {
            let usage = "--erase applies to an object: use CLASS/ID, or --purge for a class";
            return Err(Failure::usage(usage));
        }
        (Some(_), None) if args.erase => format!("{address} and its history"),
        (None, None) if args.purge => format!("{address} and all its objects"),
        (None, None) => {
            format!("{address}; its objects are kept for the next deployment of the class")
        }
        (Some(_), None) => address.to_string(),
        (Some(_), Some(field)) => {
            path = field_path(&path, field)?;
            format!("field {field} of {address}")
        }
    };
    let request = client.delete(&path).switch("purge", args.purge);
    let request = request.switch("erase", args.erase);
    let response = request.switch("force", args.force).send().await?;
    if address.object.is_some() && response.status == 202 {
        return client.show(&response, |DeferredDeletion { detail }| detail);
    }
    if client.prints_json {
        return output::json_text(&response.body);
    }
    output::line(&format!("removed {removed}"))
}
