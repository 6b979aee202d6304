//! Allocates with glibc, as RocksDB does.
#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(clippy::unwrap_used)]

mod common;

use std::hint::black_box;
use std::sync::{Barrier, mpsc};
use std::thread;

use common::{MIB, resident_bytes};

const THREADS: usize = 12;
const CACHE_BYTES: usize = 16 * MIB;
const BLOCK_BYTES: usize = 4_096;

#[test]
fn threads_use_the_free_memory_of_earlier_ones() {
    oprc_allocator::limit_fragmentation(1_024 * MIB).unwrap();
    let before = resident_bytes();
    let end = Barrier::new(THREADS + 1);
    let (sender, finished) = mpsc::channel();
    let used = thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                let blocks = black_box(vec![vec![1_u8; BLOCK_BYTES]; CACHE_BYTES / BLOCK_BYTES]);
                // it keeps the arena from returning the others
                let _highest = blocks.into_iter().max_by_key(Vec::as_ptr);
                sender.send(()).unwrap();
                end.wait();
            });
            finished.recv().unwrap();
        }
        let used = resident_bytes() - before;
        end.wait();
        used
    });
    assert!(used < 3 * CACHE_BYTES, "{} MiB", used / MIB);
}
