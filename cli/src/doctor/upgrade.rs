//! `oprc upgrade`: checks whether the hosts of a cluster can be replaced by another version now, one after the other.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use oprc_odgm::supported_log_version;
use oprc_types::clock::now_ms;
use serde::{Deserialize, Serialize};

use super::cluster::{HOSTS, PARTITIONS, host, leaders, state};
use super::finding::{Finding, count_errors};
use crate::args::{DEFAULT_MAX_BACKUP_AGE, DEFAULT_SERVER, Format, UpgradeAction, UpgradeArgs};
use crate::backup_store::BackupStore;
use crate::client::Client;
use crate::commands::relative_time::age;
use crate::commands::status::{Cluster, Node};
use crate::failure::Failure;
use crate::shell_word::shell_word;
use crate::{duration, output};

const VERSIONS: &str = "versions";
const BACKUP: &str = "backup";

/// A replica that is further behind may need a snapshot, because its leader keeps this number of entries.
const LAG_MAX: u64 = 1_000;
/// Replicas that a finding names.
const NAMED_REPLICAS_MAX: usize = 3;

/// A release of oprc.
#[derive(Debug, Serialize, Deserialize)]
struct Release {
    version: String,
    /// The newest version of log entries that it reads.
    log_version: u32,
}

/// The JSON output.
#[derive(Serialize)]
struct Report<'r> {
    items: &'r [Finding],
    /// The hosts that are to be upgraded.
    hosts: Vec<&'r str>,
    /// What to run on the machine of each host; empty if a problem must be solved first, or if no host is left.
    commands: Vec<String>,
}

impl Release {
    fn of_this_program() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            log_version: supported_log_version(),
        }
    }

    /// Runs another program to ask for its release.
    fn of(program: &Path) -> Result<Self, Failure> {
        let name = program.display();
        let output = Command::new(program)
            .args(["upgrade", "release"])
            .env_remove("OPRC_CONFIG")
            .output();
        let output =
            output.map_err(|source| Failure::operation(format!("cannot run {name}"), source))?;
        let unknown = |_| {
            Failure::Usage(format!(
                "`{name} upgrade release` prints no release: --to needs an oprc program that is not older than this one"
            ))
        };
        serde_json::from_slice(&output.stdout).map_err(unknown)
    }
}

pub(crate) async fn run(args: UpgradeArgs) -> Result<(), Failure> {
    if args.action == UpgradeAction::Release {
        return output::json(&Release::of_this_program());
    }
    let release = args
        .to
        .as_deref()
        .map_or_else(|| Ok(Release::of_this_program()), Release::of)?;
    let client = Client::new(&args.client)?;
    let cluster = state(&client).await?;
    let mut findings = cluster_findings(&cluster);
    findings.push(versions(&cluster.nodes, &release));
    findings.push(newest_backup(args.backups.as_deref(), args.max_backup_age).await);
    let errors = count_errors(&findings);
    let hosts = hosts_to_upgrade(&cluster.nodes, &release);
    let commands = if errors == 0 && !hosts.is_empty() {
        commands(&args)
    } else {
        Vec::new()
    };
    match args.client.output {
        Format::Json => output::json(&Report {
            items: &findings,
            hosts,
            commands,
        })?,
        Format::Table => {
            findings
                .iter()
                .try_for_each(|finding| output::line(&finding.text()))?;
            if errors == 0 {
                output::line(&instructions(&hosts, &commands, &release))?;
            }
        }
    }
    match errors {
        0 => Ok(()),
        _ => Err(Failure::Unhealthy(format!(
            "the cluster cannot be upgraded now: {errors} of {} results are errors",
            findings.len()
        ))),
    }
}

