//! Does what `wit/world.wit` says of each function.

use std::error::Error;
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};

use oprc::net::tls::{Options, Session, Verification};
use oprc::odgm::{context, fields, objects, tasks};
use redis::Commands as _;

wit_bindgen::generate!({
    path: ["../../../wit", "../../../wit/net", "wit"],
    world: "test:drivers/drivers",
    generate_all,
});

struct Component;

impl Guest for Component {
    fn begin(arguments: String) {
        fields::set("outcome", b"null");
        tasks::start("postgres", arguments.as_bytes(), None, Some("finished"));
    }

    fn finished(outcome: Outcome) {
        let detail = outcome.failure.map(|failure| failure.detail);
        let text = outcome.value.or(detail).unwrap_or_default();
        fields::set("outcome", format!("{text:?}").as_bytes());
    }

    fn postgres(port: u16, password: String) -> Result<String, String> {
        current_user(port, &password).map_err(|error| format!("{error:?}"))
    }

    fn redis(url: String) -> Result<u32, String> {
        redis::Client::open(url)
            .and_then(|mut client| client.incr("visits", 1))
            .map_err(|error| error.to_string())
    }

    fn call_redis(url: String) -> Result<Vec<u8>, String> {
        let arguments = format!(r#"{{"url":{url:?}}}"#);
        let own = context::self_().unwrap();
        objects::call(&own.class, "redis", arguments.as_bytes())
            .map_err(|error| format!("{error:?}"))
    }

    fn redis_tls(
        port: u16,
        name: String,
        authorities: String,
        commands: String,
    ) -> Result<String, String> {
        let options = Options {
            server_name: name,
            verification: Verification::Full,
            system_authorities: true,
            authorities,
            identity: None,
            protocols: Vec::new(),
        };
        exchange(port, &options, &commands).map_err(|error| error.to_string())
    }
}

fn current_user(port: u16, password: &str) -> Result<String, Box<dyn Error>> {
    let mut config = postgres::Config::new();
    config.user("postgres").password(password).port(port);
    // Tokio would look up a name in another thread.
    for address in ("localhost", port).to_socket_addrs()? {
        config.hostaddr(address.ip());
    }

    let mut client = config.connect(postgres::NoTls)?;
    Ok(client.query_one("select current_user", &[])?.get(0))
}

fn exchange(port: u16, options: &Options, request: &str) -> Result<String, Box<dyn Error>> {
    let mut socket = TcpStream::connect(("localhost", port))?;
    let (session, hello) = Session::start(options)?;
    socket.write_all(&hello)?;

    let mut unsent = Some(request);
    let mut response = Vec::new();
    let mut buffer = vec![0; 50_000];
    loop {
        let count = socket.read(&mut buffer)?;
        let progress = session.receive(&buffer[..count])?;
        socket.write_all(&progress.ciphertext)?;
        response.extend(progress.plaintext);
        if progress.closed || count == 0 {
            return Ok(String::from_utf8(response)?);
        }
        if let Some(request) = unsent.take_if(|_| progress.established) {
            socket.write_all(&session.send(request.as_bytes())?)?;
        }
    }
}

export!(Component);
