//! An SDK reads no clock and no random number by itself, so the host can memoize the read-only
//! methods of each language.

use oprc_tests::{Class, Kind, Server, run};
use serde_json::json;

use super::projects::Language;
use crate::calls::memoization::hits_and_misses;

const RUST: &str = "
use std::hash::{BuildHasher, RandomState};

#[oprc::class]
#[derive(Default)]
struct Squares {
    count: u32,
}

#[oprc::methods]
impl Squares {
    pub fn grow(&mut self) {
        self.count += 20_000;
    }

    pub fn all(&self) -> Vec<u32> {
        (0..self.count).map(|n| n * n).collect()
    }

    pub fn draw(&self) -> String {
        RandomState::new().hash_one(self.all()).to_string()
    }
}";

const TYPESCRIPT: &str = "
export default class Squares {
  count = 0;

  grow(): void {
    this.count += 20_000;
  }

  /** @readonly */
  all(): number[] {
    return Array.from({ length: this.count }, (_, n) => n * n);
  }

  /** @readonly */
  draw(): string {
    return `${this.all().length * Math.random()}`;
  }
}";

const PYTHON: &str = "
import random
from dataclasses import dataclass

from oprc_sdk import readonly


@dataclass
class Squares:
    count: int = 0

    def grow(self) -> None:
        self.count += 20_000

    @readonly
    def all(self) -> list[int]:
        return [n * n for n in range(self.count)]

    @readonly
    def draw(self) -> str:
        return str(random.choices(self.all(), k=5))
";

#[test]
#[ignore = "slow"]
fn in_rust() {
    check(Language::Rust, RUST);
}

#[test]
#[ignore = "needs Node.js"]
fn in_typescript() {
    check(Language::TypeScript, TYPESCRIPT);
}

#[test]
#[ignore = "needs Python"]
fn in_python() {
    check(Language::Python, PYTHON);
}

fn check(language: Language, source: &str) {
    let [component] = language.build_sources("Squares", [source.to_owned()]);
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Squares", component, "").await;
        let object = class.object("a");
        object.invoke("grow", json!([])).await.ok();
        let result = async |method| object.invoke(method, json!([])).await.ok().json();

        let equal = async { assert_eq!(result("all").await, result("all").await) };
        assert_eq!(hits_and_misses(&class, equal).await, [1, 1]);
        let random = async { assert_ne!(result("draw").await, result("draw").await) };
        assert_eq!(hits_and_misses(&class, random).await, [0, 2]);
    });
}
