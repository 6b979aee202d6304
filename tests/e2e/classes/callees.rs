//! A deployment checks the names of the classes that a component says it calls.

use bytes::Bytes;
use oprc_tests::{Class, Kind, Server, embedded};
use oprc_types::error::Code;
use serde_json::json;

use super::accepted_changes::{accepting, offered_by};

embedded!(misspelt_class_is_refused_and_unknown_one_is_named);

fn calling(classes: &[&str]) -> Bytes {
    let section = json!({ "Any": { "calls": classes } }).to_string();
    let text = format!(
        r#"(component
            (core module $code (func (export "run")))
            (core instance $code (instantiate $code))
            (func (export "run") (canon lift (core func $code "run")))
            (@custom "oprc:classes" {section:?}))"#
    );
    wat::parse_str(text).unwrap().into()
}

async fn misspelt_class_is_refused_and_unknown_one_is_named(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let [ticket, order] = ["Ticket", "Order"].map(|name| Class {
        http: server.http(),
        name: name.to_owned(),
    });
    ticket.redeploy(calling(&[]), "").await.expect(201);

    for (misspelt, meant) in [("Tikcet", "Ticket"), ("order", "Order")] {
        let refused = order.redeploy_carefully(calling(&[misspelt]), "").await;
        let detail = refused.problem(Code::InvalidComponent)["detail"].to_string();
        let wanted =
            format!("calls the class {misspelt}, which is not deployed; did you mean {meant}?");
        assert!(detail.contains(&wanted), "{detail}");
    }

    let component = calling(&["Order", "Ticket", "Payment"]);
    let deployed = order.redeploy_carefully(component, "").await.expect(201);
    let warning =
        "the code calls the class Payment, which is not deployed, or which it may not use";
    assert_eq!(deployed.json()["warnings"], json!([warning]));

    let two = || calling(&["Tickets", "Orders"]);
    let refused = order.redeploy_carefully(two(), "").await;
    let mut names = offered_by(&refused.problem(Code::InvalidComponent));
    names.sort();
    assert_eq!(names, ["Order:calls-Orders", "Order:calls-Tickets"]);
    let (first, both) = (accepting(&names[..1]), accepting(&names));
    let refused = order.redeploy_with(&first, two(), "").await;
    let problem = refused.problem(Code::InvalidComponent);
    assert_eq!(offered_by(&problem), names[1..]);
    order.redeploy_with(&both, two(), "").await.expect(201);

    let forced = order.redeploy(calling(&["Tickets"]), "").await.expect(201);
    assert!(forced.json()["warnings"].to_string().contains("Tickets"));
}
