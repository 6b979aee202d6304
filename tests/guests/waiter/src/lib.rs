//! Does what `wit/world.wit` says of each function. `http.rs` sends and serves requests.

mod http;
mod sockets;

use std::cell::RefCell;
use std::hint::black_box;

use futures::channel::oneshot;
use futures::future::{join, select_all};
use http::Handler;
use oprc::odgm::fields;
use oprc::odgm::objects::{self, ObjectRef};
use wasip3::clocks::{monotonic_clock, system_clock};
use wasip3::{cli, filesystem, random};
use wit_bindgen::{spawn_local, yield_async};

wit_bindgen::generate!({
    path: ["../../../wit", "wit"],
    world: "test:waiter/waiter",
    generate_all,
});

const MILLISECOND: u64 = 1_000_000;

struct Waiter;

impl Guest for Waiter {
    async fn add(by: i64) -> Result<i64, String> {
        let count = fields::increment("count", by);
        let mark = monotonic_clock::now() + 2 * MILLISECOND;
        let timers = (
            monotonic_clock::wait_for(MILLISECOND),
            monotonic_clock::wait_until(mark),
        );
        join(timers.0, timers.1).await;
        assert!(monotonic_clock::now() >= mark);
        if count < 0 {
            return Err("negative".into());
        }
        Ok(count)
    }

    fn count() -> String {
        String::from_utf8(fields::get("count").unwrap_or_default()).unwrap()
    }

    async fn reverse(mut bytes: Vec<u8>) -> Vec<u8> {
        yield_async().await;
        bytes.reverse();
        bytes
    }

    async fn numbers(count: u32) -> Vec<u32> {
        (0..count).collect()
    }

    async fn environment() -> Vec<(String, String)> {
        cli::environment::get_environment()
    }

    async fn say(line: String) {
        let (mut writer, reader) = wasip3::wit_stream::new();
        let written = cli::stdout::write_via_stream(reader);
        writer.write_all(format!("{line}\n").into_bytes()).await;
        drop(writer);
        written.await.unwrap();
    }

    async fn escape() -> (u32, bool) {
        let directories = filesystem::preopens::get_directories().len() as u32;
        (directories, sockets::can_listen_or_use_udp())
    }

    async fn connect(host: String, port: u16, count: u32, keep: bool) -> Result<u32, String> {
        for _ in 0..count {
            let socket = sockets::connect(&host, port)
                .await
                .map_err(|error| error.to_string())?;
            if keep {
                std::mem::forget(socket);
            }
        }
        Ok(count)
    }

    async fn leave_tasks() -> String {
        spawn_local(monotonic_clock::wait_for(u64::MAX));
        spawn_local(yield_for_ever());
        fields::set("left", b"1");
        "left".into()
    }

    async fn timers(count: u32) {
        let nanos = |number| {
            if number == count {
                MILLISECOND
            } else {
                u64::MAX
            }
        };
        let timers = (1..=count).map(|number| Box::pin(monotonic_clock::wait_for(nanos(number))));
        // the turn ends without their cancellation
        std::mem::forget(select_all(timers).await.2);
    }

    async fn misbehave(how: String) -> String {
        fields::set("count", b"-1");
        match how.as_str() {
            "spin" => spin().await,
            "spin-after-return" => drop(spawn_local(spin())),
            "yield" => yield_for_ever().await,
            "sleep" => monotonic_clock::wait_for(u64::MAX).await,
            "deadlock" => {
                let (_writer, mut reader) = wasip3::wit_stream::new::<u8>();
                reader.next().await;
            }
            "spawn" => loop {
                for _ in 0..100 {
                    spawn_local(monotonic_clock::wait_for(u64::MAX));
                }
                yield_async().await;
            },
            "allocate" => loop {
                std::mem::forget(black_box(Vec::<u8>::with_capacity(1 << 20)));
                yield_async().await;
            },
            "streams" => loop {
                std::mem::forget(wasip3::wit_stream::new::<u8>());
            },
            _ => panic!("no such misbehaviour: {how}"),
        }
        how
    }

    async fn pass_error(bytes: u32) -> u32 {
        http::pass_error("x".repeat(bytes as usize)).await.len() as u32
    }

    async fn fetch(method: String, url: String, body: String) -> String {
        http::fetch(&method, &url, async { body }).await
    }

    async fn peek(method: String, url: String) -> String {
        Self::fetch(method, url, String::new()).await
    }

    async fn burst(url: String, count: u32) -> String {
        let fetch = |_| Box::pin(Self::peek("GET".into(), url.clone()));
        let (first, _, others) = select_all((0..count).map(fetch)).await;
        std::mem::forget(others);
        first
    }

    async fn race(first: String, second: String, class: String, id: String) -> String {
        let notes = RefCell::new(Vec::new());
        let (done, is_done) = oneshot::channel();
        let slow = async {
            let body = async { is_done.await.unwrap() };
            let result = http::fetch("POST", &first, body).await;
            notes.borrow_mut().push(format!("first {result}"));
        };
        let fast = async {
            let result = http::fetch("POST", &second, async { String::new() }).await;
            notes.borrow_mut().push(format!("second {result}"));
            done.send(String::new()).unwrap();
        };
        join(slow, fast).await;
        let mut notes = notes.into_inner();
        notes.push(system_clock::now().nanoseconds.to_string());
        notes.push(monotonic_clock::now().to_string());
        notes.push(random::random::get_random_u64().to_string());
        let notes = notes.join(", ");
        let payload = format!(r#"{{"text":"{notes}"}}"#);
        objects::invoke(&ObjectRef { class, id }, "keep", payload.as_bytes()).unwrap();
        notes
    }

    fn query(class: String, request: String) -> Result<String, String> {
        objects::run_query(&class, &request).map_err(|it| format!("{}: {}", it.code, it.detail))
    }

    async fn keep(text: String) {
        fields::set("kept", format!("{text:?}").as_bytes());
    }
}

async fn spin() {
    while black_box(true) {}
}

async fn yield_for_ever() {
    loop {
        yield_async().await;
    }
}

export!(Waiter);
wasip3::http::service::export!(Handler);
