//! The exports of every component that is built with this SDK. Each finds the class of its call in
//! the registry.

use wasip2::exports::http::incoming_handler::{self, IncomingRequest, ResponseOutparam};

use self::bindings::exports::oprc::odgm::{authorization, declared_classes, stored_state};
use crate::host::context;
use crate::registry::{self, ClassEntry};
use crate::user::User;
use crate::{schema, turn};

mod bindings {
    wit_bindgen::generate!({
        path: "wit",
        inline: "
            package oprc:rust-sdk;

            world classes {
                include oprc:odgm/declaring@0.1.2;
                include oprc:odgm/declared-state@0.1.2;
                include oprc:odgm/authorizing@0.1.2;
            }
        ",
        world: "oprc:rust-sdk/classes",
        with: { "oprc:odgm/types@0.1.2": crate::bindings::odgm::types },
        generate_all,
    });
}

struct Component;

bindings::export!(Component with_types_in bindings);
wasip2::http::proxy::export!(Component);

impl declared_classes::Guest for Component {
    fn describe() -> String {
        schema::declarations().to_string()
    }

    fn invoke(
        deployed: String,
        method: String,
        arguments: Vec<Option<String>>,
    ) -> Result<String, String> {
        let class = registry::deployed(&deployed);
        let method = class.method(&method);
        let _turn = turn::begin(class.name, deployed);
        (method.expect("the host calls only described methods").run)(arguments)
    }
}

impl stored_state::Guest for Component {
    fn describe(deployed: String) -> stored_state::Shape {
        let class = registry::deployed(&deployed);
        stored_state::Shape {
            version: class.state_version,
            schema: (class.state_schema)().to_string(),
        }
    }

    fn upgrade(from: u32) {
        on_object(|class| (class.upgrade)(from));
    }
}

impl authorization::Guest for Component {
    fn authorize(user: Option<authorization::Identity>, method: String) -> bool {
        let user = user.map(User::from);
        on_object(|class| {
            class
                .authorize
                .is_some_and(|rule| rule(user.as_ref(), &method))
        })
    }
}

impl incoming_handler::Guest for Component {
    fn handle(request: IncomingRequest, response: ResponseOutparam) {
        let handler = registry::classes().find_map(|class| class.http);
        (handler
            .expect("the host calls only described handlers")
            .route)(request, response);
    }
}

/// Runs a hook of the class of the current object.
fn on_object<T>(hook: impl FnOnce(&ClassEntry) -> T) -> T {
    let object = context::self_().expect("a hook runs on an object");
    let class = registry::deployed(&object.class);
    let _turn = turn::begin(class.name, object.class);
    hook(class)
}
