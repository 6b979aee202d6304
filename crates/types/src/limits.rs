//! Limits that more than one crate uses. The unit is the last word of each name, and assertions at
//! the end relate the limits to each other.
//!
//! Each comment says what happens beyond the limit. A test checks each limit at its value and one
//! past it.

/// Bytes of a kibibyte.
pub const KIB: usize = 1024;
/// Bytes of a mebibyte.
pub const MIB: usize = 1024 * KIB;
/// [`MIB`] for sizes in files and records.
pub const MIB_U64: u64 = MIB as u64;

/// Slots of a grid. Never changes: the slots are part of the catalog and of storage keys.
pub const SLOTS: u16 = 4096;
/// Partitions of the shared grid `default`.
pub const DEFAULT_GRID_PARTITIONS: u32 = 16;
/// Partitions of a grid; more is `invalid`.
pub const GRID_PARTITIONS_MAX: u32 = 256;
/// Replicas of each partition of a grid; more is `invalid`.
pub const GRID_REPLICAS_MAX: u32 = 7;
/// Disk space of the partitions that share a group, by default. Beyond it, the group is split.
pub const SPLIT_GROUP_MIB_DEFAULT: u64 = 8 * 1024;

/// Length of class, method and function names; longer is `invalid`.
pub const CLASS_NAME_BYTES_MAX: usize = 64;
/// Length of object ids; longer is `invalid`.
pub const OBJECT_ID_BYTES_MAX: usize = 256;
/// Length of field keys; longer is `invalid`.
pub const FIELD_KEY_BYTES_MAX: usize = 256;
/// Size of one field's value; more is `payload-too-large`.
pub const FIELD_VALUE_BYTES_MAX: usize = MIB;
/// Memory of a field or an id in a decoded list, besides its content. Its encoding can have as few
/// as five bytes.
pub const DECODED_ITEM_BYTES: usize = 128;
/// Static files in a component; more is `invalid-component`.
pub const ASSET_FILES_MAX: usize = 10_000;
/// Size of a component, with its static files; more is `payload-too-large`.
pub const COMPONENT_BYTES_MAX: usize = 64 * MIB;
/// Size of the chunks in which components are sent.
pub const COMPONENT_CHUNK_BYTES: usize = MIB;
/// Size of a manifest; more is `payload-too-large`.
pub const MANIFEST_BYTES_MAX: usize = 64 * KIB;
/// Levels of tables and arrays in a manifest; more is `invalid`.
pub const MANIFEST_DEPTH_MAX: usize = 64;
/// Size of a request body that the gateway reads before it applies the limit of the class.
pub const REQUEST_BYTES_MAX: usize = 32 * MIB;

/// Waiting calls of one object; one more is `overloaded`.
pub const MAILBOX_CALLS_MAX: usize = 1024;
/// Waiting asynchronous calls of one object, or of one class's functions in one partition; one more
/// is `overloaded`.
pub const PENDING_ASYNC_CALLS_MAX: u64 = MAILBOX_CALLS_MAX as u64;
/// Total size of these calls; more is `overloaded`.
pub const PENDING_ASYNC_BYTES_MAX: u64 = 64 * MIB_U64;
/// Messages of one object that are not due yet; one more is `write-limit`. One log entry cancels
/// them if the object is deleted.
pub const OBJECT_TIMERS_MAX: u64 = 32_768;
/// Total size of these messages; more is `write-limit`.
pub const OBJECT_TIMERS_BYTES_MAX: u64 = 64 * MIB_U64;
/// How long a request can wait for the result of an asynchronous call; longer is `invalid`.
pub const INVOCATION_WAIT_MS_MAX: u64 = 60_000;

/// Fields of an object that can be read as a whole; more is `object-too-large`, and the fields must
/// be listed instead.
pub const OBJECT_READ_FIELDS_MAX: usize = 1000;
/// Size of the keys and values of such an object; more is `object-too-large`.
pub const OBJECT_READ_BYTES_MAX: usize = MIB;
/// Items that a client can request for one page; more is `invalid`.
pub const PAGE_ITEMS_MAX: usize = 1000;
/// Items of one page by default.
pub const PAGE_ITEMS_DEFAULT: usize = 100;
/// Size of one page of fields. A page ends early, but has at least one item.
pub const PAGE_BYTES_MAX: usize = MIB;

