//! The command line: commands, flags, their environment variables, defaults and help texts. Completions,
//! manual pages and `docs/reference/cli.md` are generated from these declarations.
//!
//! The first paragraph of a flag's comment is its help text in `-h`; `--help` adds the others. Flags that few
//! users need are hidden from `-h`.

mod audit;
mod authentication;
mod backup;
mod bench;
mod call_listings;
mod class_config;
mod class_pattern;
mod class_suspension;
mod client;
mod client_code;
mod cluster;
mod command;
mod compiler;
mod dead_letters;
mod deployment;
mod dev;
mod doctor;
#[cfg(test)]
mod documented_tests;
mod download;
mod gateway_limits;
mod invoke;
mod jobs;
mod jwt;
mod limit_values;
mod logs;
mod mesh;
mod object_locks;
mod objects;
mod project;
mod recover;
mod server;
mod test_server;
mod timers;
mod traces;
mod upgrade;
mod watch;

pub(crate) use audit::AuditArgs;
pub(crate) use authentication::{
    AccessArgs, CreateKeyArgs, KeyAction, KeyArgs, KeyNameArgs, RevokeKeyArgs, RotateKeyArgs,
    TlsArgs,
};
pub(crate) use backup::{
    ArchiveArgs, BackupAction, BackupArgs, BackupDirArgs, CreateBackupArgs, PruneArchiveArgs,
    RestoreArgs, RestoreObjectsArgs,
};
pub(crate) use bench::BenchArgs;
pub(crate) use call_listings::{CallsArgs, CallsListing};
pub(crate) use class_config::{ConfigAction, ConfigArgs, SecretArgs};
pub(crate) use class_suspension::{
    ClassUpgradeArgs, SuspensionAction, SuspensionArgs, SuspensionState,
};
pub(crate) use client::{ClientArgs, DEFAULT_SERVER, Format, SERVER_HEADING, Servers};
pub(crate) use client_code::{ClientCodeArgs, ClientLanguage};
pub(crate) use cluster::{
    ClusterArgs, NodeAction, NodeArgs, PartitionAction, PartitionArgs, VerifyArgs,
};
pub(crate) use command::{Cli, Command, LogFormat};
pub(crate) use compiler::CompilerArgs;
pub(crate) use dead_letters::{DeadLetterAction, DeadLettersArgs};
pub(crate) use deployment::{ClassArgs, DeployArgs, PromoteArgs, RollbackArgs};
pub(crate) use dev::DevArgs;
pub(crate) use doctor::DoctorArgs;
pub(crate) use download::DownloadArgs;
pub(crate) use invoke::{InvocationAction, InvocationArgs, InvokeArgs};
pub(crate) use jobs::{TaskAction, TasksArgs, WorkflowAction, WorkflowsArgs};
#[cfg(test)]
pub(crate) use jwt::JwtArgs;
pub(crate) use logs::LogsArgs;
pub(crate) use mesh::{LinkArgs, MeshArgs, MeshSecretArgs};
pub(crate) use object_locks::{LockAction, LocksArgs};
pub(crate) use objects::{GetArgs, LsArgs, RmArgs, SetArgs};
pub(crate) use project::{CompletionsArgs, Language, ManArgs, NewArgs, Shell};
pub(crate) use recover::RecoverArgs;
pub(crate) use server::{DEFAULT_DATA_DIR, GatewayArgs, HostArgs, RouterArgs, StoreArgs, UpArgs};
pub(crate) use test_server::{TestServerArgs, TestServerProcessArgs};
pub(crate) use timers::{TimerAction, TimersArgs};
pub(crate) use traces::TraceArgs;
pub(crate) use upgrade::{UpgradeAction, UpgradeArgs};
pub(crate) use watch::WatchArgs;
