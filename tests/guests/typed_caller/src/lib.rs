//! Does what `wit/world.wit` says of each function.

use oprc::odgm::messages::{self, Due, Options};
use oprc::odgm::{fields, objects};
use test::typed_caller::types::{Plan, Rights, Usage};
use test::typed_caller::{calls, mail, other_calls};

wit_bindgen::generate!({
    path: ["../../../wit", "wit"],
    world: "test:typed-caller/billing",
    generate_all,
});

const HOUR_MS: u64 = 3_600_000;

struct Billing;

impl Guest for Billing {
    fn issue(invoice: Invoice) -> Result<(), InvoiceError> {
        if fields::get("name").is_some() {
            return Err(InvoiceError::AlreadyIssued);
        }
        fields::set("name", invoice.customer_name.as_bytes());
        fields::increment("total", invoice.total_cents);
        fields::set("received", format!("{invoice:?}").as_bytes());
        Ok(())
    }

    fn get_invoice() -> Result<Invoice, InvoiceError> {
        let text = |key| String::from_utf8(fields::get(key)?).ok();
        Ok(Invoice {
            customer_name: text("name").ok_or(InvoiceError::NotIssued)?,
            plan: Plan::PayAsYouGo,
            rights: Rights::WRITE_ALL,
            usages: vec![Usage::Ping, Usage::EgressBytes(u64::MAX)],
            total_cents: text("total").and_then(|it| it.parse().ok()).unwrap_or(0),
            note: None,
            scan: vec![0, 255],
            pair: ('ü', 0.5),
        })
    }

    fn multiply(number: u64, factor: Option<u64>) -> u64 {
        number * factor.unwrap_or(2)
    }

    fn numbers(count: u32) -> Vec<u32> {
        (0..count).collect()
    }

    fn relay(to: ObjectRef, invoice: Invoice) -> Result<Invoice, InvoiceError> {
        calls::issue(&to, &invoice)?;
        calls::get_invoice(&to)
    }

    fn try_issue(to: ObjectRef, invoice: Invoice) -> String {
        match other_calls::issue(&to, &invoice) {
            Ok(()) => "issued".into(),
            Err(objects::Error::Failed(json)) => json,
            Err(objects::Error::Problem(problem)) => problem.code,
        }
    }

    fn issue_nan(to: ObjectRef, mut invoice: Invoice) {
        invoice.pair.1 = f64::NAN;
        let _ = calls::issue(&to, &invoice);
    }

    fn customer(to: ObjectRef) -> String {
        other_calls::get_invoice(&to).customer_name
    }

    fn relay_multiply(class: String, number: u64, factor: Option<u64>) -> u64 {
        calls::multiply(&class, number, factor)
    }

    fn misread(class: String) -> bool {
        other_calls::multiply(&class, 1)
    }

    fn sum(class: String, count: u32) -> u64 {
        numbers(&class, count).into_iter().map(u64::from).sum()
    }

    fn post(to: ObjectRef, invoice: Invoice, key: Option<String>) {
        let due = key.as_ref().map_or(Due::Now, |_| Due::Delay(HOUR_MS));
        mail::issue(&to, &Options { due, key }, &invoice);
    }

    fn cancel(key: String) -> bool {
        messages::cancel(&key)
    }

    fn post_wrong(to: ObjectRef) {
        fields::increment("posts", 1);
        let (due, key) = (Due::Now, None);
        mail::get_invoice(&to, &Options { due, key }, 1);
    }
}

export!(Billing);
