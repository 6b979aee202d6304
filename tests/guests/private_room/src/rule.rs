//! The room's `authorize`.

use crate::exports::oprc::odgm::authorization::{self, Identity};
use crate::oprc::odgm::types::ObjectRef;
use crate::oprc::odgm::{context, fields, objects};
use crate::{Guest as _, Room, call, own};

impl authorization::Guest for Room {
    fn authorize(user: Option<Identity>, method: String) -> bool {
        let user = user.unwrap_or_else(|| Identity {
            id: "visitor".into(),
            claims: String::new(),
        });
        let rule = fields::get_text("rule").unwrap_or_default();
        match rule.split(' ').collect::<Vec<_>>()[..] {
            ["trap"] => panic!("the rule is broken"),
            ["spin"] => loop {
                std::hint::black_box(());
            },
            ["write"] => fields::set_text("asked", "true"),
            ["initialize"] => fields::initialize("asked", b"true"),
            ["http"] => drop(wasip2::http::types::Fields::new()),
            ["until", time] => {
                let now = std::time::UNIX_EPOCH.elapsed().expect("a time");
                // SDKs of earlier releases do this after a constructor.
                context::forget_clock();
                if now.as_millis() >= time.parse().expect("milliseconds") {
                    return false;
                }
            }
            ["call", deciding, room] => {
                let answer = call(room, deciding, &format!("[{:?}]", user.id));
                return answer.is_ok_and(|answer| answer == "true");
            }
            ["read", room] => {
                let room = ObjectRef {
                    id: room.into(),
                    ..own()
                };
                return objects::get(&room, &format!("member:{}", user.id)).is_some();
            }
            ["scan"] => return !fields::list("member:", "", 10).items.is_empty(),
            _ => {}
        }

        if context::calling_class().is_some() && fields::list("member:", "", 1).items.is_empty() {
            return true;
        }
        match method.as_str() {
            "create" => context::version() == 0,
            _ => Self::has_member(user.id) || user.claims.contains("janitor"),
        }
    }
}
