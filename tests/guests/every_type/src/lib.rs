//! A class for the clients that standard generators make from OpenAPI.

wit_bindgen::generate!({ path: "wit", world: "test:every-type/every-type" });

struct EveryType;

macro_rules! echo {
    ($($name:ident: $type:ty),+ $(,)?) => {$(
        fn $name(value: $type) -> $type {
            value
        }
    )+};
}

impl Guest for EveryType {
    echo! {
        echo_scalars: Scalars,
        echo_integer: u64,
        echo_signed: i64,
        echo_char: char,
        echo_bytes: Vec<u8>,
        echo_json: Json,
        echo_colour: Colour,
        echo_rights: Rights,
        echo_usage: Usage,
        echo_mark: Mark,
        echo_events: Vec<Event>,
        echo_table: Vec<Vec<Option<String>>>,
        echo_job_lists: Vec<Vec<Job>>,
        echo_rights_list: Vec<Rights>,
        echo_option: Option<Job>,
        echo_optional_jobs: Option<Vec<Job>>,
        echo_nested_option: Option<Option<u32>>,
        echo_tuple: (u8, String, bool),
        echo_pair: (Job, Colour),
        echo_results: Vec<Result<(), String>>,
        echo_bare_results: Vec<Result<(), ()>>,
    }

    fn close_period() {}

    fn describe(colour: Colour, sizes: Vec<u32>, note: Option<String>) -> Job {
        Job {
            cpu_ms: sizes.iter().sum(),
            note: note.filter(|_| colour == Colour::DarkGreen),
        }
    }

    fn add(left: i64, right: i64) -> i64 {
        left + right
    }

    fn check(reason: u32) -> Result<Colour, Refusal> {
        match reason {
            0 => Ok(Colour::DarkGreen),
            reason_code => Err(Refusal { reason_code }),
        }
    }
}

export!(EveryType);
