//! Requests from gateways with any method, host, path and headers are converted or rejected.

use proptest::prelude::*;

use super::*;

fn text() -> impl Strategy<Value = String> {
    let usual =
        prop::sample::select(&["GET", "localhost:80", "[::1]", "/a?b#c", "x-a", "%", "//"][..]);
    prop_oneof![usual.prop_map(str::to_owned), "[ -~]{0,12}", "\\PC{0,6}"]
}

proptest! {
    #[test]
    fn any_request_is_converted_or_rejected(
        method in text(), authority in text(), path in text(), name in text(), value: Vec<u8>, secure: bool,
    ) {
        let headers = vec![HttpHeader { name, value: value.into() }];
        let wire = HandleHttp { method, authority, path, secure, headers, ..HandleHttp::default() };
        if let Ok(HttpRequest { request, .. }) = HttpRequest::from_wire(wire, Arc::default()) {
            // four of the headers describe the route
            prop_assert!(request.uri().authority().is_some() && request.headers().len() == 5);
        }
    }
}