/// Indexes of a class; more is `invalid`.
pub const CLASS_INDEXES_MAX: usize = 16;
/// Fields of an index; more is `invalid`.
pub const INDEX_FIELDS_MAX: usize = 4;
/// Members in the JSON pointer of such a field; more is `invalid`.
pub const INDEX_MEMBERS_MAX: usize = 32;
/// Length of a string or number in an indexed field, or in a condition. A longer write is
/// `payload-too-large`, and a longer condition is `invalid`. The limit keeps cursors short enough
/// for a URL. An index compares a longer value that was stored before the index just as exactly.
pub const INDEX_VALUE_BYTES_MAX: usize = 4 * KIB;
/// Elements of an indexed list; a write of more is `payload-too-large`.
pub const INDEX_LIST_ELEMENTS_MAX: usize = 10_000;
/// Bytes that the rows for the elements or words of one field take for the index's other fields; a
/// write of more is `payload-too-large`.
pub const INDEX_ROWS_BYTES_MAX: usize = 8 * MIB;
/// Length of the text that a query searches for; longer is `invalid`. An index without rules also
/// compares no more of any string or number.
pub const INDEX_TEXT_BYTES_MAX: usize = 256;
/// Elements of a list that get rows in an index without rules. A query reads a longer list from its
/// object, within the limits of a scan.
pub const INDEX_ELEMENTS_MAX: usize = 1_000;
/// Distinct beginnings of the words in a text that get rows in an index without rules. A write of
/// more is `payload-too-large`. A longer text that is older than the index is read from its object,
/// like a long list.
pub const INDEX_BEGINNINGS_MAX: usize = 10_000;
/// Characters of a word that a search compares in an index without rules, after folding.
pub const WORD_CHARS_MAX: usize = 32;
/// Size of a field whose words are indexed; a larger write is `payload-too-large`. In an index
/// without rules, any larger field counts as missing, except for `has` and searches.
pub const INDEXED_VALUE_BYTES_MAX: usize = 64 * KIB;
/// Conditions of a query; more is `invalid`.
pub const QUERY_CONDITIONS_MAX: usize = 16;
/// Fields that a query returns with each object; more is `invalid`.
pub const QUERY_FIELDS_MAX: usize = 32;
/// Values of a condition with `in` or `has_any`; more is `invalid`.
pub const QUERY_ALTERNATIVES_MAX: usize = 1_000;
/// Conditions in the filter of a query; more is `invalid`.
pub const FILTER_CONDITIONS_MAX: usize = 256;
/// Nested levels of a filter; more is `invalid`.
pub const FILTER_DEPTH_MAX: usize = 16;
/// Objects that the filter of a query examines; more is `missing-index`. For a page, the limit
/// applies to each Raft group.
pub const FILTER_OBJECTS_MAX: u64 = 32_000;
/// Objects that a query skips; more is `invalid`.
pub const QUERY_OFFSET_MAX: u64 = 1_000_000;
/// Fields whose referenced objects a query includes; more is `invalid`.
pub const QUERY_INCLUDES_MAX: usize = 8;
/// Objects that one request writes; more is `invalid`.
pub const BULK_WRITE_OBJECTS_MAX: usize = 1_000;
/// Objects that one request of a walk examines.
pub const WALK_STEP_OBJECTS_MAX: usize = 10_000;
/// Size of a request of a walk, whose cursor has the partial result; more is `payload-too-large`.
pub const WALK_REQUEST_BYTES_MAX: usize = 8 * MIB;
/// Fields that a query groups by; more is `invalid`.
pub const GROUP_FIELDS_MAX: usize = 4;
/// Sums, averages, minima and maxima of a query; more is `invalid`.
pub const AGGREGATE_VALUES_MAX: usize = 16;
/// Digits of a number in a sum, before and after its point; more is `invalid`. Each 64-bit float
/// fits.
pub const SUMMED_DIGITS_MAX: usize = 400;
/// Objects or groups in the result of a query, and ids in its request; more is `invalid`.
pub const QUERY_ITEMS_MAX: usize = 10_000;
/// Size of the values in the result of a query with several objects; more is `invalid`.
pub const QUERY_BYTES_MAX: usize = 8 * MIB;
/// A host ends a page of a query when it has read this much for each partition, or
/// [`PAGE_BYTES_MAX`].
pub const QUERY_VALUES_BYTES_MAX: usize = 64 * KIB;
/// Length of a position in the result of a query; longer is `invalid`. A position has the indexed
/// values of an object, which can be as large as a field if they are older than the index.
pub const QUERY_POSITION_BYTES_MAX: usize = 2 * MIB;
/// Objects of a class in one partition that a query without an index reads, which takes
/// milliseconds; more is `invalid`.
pub const SCAN_OBJECTS_MAX: usize = 1_000;
/// Size of the values that such a query compares in one partition; more is `invalid`.
pub const SCAN_BYTES_MAX: usize = MIB;
/// Rows that a search compares in one group for a page, which takes seconds; more is `invalid`.
pub const SEARCH_ROWS_MAX: u64 = 1_000_000;
/// Objects that a request counts. Beyond it, the response says that there are more.
pub const QUERY_COUNT_MAX: u64 = 100_000;
/// Objects that a host counts at once, which takes milliseconds. Larger numbers are reduced to
/// this.
pub const COUNT_STEP_MAX: u32 = 10_000;

