//! `oprc rm`: removes a class, an object, or one field.

use reqwest::Method;

use super::get::field_path;
use crate::args::{Format, RmArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::output;

pub(crate) async fn run(args: RmArgs) -> Result<(), Failure> {
    let client = Client::new(&args.client)?;
    let class = args.address.class.as_str();
    let request = match (&args.address.object, &args.field) {
        (None, Some(_)) => {
            return Err(Failure::Usage(format!(
                "{class} is a class, and fields belong to objects: use CLASS/ID FIELD"
            )));
        }
        (Some(_), _) if args.purge => {
            return Err(Failure::Usage(
                "--purge applies to a class, not to an object".into(),
            ));
        }
        (None, None) => {
            let purge = if args.purge { "true" } else { "false" };
            client
                .request(Method::DELETE, &["classes", class])
                .query(&[("purge", purge)])
                .query(args.force.then_some(("force", "true")).as_slice())
        }
        (Some(object), None) => client.request(
            Method::DELETE,
            &["classes", class, "objects", object.as_str()],
        ),
        (Some(object), Some(field)) => {
            let object = ["classes", class, "objects", object.as_str()];
            client.request(Method::DELETE, &field_path(&object, field)?)
        }
    };
    let response = client.send(request).await?;
    match args.client.output {
        Format::Table => output::line(&summary(&args)),
        Format::Json => output::json_text(&response.body),
    }
}

fn summary(args: &RmArgs) -> String {
    match (&args.address.object, &args.field) {
        (Some(_), Some(field)) => format!("removed field {field} of {}", args.address),
        (Some(_), None) => format!("removed {}", args.address),
        (None, _) if args.purge => format!("removed {} and all its objects", args.address),
        (None, _) => {
            format!(
                "removed {}; its objects are kept for the next deployment of the class",
                args.address
            )
        }
    }
}
