//! What the host keeps for the resources of a guest counts for its class, also if the libraries do not show it.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty, Full};
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, Request};
use oprc_types::egress::EgressPolicy;
use oprc_types::id::ObjectId;
use oprc_types::limits::{KIB, MIB};
use wasmtime::component::Resource;
use wasmtime_wasi_http::p2::bindings::http::types::{
    HostFields, HostOutgoingBody, HostOutgoingRequest,
};
use wasmtime_wasi_http::p2::body::{HostFutureTrailers, HostIncomingBody};
use wasmtime_wasi_http::p2::types::HostFutureIncomingResponse;
use wasmtime_wasi_http::{Error, FieldMap, WasiHttpView as _, p3};

use super::{CallContext, MapObject, call, class};
use crate::fairness::FairPool;
use crate::outgoing_http::HttpClient;
use crate::wasm::bindings::keyvalue::Bucket;
use crate::wasm::bindings::keyvalue::wasi::keyvalue::batch;
use crate::wasm::cpu_time_and_deadline::ExecutionTime;
use crate::wasm::store_data::StoreData;

/// How often a test creates its resource.
const COUNT: usize = 20;
const ORIGIN: &str = "https://example.com";

/// A turn whose imports a test calls.
struct Turn {
    data: StoreData,
    pool: FairPool,
}

impl Turn {
    fn new() -> Self {
        let pool = FairPool::new(1024 * MIB);
        let call = Arc::new(CallContext {
            egress: Arc::new(EgressPolicy::parse(&[ORIGIN.to_owned()], &[]).unwrap()),
            ..call("Bench", "run").unwrap()
        });
        let data = StoreData::new(
            &HttpClient::for_tests(),
            Arc::clone(&call),
            Box::new(MapObject::default()),
            call.deadline,
            &Arc::new(ExecutionTime::new()),
            pool.share(class("Bench"), 0),
        );
        Self { data, pool }
    }

    /// Counts the memory as the host does after each import, and returns it.
    fn counted(&mut self) -> usize {
        self.data.count_buffers(0).unwrap();
        self.pool.usage().in_use
    }

    /// Creates fields with an empty value for each of the names.
    fn fields(&mut self, names: impl Iterator<Item = String>) -> Resource<FieldMap> {
        let entries = names.map(|name| (name, Vec::new())).collect();
        let fields = HostFields::from_list(&mut self.data.http(), entries).unwrap();
        self.counted();
        fields
    }

    fn delete(&mut self, fields: &Resource<FieldMap>, name: String) {
        HostFields::delete(&mut self.data.http(), borrow(fields), name).unwrap();
    }
}

fn borrow<T: 'static>(resource: &Resource<T>) -> Resource<T> {
    Resource::new_borrow(resource.rep())
}

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| number.to_string())
}

/// Returns the memory that is counted for each of [`COUNT`] resources.
fn counted_for_each<T>(mut create: impl FnMut(&mut Turn) -> T) -> usize {
    let mut turn = Turn::new();
    let _resources: Vec<_> = (0..COUNT).map(|_| create(&mut turn)).collect();
    turn.counted() / COUNT
}

#[tokio::test]
async fn ordinary_headers_take_no_share() {
    let mut turn = Turn::new();
    for _ in 0..3 {
        turn.fields(names(20).chain(names(2)));
    }
    assert_eq!(turn.counted(), 0);
}

#[tokio::test]
async fn deleted_values_still_count() {
    let bytes = counted_for_each(|turn| {
        let fields = turn.fields((0..3_000).map(|_| "a".to_owned()));
        turn.delete(&fields, "a".into());
    });
    assert!(bytes >= 4_096 * 72, "{bytes}");
}

#[tokio::test]
async fn deleted_names_still_count() {
    let bytes = counted_for_each(|turn| {
        let fields = turn.fields(names(700));
        names(700).for_each(|name| turn.delete(&fields, name));
    });
    assert!(bytes >= 768 * 104, "{bytes}");
}