/// Longest time after which a class can delete its objects; longer is `invalid`.
pub const EXPIRE_AFTER_HOURS_MAX: u32 = 10 * 366 * 24;
/// Most methods that a manifest can list under one key.
pub(crate) const LISTED_METHODS_MAX: usize = 1_024;
/// Schedules of a class; more is `invalid`.
pub const CLASS_SCHEDULES_MAX: usize = 32;
/// Bytes of a cron expression; more is `invalid`. Lists of all values of all five fields fit.
pub const CRON_BYTES_MAX: usize = 512;
/// Runs of a schedule that wait for earlier ones. Beyond it, its times are missed.
pub const SCHEDULE_RUNS_WAITING_MAX: u64 = 16;
/// A schedule that could not run for this long after its time has missed it.
pub const SCHEDULE_DELAY_MS_MAX: u64 = 60_000;

/// How many collections one turn can clear; one more is `write-limit`.
pub const CLEARED_COLLECTIONS_MAX: usize = 100;

/// How often a guest can emit data in one turn; one more is `write-limit`.
pub const EMITTED_EVENTS_MAX: usize = 256;
/// Total size of emitted topics and payloads in one turn; more is `write-limit`.
pub const EMITTED_BYTES_MAX: usize = 256 * KIB;
/// Changed fields that an event lists. It only counts the others.
pub const EVENT_CHANGES_MAX: usize = 1000;
/// Events in the log of a partition. Beyond it, the oldest block of events is deleted.
pub const EVENT_LOG_EVENTS_MAX: u64 = 65_536;
/// Size of the event log of a partition. Beyond it, the oldest events are deleted.
pub const EVENT_LOG_BYTES_MAX: u64 = 8 * MIB_U64;
/// Size of the keys and values that an event contains for readers that request values. It names the
/// other changed fields.
pub const EVENT_VALUES_BYTES_MAX: usize = 256 * KIB;
/// Size of one page of events, and of the values in it. A page ends early, but has at least one
/// event.
pub const EVENT_PAGE_BYTES_MAX: usize = 256 * KIB;
/// How long a read can wait for an event. Longer times are reduced to this.
pub const EVENT_WAIT_MS_MAX: u64 = 30_000;

/// Length of the names of values and secrets in the configuration of a class; longer is `invalid`.
pub const CONFIG_NAME_BYTES_MAX: usize = 128;
/// Values in the manifest of a class, and values and secrets that are set without a deployment; one
/// more is `payload-too-large`.
pub const CONFIG_VALUES_MAX: usize = 100;
/// Size of a value or secret; more is `payload-too-large`.
pub const CONFIG_VALUE_BYTES_MAX: usize = 16 * KIB;
/// Total size of these names, values and secrets; more is `payload-too-large`.
pub const CONFIG_BYTES_MAX: usize = 64 * KIB;

