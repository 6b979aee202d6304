//! A generic component: one function receives the calls of all methods.

wit_bindgen::generate!({
    path: "../../../../wit",
    world: "oprc:odgm/generic",
});

use exports::oprc::odgm::handler::{Error, Guest};
use oprc::odgm::objects::{self, ObjectRef};
use oprc::odgm::{context, fields};

struct Handler;

impl Guest for Handler {
    fn invoke(method: String, payload: Vec<u8>) -> Result<Vec<u8>, Error> {
        match method.as_str() {
            "echo" => Ok(payload),
            "put" => {
                fields::set("value", &payload);
                Ok(Vec::new())
            }
            "put-keys" => {
                let count: u32 = String::from_utf8_lossy(&payload).parse().unwrap();
                for number in 0..count {
                    fields::set(&number.to_string(), &[]);
                }
                Ok(Vec::new())
            }
            "clear" => {
                fields::clear();
                Ok(Vec::new())
            }
            "call-and-put" => {
                call("other", "echo", &[])?;
                Self::invoke("put".into(), payload)
            }
            "call-and-read" => {
                call("other", "echo", &[])?;
                call("other", "value", &[])
            }
            "call-and-find" => {
                call("ok", "put", &[])?;
                let query = objects::Query {
                    conditions: vec![objects::Condition {
                        field: "value".into(),
                        operator: objects::Operator::Equal,
                        value: String::from_utf8_lossy(&payload).into(),
                    }],
                    order: String::new(),
                    fields: Vec::new(),
                    after: None,
                    scan: true,
                };
                objects::find("C", &query, 1);
                Ok(Vec::new())
            }
            "call-function-and-read" => {
                objects::call("C", "echo", &[]).map_err(|_| Error::Failed("echo".into()))?;
                call("other", "value", &[])
            }
            // The payload is `METHOD ID,ID,... ARGUMENT`.
            "call-all" => {
                let text = String::from_utf8_lossy(&payload);
                let parts: Vec<_> = text.splitn(3, ' ').collect();
                for id in parts[1].split(',') {
                    call(id, parts[0], parts[2].as_bytes())?;
                }
                Ok(Vec::new())
            }
            "name" => Ok(context::method().into_bytes()),
            "fail-text" => Err(Error::Failed("no such luck".into())),
            "fail-json" => Err(Error::Failed("{\"left\": 3}".into())),
            _ => Err(Error::UnknownMethod),
        }
    }
}

fn call(id: &str, method: &str, payload: &[u8]) -> Result<Vec<u8>, Error> {
    let object = ObjectRef {
        class: "C".into(),
        id: id.into(),
    };
    objects::invoke(&object, method, payload).map_err(|_| Error::Failed(id.into()))
}

export!(Handler);
