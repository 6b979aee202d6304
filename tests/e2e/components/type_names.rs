//! The named types of WIT keep their names in schemas, in OpenAPI and in generated clients.

use oprc_tests::{Class, Kind, Server, guests, run_on};
use oprc_types::schema::MethodSchema;
use serde_json::{Value, json};

/// Checks that the published signatures of `class` include the `expected` ones.
async fn assert_signatures(class: &Class, expected: &[&str]) {
    let described = class.http.get(class.path()).send().await.expect(200).json();
    let signature = |method: &Value| {
        let schema: MethodSchema = serde_json::from_value(method["schema"].clone()).unwrap();
        schema.published().to_string()
    };
    let methods = described["methods"].as_array().unwrap();
    let signatures: Vec<String> = methods.iter().map(signature).collect();
    for line in expected {
        assert!(
            signatures.iter().any(|it| it == line),
            "{line} in {signatures:#?}"
        );
    }
}

async fn client(server: &Server, class: &Class, language: &str) -> String {
    let command = ["class", "client", &class.name, "--lang", language];
    server.cli(&command).await.ok()
}

#[test]
fn each_type_has_the_name_of_its_definition() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Shop", guests::purse(), "").await;
        let expected = [
            "reserve(note: any, at: Point, room: Size): ShelfSpace",
            "survey(stops: Point[], wanted: uint64): StockLevel",
            "quote(supply: StockLevel): PricesLevel",
            "grid.locate(cell: Size, at: Point): Point throws GridError",
        ];
        assert_signatures(&class, &expected).await;

        let path = format!("{}/openapi.json", class.path());
        let document = class.http.get(path).send().await.expect(200).json();
        let typescript = client(&server, &class, "ts").await;
        let python = client(&server, &class, "python").await;
        let rust = client(&server, &class, "rust").await;
        for name in ["Point", "Size", "ShelfSpace"] {
            assert_eq!(document["components"]["schemas"][name]["type"], "object");
            assert!(
                typescript.contains(&format!("interface {name} {{")),
                "{typescript}"
            );
            assert!(
                python.contains(&format!("\n{name} = TypedDict(")),
                "{python}"
            );
            assert!(rust.contains(&format!("pub struct {name} {{")), "{rust}");
        }
        let members = "  origin: Point;\n  extent: Size;\n  label?: string | null;\n";
        assert!(typescript.contains(members), "{typescript}");

        // The published schema has plain integers, but the host also accepts their digits.
        let survey = class.function("survey").json(&json!([[], "1"]));
        assert_eq!(survey.send().await.expect(200).json(), "low");
    });
}

#[test]
fn name_needs_no_prefix_in_a_class_that_has_only_one_such_type() {
    run_on(Kind::Embedded, |server| async move {
        let manifest = r#"interface = "stock""#;
        let class = Class::deploy(&server, "Stock", guests::purse(), manifest).await;
        assert_signatures(&class, &["survey(stops: Point[], wanted: uint64): Level"]).await;
    });
}

#[test]
fn types_of_the_world_and_of_an_interface_are_named_and_stay_unchanged() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Types", guests::types(), "").await;
        let expected = [
            "checked-point(fail: boolean): Colour throws Point",
            "echo-point(value: ShapesPoint): ShapesPoint",
            "echo-people(value: Person[]): Person[]",
            "echo-shape(value: Shape): Shape",
            "echo-rights(value: Rights): Rights",
        ];
        assert_signatures(&class, &expected).await;
        let typescript = client(&server, &class, "ts").await;
        assert!(
            typescript.contains("type Rights = Array<RightsItem>;"),
            "{typescript}"
        );

        let again = class.redeploy_carefully(guests::types(), "").await;
        assert_eq!(again.expect(200).json()["version"], 1);
    });
}