/// Quarantined methods of a class; one more is `conflict`.
pub const QUARANTINED_METHODS_MAX: usize = 100;

/// Patterns of classes that a manifest can allow under one key; more is `invalid`.
pub const ALLOWED_CLASSES_MAX: usize = 64;
/// Origins that a class can send requests to; more is `invalid`.
pub const HTTP_ORIGINS_MAX: usize = 64;
/// Addresses that a class can open sockets to; more is `invalid`.
pub const TCP_ADDRESSES_MAX: usize = 64;
/// Open sockets of one run, and its TLS sessions; one more fails.
pub const SOCKETS_PER_RUN_MAX: usize = 32;
/// Non-public networks that a class can connect to; more is `invalid`.
pub const NETWORKS_MAX: usize = 64;
/// Time for connecting, including TLS. A guest can set less. Beyond it, the request fails with
/// `connection-timeout`.
pub const HTTP_CONNECT_MS_MAX: u64 = 5_000;
/// Size of the request body, and of the response body. Beyond it: `HTTP-request-body-size` or
/// `HTTP-response-body-size`.
pub const HTTP_BODY_BYTES_MAX: u64 = 16 * MIB_U64;
/// Bytes that the host reads for one response, with interim responses and the framing of chunks and
/// TLS. Beyond it: `HTTP-response-body-size`.
pub const HTTP_RESPONSE_WIRE_BYTES_MAX: usize = 24 * MIB;
/// Size of the request headers. Beyond it: `HTTP-request-header-section-size`.
pub const HTTP_HEADERS_BYTES_MAX: usize = 32 * KIB;
/// Size of the response headers. Beyond it: `HTTP-response-header-section-size`.
pub const HTTP_RESPONSE_HEAD_BYTES_MAX: usize = 64 * KIB;
/// Size of what a method that writes may get from other objects and from functions; more is
/// `write-limit`. It is stored if the method has to run again.
pub const TURN_ANSWERS_BYTES_MAX: usize = 64 * MIB;
/// Size of the responses that the journal of one turn records. Beyond it, only a digest of the body
/// is recorded, and a replay sends the request again.
pub const HTTP_RECORDED_BYTES_MAX: usize = MIB;
/// Requests that a method that writes may send; one more is `write-limit`. Its journal has a record
/// of each.
pub const HTTP_RECORDED_REQUESTS_MAX: usize = 10_000;
/// Length of path and query. Beyond it: `HTTP-request-URI-too-long`.
pub const HTTP_PATH_BYTES_MAX: usize = 16 * KIB;
/// Concurrent requests of one turn; one more is `connection-limit-reached`.
pub const HTTP_REQUESTS_PER_TURN_MAX: usize = 32;
/// Concurrent requests of all turns of a host; half of them can be of one class, and one more is
/// `connection-limit-reached`.
pub const HTTP_REQUESTS_PER_HOST_MAX: usize = 1024;
/// Headers of a request to a class's HTTP handler, and of its response. More is status 431, or
/// `payload-too-large` for the response.
pub const CLASS_HTTP_HEADERS_MAX: usize = 96;
/// Size of these headers. More is status 431, or `payload-too-large` for the response.
pub const CLASS_HTTP_HEADERS_BYTES_MAX: usize = 32 * KIB;
/// Length of path and query of a request to a class's HTTP handler; longer is status 414.
pub const CLASS_HTTP_PATH_BYTES_MAX: usize = 4 * KIB;
/// Size of the pieces in which a gateway sends an upload to a host; more is `payload-too-large`.
pub const UPLOAD_PIECE_BYTES_MAX: usize = 128 * KIB;
/// Lines of guest output that a host stores for each class. Beyond it, the oldest line is deleted.
pub const LOG_LINES_MAX: usize = 10_000;
/// Size of these lines. Beyond it, the oldest lines are deleted.
pub const LOG_BYTES_MAX: usize = 512 * KIB;
/// Classes whose output a host stores. Beyond it, the host deletes the output of one class of the
/// owner with the most classes: the one that was silent for longest.
pub const LOG_CLASSES_MAX: usize = 128;
/// Size of one page of lines. A page ends early, but has at least one line.
pub const LOG_PAGE_BYTES_MAX: usize = 256 * KIB;
/// Lines that a client can request at once; more is `invalid`.
pub const LOG_TAIL_MAX: usize = PAGE_ITEMS_MAX;
/// Lines that a client gets by default.
pub const LOG_TAIL_DEFAULT: usize = 100;
/// How long a read can wait for a line. Longer times are reduced to this.
pub const LOG_WAIT_MS_MAX: u64 = 30_000;