/// Whether every host can be stopped for a moment.
fn cluster_findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings: Vec<_> = cluster
        .nodes
        .iter()
        .filter_map(host)
        .map(Finding::into_error)
        .collect();
    if findings.is_empty() {
        findings.push(Finding::ok(
            HOSTS,
            format!("all {} are alive", cluster.nodes.len()),
        ));
    }
    let late = cluster.late_replicas(LAG_MAX);
    let is_in_step = late.is_empty();
    findings.extend(leaders(cluster));
    findings.extend(
        cluster
            .problems()
            .into_iter()
            .map(|problem| Finding::error(PARTITIONS, problem)),
    );
    findings.extend((!is_in_step).then(|| late_replicas(&late)));
    if cluster.is_changing_logs() {
        let detail = "a log is being split or merged, and its partitions move to a new one";
        findings.push(Finding::error(PARTITIONS, detail).remedy("wait until it is finished"));
    }
    match cluster.partitions_without_spare() {
        0 if is_in_step => findings.push(Finding::ok(PARTITIONS, "all replicas are up to date")),
        0 => {}
        count => {
            let detail = format!(
                "calls to {count} partitions fail while their host restarts, because they have fewer than three replicas"
            );
            findings.push(Finding::warning(PARTITIONS, detail).remedy("run at least three hosts"));
        }
    }
    findings
}

fn late_replicas(late: &[String]) -> Finding {
    let named = late
        .iter()
        .take(NAMED_REPLICAS_MAX)
        .map(String::as_str)
        .collect::<Vec<_>>()
        .join(", ");
    let others = match late.len().saturating_sub(NAMED_REPLICAS_MAX) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let detail = format!("these replicas are not up to date: {named}{others}");
    Finding::error(PARTITIONS, detail).remedy("wait until `oprc status` shows a low lag for them")
}

/// Whether the hosts can be replaced by `release`, and whether they could go back.
fn versions(nodes: &[Node], release: &Release) -> Finding {
    let Release {
        version,
        log_version,
    } = release;
    let of_hosts = || nodes.iter().filter_map(|node| node.log_version);
    let oldest = of_hosts().min().unwrap_or_default();
    let newest = of_hosts().max().unwrap_or_default();
    if *log_version < oldest {
        let detail = format!(
            "the hosts have log version {oldest}, and oprc {version} reads versions up to {log_version}; a downgrade is \
             not possible"
        );
        return Finding::error(VERSIONS, detail).remedy("choose a newer version of oprc");
    }
    let detail = if *log_version < newest {
        format!(
            "some hosts run a newer version than oprc {version}, and can go back to it until all hosts run the newer one"
        )
    } else if oldest < *log_version {
        format!(
            "each host can go back to its earlier version until all hosts run oprc {version}, and none can after that"
        )
    } else {
        format!("oprc {version} has the log version of all hosts, so that each of them can go back")
    };
    Finding::ok(VERSIONS, detail)
}

/// The hosts that run another release. If there are none, the hosts whose release is unknown.
fn hosts_to_upgrade<'n>(nodes: &'n [Node], release: &Release) -> Vec<&'n str> {
    let runs_another = |node: &&Node| {
        let version = node.version.as_ref();
        node.log_version != Some(release.log_version)
            || version.is_some_and(|version| *version != release.version)
    };
    let mut hosts: Vec<_> = nodes.iter().filter(runs_another).collect();
    if hosts.is_empty() {
        hosts.extend(nodes.iter().filter(|node| node.version.is_none()));
    }
    hosts.iter().map(|node| node.id.as_str()).collect()
}

async fn newest_backup(dir: Option<&Path>, max_age: Duration) -> Finding {
    let Some(dir) = dir else {
        let remedy = "name the location of the backups: --backups LOCATION";
        return Finding::warning(BACKUP, "the age of the newest one is unknown").remedy(remedy);
    };
    let backups = match BackupStore::open(dir) {
        Ok(backups) => backups,
        Err(failure) => return Finding::error(BACKUP, failure.with_sources()),
    };
    let create = format!("oprc backup create {}", word(dir));
    match backups.select(None).await {
        Ok((_, manifest)) => backup_age(manifest.created_at_ms, now_ms(), max_age, &create),
        Err(Failure::ObjectStore { message, hint }) => {
            Finding::error(BACKUP, message).remedy(hint.unwrap_or("try again later"))
        }
        Err(failure) => Finding::error(BACKUP, failure.with_sources()).remedy(create),
    }
}

