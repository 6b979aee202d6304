//! Identifiers for the names in a schema, which can be any text.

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

    /// Takes the name of a type or a case. A name that is taken already gets a number.
    pub(super) fn take_numbered(&mut self, name: &str) -> String {
        let mut free = name.to_owned();
        let mut number = 1;
        while self.is_taken(&free) {
            number += 1;
            free = format!("{name}{number}");
        }
        self.take(free)
    }
}

/// `first-name` and `firstName` as `first_name`.
pub(super) fn snake_case(name: &str) -> String {
    words(name).join("_").to_lowercase()
}

/// `first-name` and `first_name` as `firstName`.
pub(super) fn camel_case(name: &str) -> String {
    let words = words(name);
    words[0].to_lowercase() + &capitalized(&words[1..])
}

/// `first-name` as `FirstName`.
pub(super) fn pascal_case(name: &str) -> String {
    capitalized(&words(name))
}

fn capitalized(words: &[String]) -> String {
    let mut result = String::new();
    for word in words {
        let mut letters = word.chars();
        result.extend(letters.next().into_iter().flat_map(char::to_uppercase));
        result.push_str(letters.as_str());
    }
    result
}

/// Returns at least one word of letters and digits. The first begins with a letter.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for c in name.chars() {
        if c.is_uppercase() && !spaced.ends_with(char::is_uppercase) {
            spaced.push(' ');
        }
        let is_kept = c.is_alphabetic() || c.is_ascii_digit();
        spaced.push(if is_kept { c } else { ' ' });
    }
    if !spaced.trim_start().starts_with(char::is_alphabetic) {
        spaced.insert_str(0, "value ");
    }
    spaced.split_whitespace().map(str::to_owned).collect()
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
            ("getURL", "get_url", "getURL", "GetURL"),
            ("__proto__", "proto", "proto", "Proto"),
            ("2 größe", "value_2_größe", "value2Größe", "Value2Größe"),
            ("*/", "value", "value", "Value"),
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