/// Length of the intervals for which hosts keep the number, errors and durations of each method's
/// calls.
pub const STATISTICS_INTERVAL_MS: u64 = 60_000;
/// The number of these intervals: those of one hour.
pub const STATISTICS_INTERVALS: usize = 60;

/// Classes of a cluster, including removed ones; one more is `conflict`.
pub const CLASSES_MAX: usize = 20_000;
/// Size of all versions of these classes in the catalog. Beyond it, old versions are deleted. If
/// that is not enough, the deployment is `conflict`.
pub const CLASSES_BYTES_MAX: u64 = 64 * MIB_U64;

/// Records of the audit log. Beyond it, the oldest are deleted.
pub const AUDIT_RECORDS_MAX: u64 = 50_000;
/// Size of the audit log. Beyond it, records are deleted in the same way.
pub const AUDIT_LOG_BYTES_MAX: u64 = 32 * MIB_U64;
/// Size of the details in a record of the audit log. A request with more is `payload-too-large`.
pub const AUDIT_DETAILS_BYTES_MAX: usize = 32 * KIB;

/// Deadline of a call by default.
pub const DEADLINE_MS_DEFAULT: u64 = 10_000;
/// Longest deadline that a client can set; longer is `invalid`.
pub const DEADLINE_MS_MAX: u64 = 120_000;
/// How long a request waits for a deployment by default, after the upload. Beyond it, the response
/// is `deadline`, and the deployment continues.
pub const DEPLOY_MS_MAX: u64 = 15 * 60_000;

/// A limit that a manifest can set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitSetting {
    /// The key in the manifest's `[class.limits]`.
    pub key: &'static str,
    /// The value if the manifest does not set it.
    pub default: u64,
    /// The largest value; a manifest with more is `invalid`.
    pub cap: u64,
}

/// Processor time of one turn; more is `cpu-limit`.
pub const CPU_MS: LimitSetting = LimitSetting {
    key: "cpu_ms",
    default: 500,
    cap: 10_000,
};
/// Duration of one turn; more is `wall-limit`.
pub const WALL_MS: LimitSetting = LimitSetting {
    key: "wall_ms",
    default: 5_000,
    cap: 60_000,
};
/// Linear memory of one turn; more is `memory-limit`.
pub const MEMORY_MIB: LimitSetting = LimitSetting {
    key: "memory_mib",
    default: 64,
    cap: 1_024,
};
/// Size of the request and of the result of one call; more is `payload-too-large`.
pub const PAYLOAD_KIB: LimitSetting = LimitSetting {
    key: "payload_kib",
    default: 1_024,
    cap: 16_384,
};
/// Size of an upload to a class's HTTP handler, and of its response; more is `payload-too-large`. 0
/// for no uploads.
pub const UPLOAD_MIB: LimitSetting = LimitSetting {
    key: "upload_mib",
    default: 0,
    cap: 4_096,
};
/// What a class stores on one host; more is `disk-full`. 0 for most of the disk, which is also the
/// limit for larger values.
pub const STORAGE_MIB: LimitSetting = LimitSetting {
    key: "storage_mib",
    default: 0,
    cap: 1_000_000_000,
};
/// Size of the commits that a class has in flight in one log; further ones wait. 0 for
/// [`IN_FLIGHT_KIB_DEFAULT`].
pub const IN_FLIGHT_KIB: LimitSetting = LimitSetting {
    key: "in_flight_kib",
    default: 0,
    cap: 65_536,
};
/// A log has about as much in its pending entries, so one class can keep it busy.
pub const IN_FLIGHT_KIB_DEFAULT: u64 = 2_048;
/// Messages from a class, and asynchronous calls of it, that wait on one host; more is
/// `overloaded`. 0 for [`BACKLOG_DEFAULT`].
pub const BACKLOG_MAX: LimitSetting = LimitSetting {
    key: "backlog_max",
    default: 0,
    cap: 1_000_000_000,
};
/// A host runs this many small messages in a few minutes.
pub const BACKLOG_DEFAULT: u64 = 1_000_000;
/// Outcomes that a class stores under the keys of clients on one host; more is `overloaded`. 0 for
/// [`OUTCOMES_DEFAULT`].
pub const OUTCOMES_MAX: LimitSetting = LimitSetting {
    key: "outcomes_max",
    default: 0,
    cap: 2_000_000_000,
};
/// Enough for 1,150 calls with keys per second at the default retention.
pub const OUTCOMES_DEFAULT: u64 = 100_000_000;
/// Size of the keys and values that one turn writes; more is `write-limit`.
pub const WRITE_KIB: LimitSetting = LimitSetting {
    key: "write_kib",
    default: 8_192,
    cap: 32_768,
};
/// Fields that one turn writes; more is `write-limit`.
pub const WRITE_KEYS: LimitSetting = LimitSetting {
    key: "write_keys",
    default: 10_000,
    cap: 100_000,
};
/// Messages that one turn sends; more is `write-limit`.
pub const MESSAGES_MAX: LimitSetting = LimitSetting {
    key: "messages_max",
    default: 1_000,
    cap: 10_000,
};
/// Callers that can wait in one chain of nested calls; one more is `call-depth`. It also limits
/// chains of triggers, where the message becomes a dead letter.
pub const CALL_DEPTH: LimitSetting = LimitSetting {
    key: "call_depth",
    default: 16,
    cap: 64,
};

