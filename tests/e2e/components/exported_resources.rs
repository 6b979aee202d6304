//! The methods of exported resources, and functions of the same name in two interfaces, are methods
//! like all others.

use oprc_tests::openapi::Document;
use oprc_tests::{Class, Kind, Server, guests, run_on};
use oprc_types::error::Code;
use serde_json::{Value, json};

async fn shop(server: &Server) -> Class {
    let manifest = r#"readonly = ["purse.balance", "stock.get"]"#;
    Class::deploy(server, "Shop", guests::purse(), manifest).await
}

#[test]
fn call_runs_constructor_method_and_destructor() {
    run_on(Kind::Embedded, |server| async move {
        let class = shop(&server).await;
        let object = class.object("alice");
        let call = async |method: &str, arguments: Value| object.invoke(method, arguments).await;
        let deposit = json!({ "currency": "EUR", "cents": 70 });
        call("purse.deposit", deposit).await.expect(204);
        let left = call("purse.withdraw", json!(["EUR", 20])).await;
        assert_eq!(left.expect(200).json(), 50);
        for (arguments, error) in [
            (json!(["EUR", 51]), "not enough money"),
            (json!(["Euro", 1]), "Euro is no currency"),
        ] {
            let failed = call("purse.withdraw", arguments).await;
            assert_eq!(failed.problem(Code::FunctionError)["error"], error);
        }
        let link = format!("{}/invoke/purse.balance?currency=EUR", object.path());
        assert_eq!(class.http.get(link).send().await.expect(200).json(), 50);
        assert_eq!(object.version().await, 2);

        for (function, arguments, expected) in [
            ("purse.cents-of", json!([3]), json!(300)),
            ("rate.convert", json!([2, [3, 4]]), json!([6, 8])),
            ("stock.get", json!([]), json!("stock")),
            ("prices.get", json!([]), json!("prices")),
        ] {
            let reply = class.function(function).json(&arguments).send().await;
            assert_eq!(reply.expect(200).json(), expected);
        }
    });
}

#[test]
fn descriptions_and_clients_have_the_methods() {
    run_on(Kind::Embedded, |server| async move {
        let class = shop(&server).await;
        let description = server.cli(&["class", "describe", &class.name]).await.ok();
        for line in [
            "read-write  prices.get(): string",
            "read-only   purse.balance(currency: string): int64 throws string",
            "read-write  purse.cents-of(units: uint32): uint32",
            "read-write  purse.deposit(currency: string, cents: uint32) throws string",
            "read-write  rate.convert(factor: uint32, amounts: uint32[]): uint32[]",
            "read-only   stock.get(): string",
        ] {
            assert!(description.contains(line), "{description}");
        }

        let path = format!("{}/openapi.json", class.path());
        let document = Document::read(&class.http, &path).await;
        let object = class.object("alice");
        for (currency, status) in [("EUR", 204), ("Euro", 422)] {
            let reply = object.invoke("purse.deposit", json!([currency, 1])).await;
            document.expect(&reply.expect(status));
        }

        for (language, methods) in [
            ("ts", ["purseDeposit(currency: string, cents", "stockGet("]),
            (
                "rust",
                ["fn purse_deposit(&self, currency", "fn stock_get("],
            ),
            (
                "python",
                ["def purse_deposit(self, currency", "def stock_get("],
            ),
        ] {
            let command = ["class", "client", &class.name, "--lang", language];
            let code = server.cli(&command).await.ok();
            assert!(methods.iter().all(|it| code.contains(it)), "{code}");
        }
    });
}