/// `create` is the command that creates a new backup.
fn backup_age(created_at_ms: u64, now_ms: u64, max_age: Duration, create: &str) -> Finding {
    let detail = format!("the newest one is {} old", age(created_at_ms));
    if Duration::from_millis(now_ms.saturating_sub(created_at_ms)) > max_age {
        return Finding::error(BACKUP, detail).remedy(create);
    }
    Finding::ok(BACKUP, detail)
}

/// What to run on the machine of each host.
fn commands(args: &UpgradeArgs) -> Vec<String> {
    let program = word(args.to.as_deref().unwrap_or(Path::new("./oprc")));
    vec![
        format!("install {program} /usr/local/bin/oprc"),
        "systemctl restart oprc@host".to_owned(),
        format!("until {}; do sleep 5; done", same_check(args)),
    ]
}

/// The command that repeats this check. It lacks `--key`, because a token is never printed.
fn same_check(args: &UpgradeArgs) -> String {
    let client = &args.client;
    let is_default_age = duration::parse(DEFAULT_MAX_BACKUP_AGE) == Ok(args.max_backup_age);
    let age = humantime::format_duration(args.max_backup_age).to_string();
    let server = client.server.as_str().trim_end_matches('/');
    let flags = [
        ("--to", args.to.as_deref().map(word)),
        ("--backups", args.backups.as_deref().map(word)),
        (
            "--max-backup-age",
            (!is_default_age).then(|| age.replace(' ', "")),
        ),
        (
            "--server",
            (server != DEFAULT_SERVER).then(|| shell_word(server).into_owned()),
        ),
        ("--key-file", client.key_file.as_deref().map(word)),
        ("--ca", client.ca.as_deref().map(word)),
        ("--client-cert", client.client_cert.as_deref().map(word)),
    ];
    let flags = flags
        .into_iter()
        .filter_map(|(flag, value)| Some(format!(" {flag} {}", value?)));
    format!("oprc upgrade check{}", flags.collect::<String>())
}

fn word(path: &Path) -> String {
    shell_word(&path.to_string_lossy()).into_owned()
}

