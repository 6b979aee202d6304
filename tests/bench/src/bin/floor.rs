//! The floor: the least that a call can cost with the libraries of oprc. It is axum, Wasmtime and
//! RocksDB with nothing between them. It has no Raft, limits, authentication, events or stored
//! outcomes, and reads its counters from memory.
//!
//! ```text
//! POST /{none,reused,fresh}/{memory,durable}/OBJECT    {"by": 1}
//! POST /echo
//! ```
//!
//! Its queue and its maps have no bounds of their own: the clients of a benchmark wait for their
//! replies, and use a fixed set of objects.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use clap::Parser;
use mimalloc::MiMalloc;
use parking_lot::Mutex;
use rocksdb::{DB, WriteBatch, WriteOptions};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use wasmtime::component::{Component, ComponentExportIndex, Instance, InstancePre, Linker, Val};
use wasmtime::{
    Config, Enabled, Engine, PoolingAllocationConfig, Result, Store, StoreContextMut, bail,
};

/// That of oprc, so that a ratio does not compare allocators.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Serve a counter with as little work as possible
#[derive(Parser)]
struct Args {
    /// The component of guest-examples/counter
    component: PathBuf,
    /// Directory of the log and the state
    data_dir: PathBuf,
    /// Address to listen on
    address: SocketAddr,
}

/// The instance in which a call runs.
#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum Instances {
    None,
    Reused,
    Fresh,
}

/// Where the count is when the reply leaves.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
enum Storage {
    Memory,
    Durable,
}

#[derive(Deserialize)]
struct Arguments {
    by: i64,
}

type Counters = Arc<Mutex<HashMap<String, i64>>>;

/// What the imports of a guest can reach.
struct GuestData {
    object: String,
    counters: Counters,
}

struct Guest {
    store: Store<GuestData>,
    instance: Instance,
}

struct Commit {
    object: String,
    count: i64,
    done: oneshot::Sender<()>,
}

struct Server {
    linked: InstancePre<GuestData>,
    increment: ComponentExportIndex,
    counters: Counters,
    idle: Mutex<Vec<Guest>>,
    commits: mpsc::Sender<Commit>,
}

impl Server {
    /// Increments a counter, and returns its count.
    async fn call(
        &self,
        instances: Instances,
        storage: Storage,
        object: String,
        body: &[u8],
    ) -> Result<i64> {
        let Arguments { by } = serde_json::from_slice(body)?;

        let count = match instances {
            Instances::None => by,
            Instances::Reused => {
                let idle = self.idle.lock().pop();
                let mut guest = match idle {
                    Some(guest) => guest,
                    None => self.instantiate().await?,
                };
                let count = self.run(&mut guest, &object, by).await?;
                self.idle.lock().push(guest);
                count
            }
            Instances::Fresh => {
                let mut guest = self.instantiate().await?;
                self.run(&mut guest, &object, by).await?
            }
        };

        if storage == Storage::Durable {
            let (done, committed) = oneshot::channel();
            self.commits.send(Commit {
                object,
                count,
                done,
            })?;
            committed.await?;
        }
        Ok(count)
    }

    async fn instantiate(&self) -> Result<Guest> {
        let data = GuestData {
            object: String::new(),
            counters: Arc::clone(&self.counters),
        };
        let mut store = Store::new(self.linked.engine(), data);
        store.set_epoch_deadline(1);

        let instance = self.linked.instantiate_async(&mut store).await?;
        Ok(Guest { store, instance })
    }

    async fn run(&self, guest: &mut Guest, object: &str, by: i64) -> Result<i64> {
        object.clone_into(&mut guest.store.data_mut().object);
        let Some(function) = guest.instance.get_func(&mut guest.store, self.increment) else {
            bail!("`increment` is not a function");
        };

        let mut results = [Val::S64(0)];
        function
            .call_async(&mut guest.store, &[Val::S64(by)], &mut results)
            .await?;
        let [Val::S64(count)] = results else {
            bail!("`increment` does not return an s64");
        };
        Ok(count)
    }
}

async fn serve(
    State(server): State<Arc<Server>>,
    Path((instances, storage, object)): Path<(Instances, Storage, String)>,
    body: Bytes,
) -> Result<String, (StatusCode, String)> {
    match server.call(instances, storage, object, &body).await {
        Ok(count) => Ok(count.to_string()),
        Err(error) => Err((StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"))),
    }
}

/// Commits all waiting calls together: one synced record in the log, then one put for each call in
/// the state, which has no write-ahead log.
fn write_commits(
    log: &DB,
    state: &DB,
    commits: &mpsc::Receiver<Commit>,
    runtime: &Handle,
) -> Result<()> {
    let mut synced = WriteOptions::default();
    synced.set_sync(true);

    for (index, first) in commits.iter().enumerate() {
        let mut batch = vec![first];
        batch.extend(commits.try_iter());

        let mut puts = WriteBatch::default();
        for commit in &batch {
            puts.put(&commit.object, commit.count.to_le_bytes());
        }
        log.put_opt(index.to_be_bytes(), puts.data(), &synced)?;
        state.write_without_wal(puts)?;

        // The runtime is woken once for the whole batch.
        runtime.spawn(async move {
            for commit in batch {
                let _ = commit.done.send(());
            }
        });
    }
    Ok(())
}

/// An engine whose instances come from a pool, and whose code checks epochs, as in oprc.
fn engine() -> Result<Engine> {
    let mut pool = PoolingAllocationConfig::new();
    pool.table_keep_resident(128 << 10)
        .linear_memory_keep_resident(4 << 20)
        .pagemap_scan(Enabled::Auto);

    let mut config = Config::new();
    config
        .epoch_interruption(true)
        .concurrency_support(false)
        .allocation_strategy(pool);
    Engine::new(&config)
}

/// Defines the one import that an increment calls. The counter imports WASI only to report panics.
fn link(engine: &Engine, component: &Component) -> Result<InstancePre<GuestData>> {
    let increment = |store: StoreContextMut<'_, GuestData>, (_key, by): (String, i64)| {
        let mut counters = store.data().counters.lock();
        let count = counters.entry(store.data().object.clone()).or_default();
        *count += by;
        Ok((*count,))
    };

    let mut linker = Linker::<GuestData>::new(engine);
    linker
        .instance("oprc:odgm/fields@0.1.2")?
        .func_wrap("increment", increment)?;
    linker.define_unknown_imports_as_traps(component)?;
    linker.instantiate_pre(component)
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Args::parse();
    let engine = engine()?;
    let component = Component::from_binary(&engine, &std::fs::read(&args.component)?)?;
    let Some(increment) = component.get_export_index(None, "increment") else {
        bail!("the component does not export `increment`");
    };

    let log = DB::open_default(args.data_dir.join("log"))?;
    let state = DB::open_default(args.data_dir.join("state"))?;
    let (commits, waiting) = mpsc::channel();
    let runtime = Handle::current();
    std::thread::spawn(move || {
        if let Err(error) = write_commits(&log, &state, &waiting, &runtime) {
            eprintln!("error: {error:#}");
        }
    });

    let server = Server {
        linked: link(&engine, &component)?,
        increment,
        counters: Counters::default(),
        idle: Mutex::default(),
        commits,
    };
    let routes = Router::new()
        .route("/echo", post(async |body: Bytes| body))
        .route("/{instances}/{storage}/{object}", post(serve))
        .with_state(Arc::new(server));

    axum::serve(TcpListener::bind(args.address).await?, routes).await?;
    Ok(())
}
