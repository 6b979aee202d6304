//! The sizes, limits and timeouts of a server. They have no flags: each is a key in the table
//! `[tuning]` of the settings file, and an environment variable, which has precedence.
//! `docs/reference/settings.md` explains them.

use oprc_gateway::GatewayConfig;
use oprc_host::{CompilerConfig, CompilerProgram, Retention};
use oprc_odgm::OdgmConfig;
use oprc_types::limits::{BURST, CONCURRENCY, LimitSetting, MIB_U64, RATE};
use oprc_types::rate_limits::RateLimits;
use toml::Table;

use super::memory::{MEMORY_MIB_MIN, Memory};
use crate::arguments::duration;
use crate::failure::{Failure, Result};

/// Subjects of JWTs are often end users. Without a limit, one of them can take all call slots.
const JWT_CONCURRENCY_DEFAULT: u64 = 64;
/// An address may send the requests of this many seconds at once, as for the files of a page.
const VISITOR_BURST_SECONDS: u64 = 10;

/// The configurations of a server's parts, before its flags are applied.
pub(crate) struct Tuning {
    pub(crate) store: OdgmConfig,
    pub(crate) compiler: CompilerConfig,
    pub(crate) host_memory_mib: Option<u32>,
    pub(crate) memory: Memory,
    /// Set by the servers for development and tests; it has no key.
    pub(crate) always_replays: bool,
    /// Set by `oprc dev`; it has no key.
    pub(crate) retention: Retention,
    pub(crate) gateway: GatewayConfig,
    /// The limits of each subject of JWTs.
    pub(crate) jwt: RateLimits,
}

impl Tuning {
    /// Reads the environment and the table `[tuning]`.
    ///
    /// # Errors
    /// A key is unknown, or a value is not valid.
    pub(crate) fn read(table: Table) -> Result<Self> {
        let mut reader = Reader {
            table,
            ..Reader::default()
        };
        let tuning = reader.tuning();
        for key in reader.table.keys() {
            let keys = reader.keys.join(", ");
            reader
                .errors
                .push(format!("[tuning] has no key {key}; its keys are {keys}"));
        }
        if !reader.errors.is_empty() {
            return Err(Failure::Usage(reader.errors.join("\n")));
        }
        Ok(tuning)
    }

    /// All keys of the table.
    pub(crate) fn keys() -> Vec<&'static str> {
        let mut reader = Reader::default();
        reader.tuning();
        reader.keys
    }
}

/// Takes the keys out of the table one by one, so that the unknown ones remain.
#[derive(Default)]
struct Reader {
    table: Table,
    keys: Vec<&'static str>,
    errors: Vec<String>,
}

impl Reader {
    fn tuning(&mut self) -> Tuning {
        let mut compiler = CompilerConfig::new(CompilerProgram::ThisProcess);
        self.set("compile-cpu-time", &mut compiler.cpu_time, duration::parse);
        // The compiler itself needs some of the memory.
        self.set("compile-memory-mib", &mut compiler.memory_mib, at_least(64));
        self.set("compile-wait", &mut compiler.startup_wait, duration::parse);
        let host_memory_mib = self.get("host-memory-mib", at_least(MEMORY_MIB_MIN));
        let memory = Memory::new(host_memory_mib);
        Tuning {
            store: self.store(memory.store()),
            compiler,
            host_memory_mib,
            memory,
            always_replays: false,
            retention: Retention::default(),
            gateway: self.gateway(memory.gateway()),
            jwt: self.jwt(),
        }
    }

    fn store(&mut self, mut store: OdgmConfig) -> OdgmConfig {
        let boolean = |text: &str| text.parse().map_err(|_| "expected true or false".into());
        let bytes = |min| move |text: &str| at_least(min)(text).map(|mib: u64| mib * MIB_U64);
        self.set("block-cache-mib", &mut store.block_cache_mib, at_least(1));
        store.disk_reserve_bytes = self.get("disk-reserve-mib", bytes(0));
        self.set("groups", &mut store.groups, within(1, 16));
        self.set("split-groups", &mut store.split_groups, boolean);
        self.set("split-group-mib", &mut store.split_group_bytes, bytes(1));
        self.set("replace-after", &mut store.replace_after, duration::parse);
        self.set(
            "verify-interval",
            &mut store.verify_interval,
            duration::parse,
        );
        store
    }

    fn gateway(&mut self, mut config: GatewayConfig) -> GatewayConfig {
        let calls = within(1, 100_000);
        let count = within(1, 1_000_000);
        self.set("max-concurrency", &mut config.concurrency_max, calls);
        self.set("max-connections", &mut config.connections_max, &count);
        self.set("max-streams", &mut config.open_streams_max, &count);
        self.set("idle-timeout", &mut config.idle_ms, milliseconds);
        self.set("header-timeout", &mut config.header_ms, milliseconds);
        self.set("body-timeout", &mut config.body_ms, milliseconds);

        let visitors = &mut config.visitor_limits;
        let rate = within(1, RATE.cap);
        let concurrency = within(1, CONCURRENCY.cap);
        self.set("public-rate", &mut visitors.rate, rate);
        visitors.burst = visitors.rate * VISITOR_BURST_SECONDS;
        self.set("public-concurrency", &mut visitors.concurrency, concurrency);
        config
    }