#[tokio::test]
async fn trailers_in_an_unsent_body_count() {
    let [without, with] = [0, 1_600].map(|count| {
        counted_for_each(|turn| {
            let headers = turn.fields(names(0));
            let trailers = turn.fields(names(count));
            let mut http = turn.data.http();
            let request = HostOutgoingRequest::new(&mut http, headers).unwrap();
            let body = HostOutgoingRequest::body(&mut http, request).unwrap();
            HostOutgoingBody::finish(&mut http, body.unwrap(), Some(trailers)).unwrap();
        })
    });
    assert!(with - without >= 3_072 * 104, "{with}, {without}");
}

#[tokio::test]
async fn texts_of_an_unsent_request_count_with_their_capacity() {
    let bytes = counted_for_each(|turn| {
        let headers = turn.fields(names(0));
        let mut http = turn.data.http();
        let request = HostOutgoingRequest::new(&mut http, headers).unwrap();
        let authority = String::with_capacity(MIB) + "a";
        let set = HostOutgoingRequest::set_authority(&mut http, request, Some(authority));
        set.unwrap().unwrap();
    });
    assert!(bytes > 1_000 * KIB, "{bytes}");
}

#[tokio::test]
async fn fragment_of_a_path_counts() {
    let bytes = counted_for_each(|turn| {
        let path = format!("/#{}", "x".repeat(60_000)).parse().unwrap();
        let headers = FieldMap::default();
        let body = Empty::<Bytes>::new().map_err(|never| -> Error { match never {} });
        let (request, _) =
            p3::Request::new(Method::GET, None, None, Some(path), headers, None, body);
        turn.data.http().table.push(request).unwrap()
    });
    assert!(bytes >= 60_000, "{bytes}");
}

#[tokio::test]
async fn sent_requests_count_until_they_end() {
    let send = |turn: &mut Turn, body: &'static str| {
        let body = Full::new(Bytes::from(body)).map_err(|never| match never {});
        let request = Request::get(ORIGIN).body(body.boxed_unsync()).unwrap();
        let processed = Box::new(std::future::ready(Ok(())));
        turn.data
            .http()
            .hooks
            .send_request(request, None, processed)
    };
    let [without_body, with_body] = ["", "x"].map(|body| counted_for_each(|turn| send(turn, body)));
    assert!(without_body >= MIB, "{without_body}");
    assert!(with_body - without_body >= 128 * KIB, "{with_body}");
    assert_eq!(counted_for_each(|turn| drop(send(turn, "x"))), 0);
}

#[tokio::test]
async fn headers_and_trailers_that_the_guest_has_not_taken_count() {
    let kinds: [fn(&mut Turn); 3] = [
        |turn| {
            let task = wasmtime_wasi::runtime::spawn(std::future::pending());
            let response = HostFutureIncomingResponse::Pending(task);
            turn.data.http().table.push(response).unwrap();
        },
        |turn| {
            let body = Empty::new().map_err(|never| match never {});
            let body = HostIncomingBody::new(body.boxed_unsync());
            turn.data.http().table.push(body).unwrap();
        },
        |turn| {
            let mut trailers = HeaderMap::new();
            trailers.insert("a", HeaderValue::try_from("x".repeat(60_000)).unwrap());
            let trailers = HostFutureTrailers::Done(Ok(Some(trailers)));
            turn.data.http().table.push(trailers).unwrap();
        },
    ];
    for create in kinds {
        assert!(counted_for_each(create) >= 64 * KIB);
    }
}

#[tokio::test]
async fn small_fields_of_a_commit_to_a_bucket_count_with_their_overhead() {
    let mut turn = Turn::new();
    let bucket = Bucket::Named(ObjectId::parse("b").unwrap());
    let bucket = turn.data.table.push(bucket).unwrap();
    let items = names(10_000).map(|key| (key, Vec::new())).collect();
    // the fields count before the object can reject them
    drop(batch::Host::set_many(&mut turn.data, bucket, items).await);
    assert!(turn.counted() >= 10_000 * 64);
}