/// Duration of one attempt of a task; more is `wall-limit`.
pub const TASK_WALL_MS: LimitSetting = LimitSetting {
    key: "task_wall_ms",
    default: 15 * 60_000,
    cap: 24 * 3_600_000,
};
/// Processor time of one attempt of a task; more is `cpu-limit`.
pub const TASK_CPU_MS: LimitSetting = LimitSetting {
    key: "task_cpu_ms",
    default: 60_000,
    cap: 3_600_000,
};
/// Tasks of a class that run on one host; further ones wait.
pub const TASKS_MAX: LimitSetting = LimitSetting {
    key: "tasks_max",
    default: 1_024,
    cap: 1_024,
};
/// Size of one piece of a task's output, and of a signal; more is `payload-too-large`.
pub const OUTPUT_PIECE_BYTES_MAX: usize = 64 * KIB;
/// Maximum number of steps in a workflow. Each turn replays them all. A further step fails with
/// `write-limit`.
pub const WORKFLOW_STEPS_MAX: usize = 5_000;
/// Size of the steps, results and signals of a workflow. Beyond it, a further step or signal is
/// `write-limit`.
pub const WORKFLOW_BYTES_MAX: u64 = 8 * MIB_U64;
/// The attempts of a step or turn of a workflow before it pauses, unless the step or its class sets
/// them. With their back-off they take seven and a half hours.
pub const WORKFLOW_ATTEMPTS_DEFAULT: u32 = 100;
/// A turn of a workflow has this multiple of `cpu_ms`. Its replay has limits of its own.
pub const WORKFLOW_CPU_FACTOR: u32 = 20;
/// What it has beyond `memory_mib`, for the results of its steps.
pub const WORKFLOW_EXTRA_MEMORY_MIB: u64 = 128;

/// Objects that an atomic method changes or reads by its calls, besides its own; one more is
/// `write-limit`.
pub const ATOMIC_OBJECTS_MAX: usize = 256;
/// Size of the keys, values and messages that an atomic method commits in one partition; more is
/// `write-limit`.
pub const ATOMIC_WRITE_BYTES_MAX: usize = WRITE_KIB.cap as usize * KIB;
/// Fields, timers, messages and events that an atomic method changes; one more is `write-limit`.
pub const ATOMIC_ITEMS_MAX: usize = 65_536;

/// How long a turn waits for a nested call, within its own limit; longer is `call-timeout`.
pub const NESTED_CALL_MS_MAX: u64 = 10_000;

