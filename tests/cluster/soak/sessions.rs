//! Expiring fields, expiring objects and timers that an old release has stored for components of
//! its three SDKs. Each ends at its own time, whichever program runs by then.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use oprc_tests::{Class, Cluster, Object, guests, within};
use oprc_types::clock::now_ms;
use serde_json::{Value, json};

use super::clients::{PATIENCE, answer, call};

const MINUTE_MS: u64 = 60_000;
pub(super) const HOUR_MS: u64 = 60 * MINUTE_MS;
/// Each class has this many sessions that end during the upgrade, one in each interval.
const SHORT_SESSIONS: u64 = 16;
const INTERVAL_MS: u64 = 30_000;
/// The long session of each class ends only after the clocks are set forward.
pub(super) const LONG_MS: u64 = 2 * HOUR_MS;
const LIFETIME: &str = "expire_after_hours = 24";
/// A day, and the hour that the deletion may take.
pub(super) const OBJECTS_END_MS: u64 = LONG_MS + 26 * HOUR_MS;

/// The sessions of all languages.
pub(super) struct Sessions {
    sessions: Vec<Session>,
    /// Each class with the file that the old release has exported.
    classes: Vec<(Class, PathBuf)>,
}

struct Session {
    object: Object,
    /// The host has read its clock for the expiry and the timer at some time during the call.
    end_ms: RangeInclusive<u64>,
}

impl Sessions {
    /// Deploys the classes, opens the sessions, and exports them into `folder`.
    pub(super) async fn open(cluster: &Cluster, folder: &Path) -> Self {
        let mut classes = Vec::new();
        for (language, name) in [
            ("rust", "RustSession"),
            ("ts", "TsSession"),
            ("python", "Session"),
        ] {
            let class = Class {
                http: cluster.gateway(0),
                name: name.to_owned(),
            };
            let component = guests::source().join(format!("target/guests/session-{language}.wasm"));
            let component = fs::read(component).expect("scripts/sagas has built it");
            class.redeploy(component.into(), LIFETIME).await.ok();
            classes.push((class, folder.join(format!("{name}.jsonl"))));
        }

        let mut sessions = Vec::new();
        for (class, file) in &classes {
            sessions.push(Session::open(class.object("long"), LONG_MS).await);
            export(cluster, class, file).await;
            for number in 1..=SHORT_SESSIONS {
                let object = class.object(format!("short-{number}"));
                sessions.push(Session::open(object, number * INTERVAL_MS).await);
            }
        }
        Self { sessions, classes }
    }

    /// Checks each session in a cluster whose clocks are `ahead_ms` ahead.
    pub(super) async fn check(&self, ahead_ms: u64) {
        for session in &self.sessions {
            session.check(ahead_ms).await;
        }
    }

    /// Checks that the long sessions have the times that the old release has exported, also after
    /// an import of that export.
    pub(super) async fn check_exports(&self, cluster: &Cluster) {
        for (class, old_file) in &self.classes {
            let copy = Class::deploy(cluster, "Copy", guests::kv(), LIFETIME).await;
            let import = ["class", "import", &copy.name, old_file.to_str().unwrap()];
            cluster.cli(&import).await.ok();

            let expected = first_line(old_file);
            assert!(expected["object_expires_at_ms"].is_u64(), "{expected}");
            assert!(expected["expires_at_ms"]["token"].is_u64(), "{expected}");
            let new_file = old_file.with_extension("new.jsonl");
            for class in [class, &copy] {
                export(cluster, class, &new_file).await;
                assert_eq!(first_line(&new_file), expected, "{}", class.name);
            }
        }
    }

    /// Waits until no session is left.
    pub(super) async fn are_deleted(&self) {
        for Session { object, .. } in &self.sessions {
            let what = format!("{} has expired", object.path());
            within(PATIENCE, &what, || async {
                (object.get().await.status == 404).then_some(())
            })
            .await;
        }
    }
}

impl Session {
    async fn open(object: Object, ms: u64) -> Self {
        let earliest = now_ms() + ms;
        call(&object, "open", json!([ms])).await;
        let end_ms = earliest..=now_ms() + ms;
        Self { object, end_ms }
    }

    /// Before its end, the session has its token and has not rung. After its end, it has no token,
    /// and rings once.
    async fn check(&self, ahead_ms: u64) {
        let path = self.object.path();
        let before_ms = now_ms() + ahead_ms;
        let (token, rings) = self.state().await;
        if now_ms() + ahead_ms < *self.end_ms.start() {
            assert_eq!((token.as_str(), rings.len()), ("secret", 0), "{path}");
        } else if before_ms > *self.end_ms.end() {
            assert_eq!(token, "", "{path}");
            let rings = within(PATIENCE, &format!("{path} rings"), || async {
                Some(self.state().await.1).filter(|rings| !rings.is_empty())
            })
            .await;
            // The clock of a guest does not have the offset.
            let is_due = rings[0] + ahead_ms >= *self.end_ms.start();
            assert!(is_due && rings.len() == 1, "{path}: {rings:?}");
        }
    }

    async fn state(&self) -> (String, Vec<u64>) {
        let read = self.object.method("state").json(&json!([]));
        serde_json::from_value(answer(&read).await.ok().json()).unwrap()
    }
}

async fn export(cluster: &Cluster, class: &Class, file: &Path) {
    let command = ["class", "export", &class.name, file.to_str().unwrap()];
    cluster.cli(&command).await.ok();
}

/// The line of the long session, whose id comes first.
fn first_line(file: &Path) -> Value {
    let text = fs::read_to_string(file).unwrap();
    serde_json::from_str(text.lines().next().unwrap()).unwrap()
}
