//! One order per object. Its field `status` changes from `placed` to `paid`, or to `expired` if the
//! buyer does not pay in time. The reserved items belong to another object, the stock of the item.

use oprc::odgm::messages::{self, Due, Options};
use oprc::odgm::objects::{self, ObjectRef};
use oprc::odgm::{context, fields};
use serde_json::{Value, json};

wit_bindgen::generate!({ path: ["../../wit", "order.wit"], world: "example:order/shop", generate_all });

const STATUS: &str = "status";
const ITEM: &str = "item";
const COUNT: &str = "count";
/// Field of a stock: the number of items left.
const LEFT: &str = "left";
/// Keys of the timers, used to cancel them.
const REMINDER: &str = "reminder";
const EXPIRY: &str = "expiry";

struct Order;

fn is(status: &str) -> bool {
    Order::status().as_deref() == Some(status)
}

fn me() -> ObjectRef {
    context::self_().expect("a method has an object")
}

/// Stores JSON. Without the quotes, queries and REST would read the item `12345` as a number.
fn store(key: &str, value: impl Into<Value>) {
    fields::set_text(key, &value.into().to_string());
}

/// Returns `null` for a missing field.
fn load(key: &str) -> Value {
    fields::get(key).map_or(Value::Null, |json| {
        serde_json::from_slice(&json).expect("the field is JSON")
    })
}

fn stock_of(item: &str) -> ObjectRef {
    ObjectRef {
        id: format!("stock-{item}"),
        ..me()
    }
}

impl Guest for Order {
    fn place(item: String, count: u32, pay_within_ms: u64) -> Result<(), String> {
        if let Some(status) = Self::status() {
            return Err(format!("the order is already {status}"));
        }
        // A nested call: the stock's turn is committed when `invoke` returns. Nothing after it can
        // fail, so nothing needs to be undone. If this turn runs again after a crash, `invoke`
        // returns the same result and reserves nothing more.
        let payload = json!({ "count": count }).to_string();
        match objects::invoke(&stock_of(&item), "reserve", payload.as_bytes()) {
            Ok(_) => {}
            Err(objects::Error::Failed(_)) => return Err(format!("not enough {item} is left")),
            Err(objects::Error::Problem(problem)) => return Err(problem.detail),
        }
        store(ITEM, item);
        store(COUNT, count);
        store(STATUS, "placed");
        // The timers commit together with the fields above, so neither exists without the other.
        let after = |due, name: &str| Options {
            due: Due::Delay(due),
            key: Some(name.into()),
        };
        messages::send(&me(), "remind", b"", &after(pay_within_ms / 2, REMINDER));
        messages::send(&me(), "expire", b"", &after(pay_within_ms, EXPIRY));
        Ok(())
    }

    fn pay() -> Result<(), String> {
        if !is("placed") {
            return Err(
                Self::status().map_or("the order was never placed".into(), |status| {
                    format!("the order is {status}")
                }),
            );
        }
        store(STATUS, "paid");
        messages::cancel(REMINDER);
        messages::cancel(EXPIRY);
        Ok(())
    }

    fn remind() {
        if is("placed") {
            store("reminded", true);
        }
    }

    fn expire() {
        // The timer can fire just before `pay` cancels it. Then this turn runs after `pay` and
        // changes nothing.
        if !is("placed") {
            return;
        }
        store(STATUS, "expired");
        // The compensation. The message is sent only if this turn commits, and it takes effect
        // once.
        let stock = stock_of(load(ITEM).as_str().expect("a placed order has an item"));
        let payload = json!({ "count": load(COUNT) }).to_string();
        let now = Options {
            due: Due::Now,
            key: None,
        };
        messages::send(&stock, "release", payload.as_bytes(), &now);
    }

    fn status() -> Option<String> {
        load(STATUS).as_str().map(String::from)
    }

    fn restock(count: u32) -> i64 {
        fields::increment(LEFT, count.into())
    }

    fn reserve(count: u32) -> Result<i64, String> {
        let left = fields::increment(LEFT, -i64::from(count));
        // an error drops the decrement above
        if left < 0 {
            Err("not enough is left".into())
        } else {
            Ok(left)
        }
    }

    fn release(count: u32) -> i64 {
        fields::increment(LEFT, count.into())
    }
}

export!(Order);