fn instructions(hosts: &[&str], commands: &[String], release: &Release) -> String {
    if hosts.is_empty() {
        return format!(
            "\nAll hosts run oprc {}. Restart the gateways and routers that still run another version.",
            release.version
        );
    }
    format!(
        "\nThe cluster can be upgraded now. Upgrade one host after the other: {}\nOn the machine of each one:\n\n  {}\n\n\
         Then restart gateways and routers with the new version.",
        hosts.join(", "),
        commands.join("\n  ")
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::doctor::finding::Severity;

    const HOST_IDS: [&str; 3] = ["a1", "b2", "c3"];

    /// A cluster of three hosts with one partition. `lags` are those of its replicas.
    fn cluster(lags: &[Value]) -> Value {
        let node = |id: &&str| json!({ "id": id, "state": "alive", "log_version": 8 });
        let replicas = HOST_IDS
            .iter()
            .zip(lags)
            .map(|(id, lag)| json!({ "node": id, "lag": lag }));
        json!({
            "nodes": HOST_IDS.iter().map(node).collect::<Vec<_>>(),
            "logs": [{ "group": 17, "grid": "default", "partitions": [0], "commits_per_minute": 0 }],
            "partitions": [{ "group": 17, "leader": "a1", "term": 2, "applied": 17,
                             "replicas": replicas.collect::<Vec<_>>() }],
        })
    }

    fn texts(cluster: Value) -> String {
        let findings = cluster_findings(&serde_json::from_value(cluster).unwrap());
        findings
            .iter()
            .map(Finding::text)
            .collect::<Vec<_>>()
            .join("\n")
    }

    #[test]
    fn cluster_whose_replicas_are_up_to_date_can_be_upgraded() {
        let text = texts(cluster(&[json!(0), json!(LAG_MAX), json!(0)]));
        assert!(text.lines().all(|line| line.starts_with("ok ")), "{text}");
    }

    #[test]
    fn each_obstacle_is_an_error() {
        let in_step = || cluster(&[json!(0), json!(0), json!(0)]);
        let late = "error    partitions: these replicas are not up to date: default/0 on host b2\n";
        assert!(texts(cluster(&[json!(0), json!(LAG_MAX + 1), json!(0)])).contains(late));
        assert!(texts(cluster(&[json!(0), Value::Null, json!(0)])).contains(late));
        let mut splitting = in_step();
        splitting["partitions"][0]["next_group"] = json!(18);
        assert!(texts(splitting).contains("error    partitions: a log is being split or merged"));
        let mut stopping = in_step();
        stopping["nodes"][2]["state"] = json!("stopping");
        assert!(texts(stopping).contains("error    hosts: host c3 is stopping"));
        let single = texts(cluster(&[json!(0)]));
        assert!(
            single.contains("warning  partitions: calls to 1 partitions fail"),
            "{single}"
        );
    }

    #[test]
    fn many_late_replicas_are_counted() {
        let late: Vec<_> = (0..=NAMED_REPLICAS_MAX)
            .map(|index| format!("default/{index}"))
            .collect();
        assert!(!late_replicas(&late[1..]).text().contains("more"));
        assert!(
            late_replicas(&late)
                .text()
                .contains("default/2 and 1 more\n")
        );
    }

    #[test]
    fn downgrade_is_an_error_once_all_hosts_are_upgraded() {
        let nodes = |versions: [u32; 2]| -> Vec<Node> {
            let nodes = HOST_IDS.iter().zip(versions).map(|(id, version)| {
                let node = json!({ "id": id, "state": "alive", "log_version": version });
                serde_json::from_value(node).unwrap()
            });
            nodes.collect()
        };
        let release = Release {
            version: "1.2.3".into(),
            log_version: 8,
        };
        for (of_hosts, severity, left) in [
            ([9, 9], Severity::Error, &HOST_IDS[..2]),
            ([8, 9], Severity::Ok, &HOST_IDS[1..2]),
            ([8, 8], Severity::Ok, &HOST_IDS[..2]),
            ([7, 8], Severity::Ok, &HOST_IDS[..1]),
        ] {
            let nodes = nodes(of_hosts);
            assert_eq!(
                versions(&nodes, &release).severity,
                severity,
                "{of_hosts:?}"
            );
            assert_eq!(hosts_to_upgrade(&nodes, &release), left, "{of_hosts:?}");
        }
    }

    #[test]
    fn host_with_the_release_is_not_upgraded_again() {
        let release = Release {
            version: "1.2.3".into(),
            log_version: 8,
        };
        for (of_hosts, left) in [
            ([Some("1.2.2"), Some("1.2.3")], &HOST_IDS[..1]),
            ([None, Some("1.2.3")], &HOST_IDS[..1]),
            ([Some("1.2.3"), Some("1.2.3")], &HOST_IDS[..0]),
        ] {
            let nodes = HOST_IDS.iter().zip(of_hosts).map(|(id, version)| {
                let node =
                    json!({ "id": id, "state": "alive", "version": version, "log_version": 8 });
                serde_json::from_value(node).unwrap()
            });
            let nodes: Vec<Node> = nodes.collect();
            assert_eq!(hosts_to_upgrade(&nodes, &release), left, "{of_hosts:?}");
        }
    }

    #[tokio::test]
    async fn backup_must_be_recent_and_readable() {
        let day = Duration::from_hours(24);
        let severity = |now_ms| backup_age(5, now_ms, day, "oprc backup create d").severity;
        assert_eq!(
            [86_400_005, 86_400_006].map(severity),
            [Severity::Ok, Severity::Error]
        );
        assert_eq!(newest_backup(None, day).await.severity, Severity::Warning);
        let temp = tempfile::tempdir().unwrap();
        let absent = newest_backup(Some(temp.path()), day).await;
        assert!(
            absent.severity == Severity::Error && absent.text().contains("oprc backup create ")
        );
    }
}
