//! Requests of random objects: what `--call`, `--post` and `--get` describe.

use bytes::Bytes;
use oprc_types::id::ClassName;
use oprc_types::path_segment;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::args::BenchArgs;
use crate::call_template::{CallTemplate, RequestTemplate, fill};
use crate::endpoint::Endpoint;
use crate::load::{Target, send_once};

const JSON: &str = "application/json";
const OCTETS: &str = "application/octet-stream";

/// Random choices that are prepared before the measurement. Clients repeat them when all are used
/// up. Few objects need few of them, which shortens the start.
const CHOICES_PER_OBJECT: usize = 100;
const CHOICES_MIN: usize = 1 << 13;
const CHOICES_MAX: usize = 1 << 17;

/// Requests that each client sends one after the other, with two other objects each time.
pub(super) fn target(args: &BenchArgs, endpoint: &Endpoint) -> Target {
    let templates = templates(args);
    let media_type = if args.raw { OCTETS } else { JSON };
    // With a fixed seed, a short run would find all its objects in the caches that the last one has
    // filled.
    let mut objects = RandomObjects::new(args.objects, args.zipf, rand::random());

    let choices = (args.objects as usize * CHOICES_PER_OBJECT).clamp(CHOICES_MIN, CHOICES_MAX);
    let mut requests = Vec::with_capacity(choices * templates.len());
    for _ in 0..choices {
        let choice = objects.choose_two();
        if args.pipeline.is_some() {
            requests.extend(args.calls.iter().map(|call| socket_call(call, choice)));
            continue;
        }
        for RequestTemplate { method, path, body } in &templates {
            let path = fill(path, choice);
            let body = fill(body, choice);
            requests.push(endpoint.request(method, &path, media_type, body.as_bytes()));
        }
    }
    Target {
        sequence: templates.len(),
        ..Target::new(endpoint.route.clone(), requests)
    }
}

/// The member `call` of a message on a WebSocket.
fn socket_call(call: &CallTemplate, choice: [u32; 2]) -> Bytes {
    Bytes::from(format!(
        r#"{{"class":"{}","object":{},"method":"{}","payload":{}}}"#,
        call.class.as_str(),
        serde_json::Value::from(fill(&call.object, choice)),
        call.method.as_str(),
        fill(&call.payload, choice),
    ))
}

/// The requests of `--post`, `--get` or `--call`.
fn templates(args: &BenchArgs) -> Vec<RequestTemplate> {
    let calls = args.calls.iter().map(|call| {
        let path = object_path(
            args,
            &call.class,
            &call.object,
            &["invoke", call.method.as_str()],
        );
        RequestTemplate::post(path, call.payload.clone())
    });
    args.requests().cloned().chain(calls).collect()
}

/// Creates objects with these fields, a JSON object. The path and the fields can have placeholders
/// for their numbers.
pub(super) async fn create_objects(
    args: &BenchArgs,
    endpoint: &Endpoint,
    path: &str,
    fields: &str,
) -> Result<(), String> {
    let body = format!("{{\"fields\":{fields}}}");
    let request = |object| {
        endpoint.request(
            "PUT",
            &fill(path, [object; 2]),
            JSON,
            fill(&body, [object; 2]).as_bytes(),
        )
    };
    send_once(
        &Target::new(
            endpoint.route.clone(),
            (0..args.objects).map(request).collect(),
        ),
        &args.clients,
    )
    .await
}

/// The path of an object, or of what is below it. The id can have placeholders.
pub(super) fn object_path(
    args: &BenchArgs,
    class: &ClassName,
    object: &str,
    below: &[&str],
) -> String {
    let object = ["api", "v1", "classes", class.as_str(), "objects", object];
    let mut url = args.server[0].clone();
    if let Ok(mut segments) = url.path_segments_mut() {
        let names = object.iter().chain(below);
        segments
            .pop_if_empty()
            .extend(names.map(|name| path_segment::escape(name)));
    }
    url.path().to_owned()
}

/// Chooses objects at random by Zipf's law.
struct RandomObjects {
    rng: StdRng,
    /// The sum of the weights of all objects up to this one. The weight of the n-th object is
    /// `n^-exponent`.
    sums: Vec<f64>,
}

impl RandomObjects {
    fn new(objects: u32, exponent: f64, seed: u64) -> Self {
        let sums = (1..=objects).scan(0.0, |sum, n| {
            *sum += f64::from(n).powf(-exponent);
            Some(*sum)
        });
        Self {
            rng: StdRng::seed_from_u64(seed),
            sums: sums.collect(),
        }
    }

    fn choose(&mut self) -> usize {
        let total = self.sums.last().copied().unwrap_or_default();
        let place = self.rng.random::<f64>() * total;
        self.sums
            .partition_point(|sum| *sum <= place)
            .min(self.sums.len() - 1)
    }

    /// The numbers of two objects, which differ if there are two.
    fn choose_two(&mut self) -> [u32; 2] {
        let first = self.choose();
        let second = self.choose();
        let second = if first == second {
            (second + 1) % self.sums.len()
        } else {
            second
        };
        [first as u32, second as u32]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often the first of 1,000 objects is chosen in 10,000 pairs.
    fn uses_of_the_first(exponent: f64) -> usize {
        let mut objects = RandomObjects::new(1_000, exponent, 1);
        let pairs: Vec<_> = (0..10_000).map(|_| objects.choose_two()).collect();
        assert!(
            pairs
                .iter()
                .all(|[first, second]| first != second && first.max(second) < &1_000)
        );
        pairs.iter().filter(|pair| pair[0] == 0).count()
    }

    #[test]
    fn objects_are_chosen_by_their_weight() {
        assert!((1..40).contains(&uses_of_the_first(0.0)), "1 of 1,000");
        // The sum of n^-1.5 up to 1,000 is 2.55.
        assert!(
            (3_700..4_150).contains(&uses_of_the_first(1.5)),
            "1 of 2.55"
        );
    }

    #[test]
    fn single_object_is_both() {
        assert_eq!(RandomObjects::new(1, 1.5, 1).choose_two(), [0, 0]);
    }
}
