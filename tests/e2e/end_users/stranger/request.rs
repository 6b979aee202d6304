//! Sends a request in any protocol, and gives all answers one form.

use std::rc::Rc;

use futures::future::LocalBoxFuture;
use futures::{SinkExt as _, StreamExt as _};
use hyper::http::uri::PathAndQuery;
use oprc_tests::grpc::{Grpc, problem_of};
use oprc_tests::zenoh_client::ZenohClient;
use oprc_tests::{Call, Events, Http, PATIENCE};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tonic_prost::ProstCodec;

use crate::streams::web_sockets::connect;

/// The error of JSON-RPC with which MCP reports an unknown task.
const INVALID_PARAMS: i32 = -32_602;

pub(super) type Connection = WebSocketStream<TcpStream>;

pub(super) enum Request {
    Rest(Call),
    Mcp(Call),
    /// The path of an event stream.
    Events(String),
    /// The path of an object's socket.
    ObjectSocket(String),
    /// Messages on one socket, each with a part of the reply that shows its success. The last
    /// message decides.
    Messages(Vec<(Value, &'static str)>),
    Grpc(LocalBoxFuture<'static, Answer>),
    /// A query with its key and payload.
    Zenoh(Rc<ZenohClient>, String, Option<Value>),
}

#[derive(Debug)]
pub(super) struct Answer {
    /// The code of the problem; `None` for a success.
    pub(super) code: Option<String>,
    pub(super) text: String,
}

impl Answer {
    fn success(text: String) -> Self {
        Self { code: None, text }
    }

    fn refusal(code: &str, text: String) -> Self {
        Self {
            code: Some(code.to_owned()),
            text,
        }
    }

    /// `text` contains the document `problem`.
    fn of_problem(problem: &Value, text: String) -> Self {
        Self::refusal(
            problem["code"].as_str().unwrap_or("no problem document"),
            text,
        )
    }

    /// The words of the answer, without the id of its object, and without generated ids and times.
    pub(super) fn comparable(&self, object: &str) -> Vec<String> {
        let is_generated = |word: &str| word.len() > 12 && word.contains(char::is_numeric);
        let text = self.text.replace(object, "");
        let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
        words
            .filter(|word| !is_generated(word))
            .map(str::to_owned)
            .collect()
    }
}

impl Request {
    /// A call of gRPC, whose answer is its status up to the first message.
    pub(super) fn grpc(client: &Http, path: &str, message: impl prost::Message + 'static) -> Self {
        let client = client.clone();
        let path = PathAndQuery::try_from(path).unwrap();
        let mut request = tonic::Request::new(message);
        if let Some(credentials) = client.authorization() {
            let metadata = request.metadata_mut();
            metadata.insert("authorization", credentials.parse().unwrap());
        }

        Self::Grpc(Box::pin(async move {
            let mut grpc = tonic::client::Grpc::new(Grpc::to(&client).await.channel);
            grpc.ready().await.unwrap();
            let first = async {
                let codec = ProstCodec::<_, ()>::default();
                let response = grpc.server_streaming(request, path, codec).await?;
                response.into_inner().message().await
            };
            match timeout(PATIENCE, first)
                .await
                .expect("an answer comes in time")
            {
                Ok(_) => Answer::success(String::new()),
                Err(status) => {
                    let problem = problem_of(&status);
                    Answer::refusal(&problem.code, format!("{} {problem:?}", status.message()))
                }
            }
        }))
    }

    pub(super) async fn send(self, client: &Http) -> Answer {
        match self {
            Self::Rest(call) => rest(call).await,
            Self::Mcp(call) => mcp(call).await,
            Self::Events(path) => events(client, &path).await,
            Self::ObjectSocket(path) => object_socket(client, &path).await,
            Self::Messages(steps) => messages(client, steps).await,
            Self::Grpc(answer) => answer.await,
            Self::Zenoh(session, key, payload) => {
                zenoh(&session, client, &key, payload.as_ref()).await
            }
        }
    }
}

async fn rest(call: Call) -> Answer {
    let mut reply = call.send().await;
    reply.headers.remove("date");
    let body = String::from_utf8_lossy(&reply.body);
    let text = format!("{} {:?} {body}", reply.status, reply.headers);
    if reply.status < 400 {
        return Answer::success(text);
    }
    Answer::of_problem(&parsed(&body), text)
}

async fn mcp(call: Call) -> Answer {
    let response = call.send().await.json();
    let result = &response["result"];
    let text = response.to_string();
    if response["error"]["code"] == INVALID_PARAMS {
        Answer::refusal(Code::NotFound.as_str(), text)
    } else if result.is_null() {
        Answer::of_problem(&response, text)
    } else if result["isError"] == true {
        Answer::of_problem(
            &parsed(result["content"][0]["text"].as_str().unwrap()),
            text,
        )
    } else {
        Answer::success(text)
    }
}

async fn zenoh(session: &ZenohClient, client: &Http, key: &str, payload: Option<&Value>) -> Answer {
    let token = client
        .authorization()
        .and_then(|it| it.strip_prefix("Bearer "));
    match session.ask(key, payload, json!({ "key": token })).await {
        Ok(reply) => Answer::success(format!("{reply:?}")),
        Err(problem) => Answer::of_problem(&problem, problem.to_string()),
    }
}

async fn events(client: &Http, path: &str) -> Answer {
    match Events::follow(client, path.trim_start_matches("/api/v1")).await {
        Ok(_) => Answer::success(String::new()),
        Err(text) => Answer::of_problem(&parsed(text.trim_start_matches(|it| it != '{')), text),
    }
}

async fn object_socket(client: &Http, path: &str) -> Answer {
    match open(client, path).await {
        Ok(mut connection) => match next_text(&mut connection).await {
            Ok(text) => Answer::success(text),
            Err(reason) => Answer::refusal("closed", reason),
        },
        Err(401) => Answer::refusal(Code::Unauthenticated.as_str(), String::new()),
        Err(403) => Answer::refusal(Code::Denied.as_str(), String::new()),
        Err(status) => Answer::refusal("no handshake", status.to_string()),
    }
}

async fn messages(client: &Http, steps: Vec<(Value, &str)>) -> Answer {
    let mut connection = open(client, "/api/v1/ws").await.unwrap();
    let mut answer = Answer::success(String::new());
    for (mut message, success) in steps {
        message["id"] = "1".into();
        connection
            .send(Message::text(message.to_string()))
            .await
            .unwrap();
        loop {
            let reply = next_text(&mut connection).await;
            let reply = reply.unwrap_or_else(|why| panic!("{message}: {why} after {answer:?}"));
            answer.code = parsed(&reply)["error"]["code"].as_str().map(str::to_owned);
            answer.text += &reply;
            if answer.code.is_some() || reply.contains(success) {
                break;
            }
        }
    }
    answer
}

/// Opens a WebSocket with the client's token. The error is the status of the handshake.
pub(super) async fn open(client: &Http, path: &str) -> Result<Connection, u16> {
    let credentials = client.authorization().map(|value| ("authorization", value));
    connect(client, path, credentials.as_slice()).await
}

/// Returns the next text message, or why there is none.
pub(super) async fn next_text(connection: &mut Connection) -> Result<String, String> {
    let next = async {
        loop {
            match connection.next().await {
                Some(Ok(Message::Text(text))) => return Ok(text.to_string()),
                Some(Ok(Message::Ping(_))) => {}
                end => return Err(format!("{end:?}")),
            }
        }
    };
    timeout(PATIENCE, next)
        .await
        .map_err(|error| error.to_string())?
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}