/// How long the outcome of a call with a client's `Idempotency-Key` is stored for retries.
pub const IDEMPOTENCY_RETENTION_HOURS: LimitSetting = LimitSetting {
    key: "idempotency_retention_hours",
    default: 24,
    cap: 720,
};
/// Rate of calls that a gateway accepts for a class or from a caller; more is `overloaded`. 0 for
/// no limit.
pub const RATE: LimitSetting = LimitSetting {
    key: "rate",
    default: 0,
    cap: 1_000_000,
};
/// Calls that may arrive at once after a pause, if there is a rate. 0 for those of one second.
pub const BURST: LimitSetting = LimitSetting {
    key: "burst",
    default: 0,
    cap: 1_000_000,
};
/// Concurrent calls that a gateway accepts for a class or from a caller; one more is `overloaded`.
/// 0 for no limit.
pub const CONCURRENCY: LimitSetting = LimitSetting {
    key: "concurrency",
    default: 0,
    cap: 100_000,
};
/// Attempts before a message becomes a dead letter, if the manifest does not set it. With their
/// backoff they take seven and a half hours, so messages keep their order through an outage of a
/// service.
pub const MESSAGE_ATTEMPTS_DEFAULT: u32 = 100;
/// The same for a task with a reply. Its owner handles the failure, and gets it after 25 seconds.
pub const REPLYING_TASK_ATTEMPTS_DEFAULT: u32 = 8;
/// Largest number of attempts in a manifest; more is `invalid`.
pub const MESSAGE_ATTEMPTS_MAX: u32 = 100;

/// All limits that a manifest can set, for its parser and the reference page.
pub const LIMIT_SETTINGS: [LimitSetting; 20] = [
    CPU_MS,
    WALL_MS,
    MEMORY_MIB,
    PAYLOAD_KIB,
    WRITE_KIB,
    WRITE_KEYS,
    MESSAGES_MAX,
    CALL_DEPTH,
    IDEMPOTENCY_RETENTION_HOURS,
    RATE,
    BURST,
    CONCURRENCY,
    UPLOAD_MIB,
    STORAGE_MIB,
    IN_FLIGHT_KIB,
    BACKLOG_MAX,
    OUTCOMES_MAX,
    TASK_WALL_MS,
    TASK_CPU_MS,
    TASKS_MAX,
];

/// The gateway retries a call under a generated id until its deadline. Its outcome is stored for
/// this much longer, because the clocks of hosts differ.
pub const RETENTION_PAST_DEADLINE_MS: u64 = 30_000;
/// How long the outcome of a nested call is stored. The turn that made the call may run again
/// within this time: after an outage of all hosts, for example.
pub const NESTED_CALL_RETENTION_MS: u64 = 30 * 60_000;
/// Largest result that is stored for retries. For a larger one, a retry only gets an error that
/// says that the call took effect.
pub const STORED_RESULT_BYTES_MAX: usize = MIB;
/// Largest result of a nested call to a writing method; more is `payload-too-large`, and nothing is
/// written.
pub const NESTED_RESULT_BYTES_MAX: usize = STORED_RESULT_BYTES_MAX - KIB;

/// Effects that are listed for a durable turn. With one more, the list is incomplete.
pub const LISTED_EFFECTS_MAX: usize = 64;
/// Length of the target of a listed effect, and of its id; longer ones are cut.
pub const LISTED_EFFECT_TEXT_BYTES_MAX: usize = 512;
/// Size of the arguments in the dead letter of a released synchronous call; larger ones are left
/// out.
pub const RELEASED_ARGUMENTS_BYTES_MAX: usize = 64 * KIB;

