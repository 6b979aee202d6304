//! A stored record gains a member with a computed initial value. Queries see the value that methods
//! see, in the three SDKs.

use oprc_tests::{Class, Kind, Server, guests, run};
use serde_json::json;

use super::projects::Language;
use crate::objects::queries::{find, index};

const RUST: &str = r"
use std::hash::{BuildHasher as _, RandomState};

#[derive(Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
struct Meta {
    title: String,
    #[serde(default = 'draw')]
    serial: u32,
}

fn draw() -> u32 {
    1 + RandomState::new().hash_one(0) as u32 / 2
}

#[oprc::class]
#[derive(Default)]
struct Ticket {
    meta: Meta,
}

#[oprc::methods]
impl Ticket {
    pub fn serial(&self) -> u32 {
        self.meta.serial
    }
}";

const TYPESCRIPT: &str = "
export default class Ticket {
  meta = { title: '', serial: 1 + Math.floor(Math.random() * 2 ** 31) };

  serial(): number {
    return this.meta.serial;
  }
}";

const PYTHON: &str = "
import random
from dataclasses import dataclass, field

@dataclass
class Meta:
    title: str = ''
    serial: int = field(default_factory=lambda: random.randint(1, 2**31))

@dataclass
class Ticket:
    meta: Meta = field(default_factory=Meta)

    def serial(self) -> int:
        return self.meta.serial
";

#[test]
#[ignore = "slow"]
fn rust() {
    check(Language::Rust, RUST);
}

#[test]
#[ignore = "needs Node.js"]
fn typescript() {
    check(Language::TypeScript, TYPESCRIPT);
}

#[test]
#[ignore = "needs Python"]
fn python() {
    check(Language::Python, PYTHON);
}

fn check(language: Language, source: &str) {
    let [component] = language.build_sources("Ticket", [source.replace('\'', "\"")]);
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        for manifest in [String::new(), index("by-serial", &["meta#/serial"])] {
            let class = Class::deploy(&server, "Ticket", guests::kv(), "").await;
            let ticket = class.object("old");
            let old = json!({ "meta": { "title": "a" } });
            ticket.put(&old).send().await.ok();
            class.redeploy(component.clone(), &manifest).await.ok();

            assert_eq!(find(&class, &["meta#/serial>0"], "", 1).await, ["old"]);
            let serial = ticket.invoke("serial", json!([])).await.expect(200).json();
            let condition = format!("meta#/serial={serial}");
            assert_eq!(find(&class, &[&condition], "", 1).await, ["old"]);
            assert_eq!(ticket.fields().await["meta"]["title"], "a");
        }
    });
}
