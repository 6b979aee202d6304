//! The cluster and its hosts.

use oprc_types::error::Code;
use serde_json::json;

use crate::http::router::Verb::{Get, Post, Put};
use crate::openapi::operation::{Operation, bytes_content, json_content, schema};
use crate::openapi::parameters::{node_id, query_parameter};
use crate::openapi::responses::{ANY_REQUEST, FORWARDED, TIMEOUT, no_content};

pub(super) fn operations() -> Vec<Operation> {
    let change = |path, id, summary| {
        Operation::new(Post, path, id, summary)
            .tag("cluster")
            .parameters(TIMEOUT)
            .response(
                200,
                "The new state of the host.",
                json_content(&schema("NodeState")),
                &[],
            )
            .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound, Code::Conflict]])
    };
    let trusted = query_parameter(
        "trusted",
        node_id(),
        "The host whose replica of `group` is right if no majority has the same state.",
    );
    let group = query_parameter(
        "group",
        json!({ "type": "integer", "minimum": 0 }),
        "The Raft group that `trusted` is about. Only this group is verified then.",
    );
    let mut partition = query_parameter(
        "partition",
        json!({ "type": "string" }),
        "One of the partitions that share the log: its grid and number, such as `default/3`.",
    );
    partition["required"] = true.into();
    let drain = "Move all partitions of a host to other hosts";
    let mut operations = vec![
        Operation::new(
            Get,
            "/api/v1/cluster",
            "readCluster",
            "Read the state of hosts, grids and partitions",
        )
        .tag("cluster")
        .parameters(TIMEOUT)
        .response(
            200,
            "The state of the cluster.",
            json_content(&schema("Cluster")),
            &[],
        )
        .errors(&[ANY_REQUEST]),
        Operation::new(
            Post,
            "/api/v1/cluster/verify",
            "verifyReplicas",
            "Verify that the replicas of each partition have the same state",
        )
        .tag("cluster")
        .own_parameter(trusted)
        .own_parameter(group)
        .parameters(TIMEOUT)
        .response(
            202,
            "The verifications begin, a few at a time. The cluster's state has the results.",
            json_content(&schema("BegunVerifications")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::Conflict]]),
        Operation::new(
            Post,
            "/api/v1/cluster/split",
            "splitLog",
            "Give half of the partitions that share a log a new one",
        )
        .tag("cluster")
        .own_parameter(partition)
        .parameters(TIMEOUT)
        .response(
            202,
            "The partitions move within moments.",
            json_content(&schema("BegunSplit")),
            &[],
        )
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound, Code::Conflict]]),
        merge_logs(),
        change("/api/v1/cluster/nodes/{node}/drain", "drainHost", drain),
        change(
            "/api/v1/cluster/nodes/{node}/undrain",
            "undrainHost",
            "Return a drained host to service",
        ),
        change(
            "/api/v1/cluster/nodes/{node}/remove",
            "removeHost",
            "Remove a host permanently",
        ),
    ];
    operations.extend(backup());
    operations.extend(archive());
    operations
}

fn backup() -> [Operation; 2] {
    let number = || json!({ "type": "integer", "minimum": 0 });
    let text = || json!({ "type": "string" });
    let digest = || json!({ "type": "string", "pattern": "^[0-9a-f]{64}$" });
    let path = "/api/v1/cluster/backup";
    let create = Operation::new(
        Post,
        path,
        "createBackup",
        "Let the hosts keep their states for a backup",
    )
    .tag("cluster")
    .parameters(TIMEOUT)
    .response(
        201,
        "The states that can be read.",
        json_content(&schema("Backup")),
        &[],
    )
    .errors(&[ANY_REQUEST, FORWARDED]);
    let read = Operation::new(Get, path, "readBackup", "Read a piece of a backup")
        .tag("cluster")
        .description(
            "The query has either `component`, or `backup`, `host` and `log`, as in the response of \
             `createBackup`.",
        )
        .own_parameter(query_parameter("backup", number(), "The number of the backup."))
        .own_parameter(query_parameter("host", node_id(), "The host that keeps the state of the log."))
        .own_parameter(query_parameter("log", number(), "The log."))
        .own_parameter(query_parameter("component", digest(), "The digest of a component."))
        .own_parameter(query_parameter("after", text(), "`Oprc-Piece-End` of the piece before."))
        .own_parameter(query_parameter(
            "known",
            digest(),
            "The SHA-256 of a piece that the client has already. If this is the piece, the body is empty.",
        ))
        .parameters(TIMEOUT)
        .response(200, "A part of the state or component.", bytes_content(), &["Oprc-Piece-End"])
        .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound]]);
    [create, read]
}

fn archive() -> [Operation; 3] {
    let number = || json!({ "type": "integer", "minimum": 0 });
    let required = |name, schema, description| {
        let mut parameter = query_parameter(name, schema, description);
        parameter["required"] = true.into();
        parameter
    };
    let operation = |verb, id, summary| {
        Operation::new(verb, "/api/v1/cluster/archive", id, summary)
            .tag("cluster")
            .parameters(TIMEOUT)
            .errors(&[ANY_REQUEST, FORWARDED])
    };
    let mark = operation(
        Post,
        "markLogs",
        "Find the positions of all logs as of one time",
    );
    let mark = mark.response(200, "The mark.", json_content(&schema("Mark")), &[]);
    let pin = operation(
        Put,
        "pinLogEntries",
        "Let the hosts keep the entries that are not archived yet",
    )
    .body(true, &json_content(&schema("PinRequest")))
    .response(
        204,
        "The hosts keep them for ten minutes.",
        no_content(),
        &[],
    )
    .errors(&[&[Code::PayloadTooLarge]])
    .error_with_status(415, Code::Invalid);
    let before = "The term that the entry before `first` must have.";
    let read = operation(Get, "readLogEntries", "Read committed entries of a log")
        .description("`Oprc-Piece-End` is the index of the last entry in the response.")
        .own_parameter(required(
            "host",
            node_id(),
            "A host with a replica of the log.",
        ))
        .own_parameter(required("log", number(), "The log."))
        .own_parameter(required("first", number(), "The index of the first entry."))
        .own_parameter(required("last", number(), "The index of the last entry."))
        .own_parameter(query_parameter("term", number(), before))
        .response(
            200,
            "The first entries of the range.",
            bytes_content(),
            &["Oprc-Piece-End"],
        )
        .errors(&[&[Code::Conflict]]);
    [mark, pin, read]
}

fn merge_logs() -> Operation {
    let mut partitions = query_parameter(
        "partition",
        json!({ "type": "array", "items": { "type": "string" } }),
        "A partition of each log, such as `default/3`. The name of a grid stands for all its partitions.",
    );
    partitions["required"] = true.into();
    Operation::new(
        Post,
        "/api/v1/cluster/merge",
        "mergeLogs",
        "Replace the logs of partitions by one new log",
    )
    .tag("cluster")
    .own_parameter(partitions)
    .parameters(TIMEOUT)
    .response(
        202,
        "The partitions move within moments.",
        json_content(&schema("BegunMerge")),
        &[],
    )
    .errors(&[ANY_REQUEST, FORWARDED, &[Code::NotFound, Code::Conflict]])
}
