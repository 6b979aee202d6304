//! `include` needs the permission to read the included class, as a query of that class does.

use oprc_tests::{Class, Kind, Server, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::authorization::{closed, key};

embedded!(
    key_must_read_both_classes,
    guest_must_be_allowed_both_classes
);

const SECRET: &str = "ann@example.com";

/// Stores a post and its author. Returns a request for the post, and one that finds no post. Both
/// include the author.
async fn requests(posts: &Class, accounts: &Class) -> [Value; 2] {
    let post = posts.object("p").put(&json!({ "author": "ann" }));
    let account = accounts.object("ann").put(&json!({ "email": SECRET }));
    for write in [post, account] {
        write.send().await.ok();
    }
    let include = json!({ "author": { "class": accounts.name, "fields": ["email"] } });
    ["p", "missing"].map(|id| json!({ "ids": [id], "include": include }))
}

async fn key_must_read_both_classes(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let posts = Class::deploy(&root, "Post", guests::kv(), "").await;
    let accounts = Class::deploy(&root, "Account", guests::kv(), "").await;
    let requests = requests(&posts, &accounts).await;
    let path = format!("{}/query", posts.path());
    let scopes = [&posts, &accounts].map(|class| format!("read:{}", class.name));

    for scope in scopes.chunks(1) {
        let (_, client) = key(&root, scope).await;
        for request in &requests {
            let reply = client.post(&path).json(request).send().await;
            let problem = reply.problem(Code::Denied).to_string();
            assert!(!problem.contains(SECRET), "{problem}");
        }
    }
    let (_, client) = key(&root, &scopes).await;
    let page = client.post(&path).json(&requests[0]).send().await;
    let author = &page.expect(200).json()["items"][0]["included"]["author"];
    assert_eq!(author["fields"]["email"], SECRET);
}

async fn guest_must_be_allowed_both_classes(server: Server) {
    for (of_posts, of_accounts, is_allowed) in [
        ("allow.classes = ['Post*']", "", false),
        ("", "allow.callers = []", false),
        (
            "allow.classes = ['Account*']",
            "allow.callers = ['Post*']",
            true,
        ),
    ] {
        let posts = Class::deploy(&server, "Post", guests::waiter(), of_posts).await;
        let accounts = Class::deploy(&server, "Account", guests::kv(), of_accounts).await;
        let [request, _] = requests(&posts, &accounts).await;
        let query = |class: &Class, request: &Value| {
            let arguments = json!([class.name, request.to_string()]);
            posts.function("query").json(&arguments).send()
        };

        let direct = query(&accounts, &json!({ "ids": ["ann"] })).await;
        let included = query(&posts, &request).await;
        assert_eq!(included.status, direct.status, "{included:?}");
        let text = included.json().to_string();
        assert_eq!(text.contains(SECRET), is_allowed, "{text}");
        assert_eq!(text.contains("denied"), !is_allowed, "{text}");
    }
}