    fn jwt(&mut self) -> RateLimits {
        let mut limit = |key, setting: LimitSetting| self.get(key, within(1, setting.cap));
        let limits = RateLimits {
            rate: limit("jwt-rate", RATE).unwrap_or(0),
            burst: limit("jwt-burst", BURST).unwrap_or(0),
            concurrency: limit("jwt-concurrency", CONCURRENCY).unwrap_or(JWT_CONCURRENCY_DEFAULT),
            payload_kib: 0,
        };
        if limits.burst > 0 && limits.rate == 0 {
            self.errors.push("jwt-burst needs jwt-rate".to_owned());
        }
        limits
    }

    fn set<T>(&mut self, key: &'static str, to: &mut T, parse: impl Fn(&str) -> Parsed<T>) {
        if let Some(value) = self.get(key, parse) {
            *to = value;
        }
    }

    fn get<T>(&mut self, key: &'static str, parse: impl Fn(&str) -> Parsed<T>) -> Option<T> {
        self.keys.push(key);
        let variable = variable_of(key);
        let (origin, text) = match (std::env::var(&variable), self.table.remove(key)) {
            (Ok(text), _) => (variable, text),
            (Err(_), value) => (format!("{key} in [tuning]"), text_of(&value?)),
        };
        let report = |reason| self.errors.push(format!("{origin} is {text}: {reason}"));
        parse(&text).map_err(report).ok()
    }
}

/// A value, or what was expected instead of its text.
type Parsed<T> = Result<T, String>;

fn within<T: TryFrom<u64>>(min: u64, max: u64) -> impl Fn(&str) -> Parsed<T> {
    move |text| {
        let number = text.parse().ok().filter(|n| (min..=max).contains(n));
        let number = number.and_then(|number: u64| number.try_into().ok());
        number.ok_or_else(|| format!("expected a whole number from {min} to {max}"))
    }
}

fn at_least<T: TryFrom<u64>>(min: u64) -> impl Fn(&str) -> Parsed<T> {
    within(min, u64::MAX / MIB_U64)
}

fn milliseconds(text: &str) -> Parsed<u64> {
    let ms = duration::parse(text)?.as_millis().max(1);
    Ok(ms.try_into().unwrap_or(u64::MAX))
}

/// The environment variable of a setting, such as `OPRC_DATA_DIR` for `data-dir`.
pub(crate) fn variable_of(name: &str) -> String {
    format!("OPRC_{}", name.to_uppercase().replace('-', "_"))
}

/// A value of the settings file as it would stand on the command line.
pub(super) fn text_of(value: &toml::Value) -> String {
    let text = value.as_str();
    text.map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn read(table: &str) -> Result<Tuning> {
        Tuning::read(table.parse().unwrap())
    }

    #[test]
    fn keys_override_the_defaults() {
        let keys = [
            "compile-cpu-time = '2m'",
            "compile-memory-mib = 64",
            "header-timeout = '2s'",
            "split-groups = false",
            "split-group-mib = 3",
            "jwt-rate = 1",
            "jwt-burst = 2",
            "jwt-concurrency = 3",
        ];
        let tuning = read(&keys.join("\n")).unwrap();
        assert_eq!(tuning.compiler.cpu_time, Duration::from_mins(2));
        assert_eq!(tuning.compiler.memory_mib, 64);
        assert_eq!(tuning.gateway.header_ms, 2_000);
        assert!(!tuning.store.split_groups);
        assert_eq!(tuning.store.split_group_bytes, 3 << 20);
        assert_eq!(tuning.jwt.values(), [1, 2, 3, 0]);
    }

    #[test]
    fn block_cache_follows_the_memory_of_the_host_unless_it_is_set() {
        for (table, cache_mib) in [
            ("host-memory-mib = 512", 16),
            ("host-memory-mib = 2048", 64),
            ("host-memory-mib = 65536", 128),
            ("host-memory-mib = 65536\nblock-cache-mib = 8", 8),
        ] {
            let store = read(table).unwrap().store;
            assert_eq!(store.block_cache_mib, cache_mib, "{table}");
        }
    }

    #[test]
    fn error_names_the_key_and_what_is_allowed() {
        for (table, part) in [
            ("group = 2", "[tuning] has no key group; its keys are "),
            (
                "groups = 17",
                "groups in [tuning] is 17: expected a whole number from 1 to 16",
            ),
            ("compile-memory-mib = 63", "from 64"),
            ("idle-timeout = 5", "such as 500ms"),
            ("split-groups = [1]", "true or false"),
            ("jwt-burst = 2", "jwt-burst needs jwt-rate"),
        ] {
            let error = read(table).err().unwrap().to_string();
            assert!(error.contains(part), "{table}: {error}");
        }
    }

    #[test]
    fn page_lists_each_key_with_its_default() {
        let page = include_str!("../../../docs/reference/settings.md");
        let values = |table: &str| {
            let Tuning {
                store,
                compiler,
                gateway,
                jwt,
                ..
            } = read(table).unwrap();
            format!("{store:?} {compiler:?} {gateway:?} {jwt:?}")
        };
        for key in Tuning::keys() {
            let (_, row) = page.split_once(&format!("| `{key}` | ")).expect(key);
            if let Some((default, _)) = row.strip_prefix('`').and_then(|row| row.split_once('`')) {
                assert_eq!(values(&format!("{key} = {default}")), values(""), "{key}");
            }
        }
    }
}
