//! The header `WWW-Authenticate` of a registry, which says how to log in.

use reqwest::Url;

/// How a client authenticates itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    /// With user name and password (RFC 7617).
    Basic,
    /// With a token from this URL (RFC 6750, and "Token Authentication" of the distribution project).
    Bearer(Url),
}

impl Challenge {
    /// Parses the value of the header (RFC 9110, section 11.6.1). Of several challenges in it, the first one counts. `None` if
    /// that is not valid, or has another scheme.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let (scheme, parameters) = text.split_once(' ').unwrap_or((text, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let mut realm = None;
        let mut query = Vec::new();
        for (name, value) in parse_parameters(parameters) {
            match name {
                "realm" => realm = Url::parse(&value).ok().filter(Url::has_host),
                "service" | "scope" => query.push((name, value)),
                _ => {}
            }
        }
        let mut url = realm?;
        url.query_pairs_mut().extend_pairs(query);
        Some(Self::Bearer(url))
    }
}

/// Parses `name=value` and `name="value"`, separated by commas, up to the first error.
fn parse_parameters(text: &str) -> Vec<(&str, String)> {
    let mut parameters = Vec::new();
    let mut rest = text;
    while let Some((name, after_name)) = rest.split_once('=') {
        let (value, after_value) = match after_name.strip_prefix('"') {
            Some(quoted) => parse_quoted(quoted),
            None => after_name
                .split_once(',')
                .map_or((after_name.into(), ""), |(value, rest)| {
                    (value.into(), rest)
                }),
        };
        parameters.push((name.trim_matches([' ', ',']), value));
        rest = after_value;
    }
    parameters
}

/// Parses a quoted string whose first quote is removed. Returns the text after it, too.
fn parse_quoted(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '"' => break,
            '\\' => value.extend(chars.next()),
            c => value.push(c),
        }
    }
    (value, chars.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token_url(text: &str) -> String {
        match Challenge::parse(text) {
            Some(Challenge::Bearer(url)) => url.to_string(),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn token_is_requested_for_service_and_scope() {
        let text = r#"Bearer realm="https://auth.example/token",service="registry.example", scope="repository:a/b:pull,push""#;
        let url = "https://auth.example/token?service=registry.example&scope=repository%3Aa%2Fb%3Apull%2Cpush";
        assert_eq!(token_url(text), url);
        let text = r#"bearer realm="https://auth.example/t?a=1",error=invalid_token,service=r"#;
        assert_eq!(token_url(text), "https://auth.example/t?a=1&service=r");
    }

    #[test]
    fn other_schemes_and_invalid_realms_are_rejected() {
        assert_eq!(
            Challenge::parse("Basic realm=\"x\""),
            Some(Challenge::Basic)
        );
        for text in [
            "",
            "Negotiate",
            "Bearer",
            "Bearer realm=\"/token\"",
            "Bearer service=\"x\"",
        ] {
            assert_eq!(Challenge::parse(text), None, "{text}");
        }
    }

    mod fuzz_tests {
        use proptest::prelude::*;

        use super::*;

        fn header() -> impl Strategy<Value = String> {
            let elements = [
                "Bearer ",
                "Basic ",
                "realm=",
                "service=",
                "scope=",
                "\"",
                "\\",
                ",",
                " ",
                "https://a.example/t",
                "=",
            ];
            let element = prop::sample::select(elements.to_vec()).prop_map(str::to_owned);
            prop::collection::vec(prop_oneof![8 => element, 1 => any::<String>()], 0..16)
                .prop_map(|all| all.concat())
        }

        proptest! {
            #[test]
            fn any_header_gives_a_url_with_a_host_or_nothing(header in header()) {
                if let Some(Challenge::Bearer(url)) = Challenge::parse(&header) {
                    prop_assert!(url.has_host(), "{}", url);
                }
            }

            #[test]
            fn quoted_values_are_restored(value in any::<String>()) {
                let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
                let text = format!("scope=\"{quoted}\"");
                prop_assert_eq!(parse_parameters(&text), vec![("scope", value)]);
            }
        }
    }
}
