//! Counts its runs in a `static`, which shows whether an instance is reused.

wit_bindgen::generate!({
    path: ["../../../../wit", "wit"],
    world: "test:tally/tally",
    generate_all,
});

use std::hint::black_box;
use std::io::Write as _;
use std::mem::forget;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use oprc::odgm::objects::{self, ObjectRef};
use oprc::odgm::{context, fields};
use wasip2::http::types::Fields;

static RUNS: AtomicU32 = AtomicU32::new(0);

struct Tally;

impl Guest for Tally {
    fn step(action: String) -> Result<(u32, i64), ()> {
        let runs = Self::value();
        let steps = fields::increment("steps", 1);
        match action.as_str() {
            "fail" => return Err(()),
            "trap" => panic!("as requested"),
            "spin" => loop {
                black_box(0);
            },
            "sleep" => std::thread::sleep(Duration::from_secs(3_600)),
            "print" => {
                print!("{runs} {:?}", context::user().map(|user| user.id));
                std::io::stdout().flush().map_err(drop)?;
            }
            "allocate" => forget(black_box(vec![0_u8; 20 << 20])),
            "use-http" => drop(Fields::new()),
            "keep-handle" => forget(Fields::new()),
            "call" => {
                let other = ObjectRef {
                    class: "C".into(),
                    id: "other".into(),
                };
                objects::invoke(&other, "step", br#"[""]"#).map_err(drop)?;
            }
            _ => {}
        }
        Ok((runs, steps))
    }

    fn value() -> u32 {
        RUNS.fetch_add(1, Ordering::Relaxed) + 1
    }
}

export!(Tally);
