#[allow(warnings)]
#[rustfmt::skip]
mod bindings;

use bindings::example::metering::send;
use bindings::example::metering::types::{Bill, Plan};
use bindings::exports::example::metering::{invoice, meter};
use bindings::oprc::odgm::messages::{Due, Options};
use bindings::oprc::odgm::objects::{self, Condition, ObjectRef, Operator, Query};
use bindings::oprc::odgm::{context, fields};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

/// Stores JSON. Without the quotes, a query would read the customer `12345` as a number.
fn store(key: &str, value: &impl Serialize) {
    fields::set_text(key, &json!(value).to_string());
}

fn load<T: DeserializeOwned>(key: &str) -> Option<T> {
    fields::get(key).map(|bytes| parse(&bytes))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> T {
    serde_json::from_slice(bytes).expect("the field has the type that was stored")
}

fn this_object() -> ObjectRef {
    context::self_().expect("a method has an object")
}

fn when(due: Due, key: Option<&str>) -> Options {
    let key = key.map(Into::into);
    Options { due, key }
}

struct Component;

impl meter::Guest for Component {
    fn subscribe(plan: Plan) {
        store("plan", &plan);
    }

    fn add(units: u32) -> Result<i64, meter::MeterError> {
        let plan: Plan = load("plan").ok_or(meter::MeterError::NoPlan)?;
        if fields::get("units").is_none() {
            // A timer is a delayed message with a key, by which it can be listed and cancelled.
            let timer = when(Due::Delay(plan.period_ms.into()), Some("period"));
            send::close_period(&this_object(), &timer);
        }
        Ok(fields::increment("units", units.into()))
    }

    fn close_period() {
        let plan: Plan = load("plan").expect("an open period has a plan");
        let units: i64 = load("units").expect("an open period has usage");
        let bill = Bill {
            period: fields::increment("periods", 1),
            units,
            cents: units * i64::from(plan.cents_per_unit),
        };
        let customer = this_object().id;
        let invoice = ObjectRef {
            class: "Invoice".into(),
            id: format!("{customer}-{}", bill.period),
        };
        // The message and the deletion commit together, so each unit is billed exactly once.
        send::issue(&invoice, &when(Due::Now, None), &customer, bill);
        fields::delete("units");
    }
}

impl invoice::Guest for Component {
    fn issue(customer: String, bill: Bill) {
        store("customer", &customer);
        store("bill", &bill);
    }

    fn latest(customer: String) -> Vec<Bill> {
        let query = Query {
            conditions: vec![Condition {
                field: "customer".into(),
                operator: Operator::Equal,
                value: json!(customer).to_string(),
            }],
            order: "-bill#/period".into(),
            fields: vec!["bill".into()],
            after: None,
            scan: false,
        };
        let found = objects::find("Invoice", &query, 12).items;
        let fields = found.iter().flat_map(|invoice| &invoice.fields);
        fields.map(|(_key, bill)| parse(bill)).collect()
    }
}

bindings::export!(Component with_types_in bindings);
