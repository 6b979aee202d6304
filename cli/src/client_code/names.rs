//! Identifiers for the names of WIT, which consist of words with hyphens between them. A method's
//! name can also have the name of its interface and a dot before it.

use std::collections::HashSet;

/// The identifiers of one scope.
pub(super) struct Scope {
    taken: HashSet<String>,
}

impl Scope {
    /// A scope in which the names `reserved` are taken.
    pub(super) fn new(reserved: &[&str]) -> Self {
        Self {
            taken: reserved.iter().map(|&name| name.to_owned()).collect(),
        }
    }

    pub(super) fn is_taken(&self, name: &str) -> bool {
        self.taken.contains(name)
    }

    /// Takes a name and returns it. A name that is taken already gets `_` at its end.
    pub(super) fn take(&mut self, mut name: String) -> String {
        while !self.taken.insert(name.clone()) {
            name.push('_');
        }
        name
    }
}

/// `first-name` as `first_name`.
pub(super) fn snake_case(name: &str) -> String {
    name.replace(['-', '.'], "_").to_ascii_lowercase()
}

/// `first-name` as `firstName`.
pub(super) fn camel_case(name: &str) -> String {
    let (first, rest) = name.split_once(['-', '.']).unwrap_or((name, ""));
    first.to_ascii_lowercase() + &pascal_case(rest)
}

/// `first-name` as `FirstName`. Names of classes can also have underscores between the words.
pub(super) fn pascal_case(name: &str) -> String {
    let mut result = String::with_capacity(name.len());
    for word in name.split(['-', '_', '.']).filter(|word| !word.is_empty()) {
        let (first, rest) = word.split_at(1); // names are ASCII
        result.push_str(&first.to_ascii_uppercase());
        result.push_str(rest);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_joined_by_the_rules_of_the_language() {
        for (name, snake, camel, pascal) in [
            ("value", "value", "value", "Value"),
            (
                "pay-within-ms",
                "pay_within_ms",
                "payWithinMs",
                "PayWithinMs",
            ),
            ("HTTP-port2", "http_port2", "httpPort2", "HTTPPort2"),
            (
                "stock-room.get-all",
                "stock_room_get_all",
                "stockRoomGetAll",
                "StockRoomGetAll",
            ),
        ] {
            assert_eq!(
                (snake_case(name).as_str(), camel_case(name).as_str()),
                (snake, camel)
            );
            assert_eq!(pascal_case(name), pascal);
        }
        assert_eq!(pascal_case("my_class-"), "MyClass");
    }

    #[test]
    fn taken_name_gets_an_underscore() {
        let mut scope = Scope::new(&["class"]);
        let names = ["class", "class", "class_", "by"].map(|name| scope.take(name.to_owned()));
        assert_eq!(names, ["class_", "class__", "class___", "by"]);
    }
}