// Relations between the limits.
const _: () = {
    assert!(SLOTS as u32 >= GRID_PARTITIONS_MAX && GRID_PARTITIONS_MAX >= DEFAULT_GRID_PARTITIONS);
    // one field fits into the writes of a turn and into a payload
    assert!(FIELD_VALUE_BYTES_MAX + FIELD_KEY_BYTES_MAX <= WRITE_KIB.default as usize * KIB);
    // An atomic method can do what one turn can: write fields with expiry, send, fire triggers,
    // cancel all timers, and emit.
    let turn_items = 2 * WRITE_KEYS.default + 2 * MESSAGES_MAX.default + OBJECT_TIMERS_MAX;
    assert!(turn_items as usize + EMITTED_EVENTS_MAX <= ATOMIC_ITEMS_MAX);
    assert!(FIELD_VALUE_BYTES_MAX <= PAYLOAD_KIB.default as usize * KIB);
    // the gateway reads any payload that a class allows, also in base64
    assert!(REQUEST_BYTES_MAX >= PAYLOAD_KIB.cap as usize * KIB * 4 / 3);
    assert!(COMPONENT_BYTES_MAX.is_multiple_of(COMPONENT_CHUNK_BYTES));
    assert!(CPU_MS.cap <= WALL_MS.cap && WALL_MS.cap <= DEADLINE_MS_MAX);
    assert!(DEADLINE_MS_MAX <= DEPLOY_MS_MAX);
    assert!(PAGE_ITEMS_DEFAULT <= PAGE_ITEMS_MAX);
    // a position has the escaped values of an index and an id
    let position_bytes =
        INDEX_FIELDS_MAX * (2 * INDEX_VALUE_BYTES_MAX + 4) + OBJECT_ID_BYTES_MAX + 2;
    assert!(position_bytes <= QUERY_POSITION_BYTES_MAX);
    assert!(COUNT_STEP_MAX as u64 <= QUERY_COUNT_MAX);
    // the log has space for several of the largest events
    let event_bytes_max = EMITTED_BYTES_MAX + EVENT_CHANGES_MAX * (FIELD_KEY_BYTES_MAX + 16) + KIB;
    assert!(event_bytes_max as u64 * 8 <= EVENT_LOG_BYTES_MAX);
    assert!(EVENT_WAIT_MS_MAX < DEADLINE_MS_MAX && INVOCATION_WAIT_MS_MAX < DEADLINE_MS_MAX);
    assert!(CONFIG_NAME_BYTES_MAX + CONFIG_VALUE_BYTES_MAX <= CONFIG_BYTES_MAX);
    assert!(HTTP_CONNECT_MS_MAX <= WALL_MS.cap);
    assert!(HTTP_REQUESTS_PER_TURN_MAX <= HTTP_REQUESTS_PER_HOST_MAX);
    assert!(HTTP_BODY_BYTES_MAX < HTTP_RESPONSE_WIRE_BYTES_MAX as u64);
    // a journal has space for the largest response head, and is no larger than what a turn writes
    assert!(HTTP_RESPONSE_HEAD_BYTES_MAX < HTTP_RECORDED_BYTES_MAX);
    assert!(HTTP_RECORDED_BYTES_MAX <= WRITE_KIB.default as usize * KIB);
    // a class can send requests to the HTTP handler of another class, and read its responses
    assert!(CLASS_HTTP_HEADERS_BYTES_MAX <= HTTP_HEADERS_BYTES_MAX);
    assert!(CLASS_HTTP_HEADERS_BYTES_MAX < HTTP_RESPONSE_HEAD_BYTES_MAX);
    assert!(PAYLOAD_KIB.cap * KIB as u64 <= HTTP_BODY_BYTES_MAX);
    assert!(LOG_PAGE_BYTES_MAX <= LOG_BYTES_MAX && LOG_WAIT_MS_MAX < DEADLINE_MS_MAX);
    assert!(LOG_TAIL_DEFAULT <= LOG_TAIL_MAX && LOG_TAIL_MAX <= LOG_LINES_MAX);
    assert!(PENDING_ASYNC_BYTES_MAX >= PAYLOAD_KIB.cap * KIB as u64);
    // a turn can delay all its messages
    assert!(
        OBJECT_TIMERS_MAX >= MESSAGES_MAX.cap
            && OBJECT_TIMERS_BYTES_MAX > WRITE_KIB.cap * KIB as u64
    );
    let mut i = 0;
    while i < LIMIT_SETTINGS.len() {
        assert!(LIMIT_SETTINGS[i].default <= LIMIT_SETTINGS[i].cap);
        i += 1;
    }
};
