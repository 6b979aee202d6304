//! Any key is rejected, or read as a route that has one key.

use proptest::prelude::*;

use super::*;

/// Keys of the mesh, and others that consist of the same parts.
fn key() -> impl Strategy<Value = String> {
    let parts = [
        "oprc",
        "n",
        "v",
        "r",
        "f",
        "alive",
        "call",
        "u",
        "d",
        "b",
        "leads",
        "catalog",
        "00000000000000ab",
        "ab",
        "+1",
        "11111111111111111",
        "red",
        "",
        "é",
    ];
    let begin = prop::sample::select(
        &[
            "",
            "oprc/n/",
            "oprc/v/1/f/",
            "oprc/v/1/alive/2/",
            "red/oprc/n/",
        ][..],
    );
    let rest = prop::collection::vec(prop::sample::select(parts.to_vec()), 0..7);
    (begin, rest).prop_map(|(begin, rest)| format!("{begin}{}", rest.join("/")))
}

proptest! {
    #[test]
    fn parsed_key_has_one_form(key in key()) {
        if let Some(route) = forward_destination(&key) {
            let through_router = Route::ThroughRouter(RouterId(7), Box::new(route.clone()));
            prop_assert_eq!(forward_destination(&through_router.key()), Some(route));
        }
        if let Some(route) = parse_announcement(&key) {
            prop_assert_eq!(parse_announcement(&route.key()), Some(route));
        }
        if let Some((router, node, inbox)) = parse_router_alive_key(&key) {
            let own = router_alive_key(router, node, inbox);
            prop_assert_eq!(parse_router_alive_key(&own), Some((router, node, inbox)));
        }
        if let (Some(node), Some(inbox)) = (node_in_key(&key), inbox_in_key(&key)) {
            let own = alive_key(node, inbox);
            prop_assert_eq!((node_in_key(&own), inbox_in_key(&own)), (Some(node), Some(inbox)));
        }
    }

    #[test]
    fn prefix_of_a_cluster_is_the_beginning_of_the_key(key in key()) {
        if let Some((prefix, rest)) = split_cluster_prefix(&key) {
            prop_assert_eq!(&format!("{prefix}{rest}"), &key);
            prop_assert_eq!(split_cluster_prefix(rest), Some(("", rest)));
        }
    }
}
