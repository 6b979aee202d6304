//! Allocates as the `oprc` binary does.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used)]

mod common;

use std::hint::black_box;
use std::sync::{Barrier, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use common::{MIB, resident_bytes};
use oprc_allocator::{Allocator, limit_fragmentation, release_thread_pages};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// mimalloc returns free pages a second later, when it frees others.
fn wait_for_at_most(bytes: usize) {
    let end = Instant::now() + Duration::from_secs(30);
    while resident_bytes() > bytes {
        assert!(Instant::now() < end, "{} MiB", resident_bytes() / MIB);
        drop(black_box(Vec::<u8>::with_capacity(MIB)));
        thread::sleep(Duration::from_millis(20));
    }
}

/// Four sizes for each doubling.
fn sizes(first: usize, doublings: u32) -> impl Iterator<Item = usize> {
    (0..doublings).flat_map(move |doubling| (4..8).map(move |step| (first << doubling) * step / 4))
}

/// Allocates 32 MiB in each of 24 classes, and keeps one block for each page. mimalloc alone then takes over 600 MiB.
fn fragment() -> Vec<Vec<u8>> {
    let small = sizes(256, 3).map(|bytes| (bytes, 64 << 10));
    let medium = sizes(12 << 10, 1).map(|bytes| (bytes, 512 << 10));
    let large = sizes(96 << 10, 2).map(|bytes| (bytes, 4 << 20));
    let mut kept = Vec::new();
    for (bytes, page) in small.chain(medium).chain(large) {
        let blocks: Vec<_> = (0..32 * MIB / bytes)
            .map(|_| black_box(vec![1; bytes]))
            .collect();
        kept.extend(blocks.into_iter().step_by(page / bytes - 1));
    }
    kept
}

/// Leaves gaps in which an allocator with best fit would put small blocks far apart.
fn fragment_best_fit() -> Vec<Vec<u8>> {
    const SMALL: usize = 160;
    let mut kept = Vec::new();
    for bytes in (8_192..).step_by(256).take(24) {
        let block = |bytes| black_box(vec![1; bytes]);
        let (large, separators): (Vec<_>, Vec<_>) = (0..2_000)
            .map(|_| (block(bytes + SMALL), block(bytes)))
            .unzip();
        let mut smaller = Vec::new();
        for gap in large {
            drop(gap);
            smaller.push(block(bytes));
            kept.push(block(SMALL));
        }
        drop((smaller, separators));
    }
    kept
}

fn idle_threads_keep_no_freed_blocks() {
    const THREADS: usize = 8;
    let before = resident_bytes();
    let end = Barrier::new(THREADS + 1);
    let (sender, batches) = mpsc::channel();
    let waited = thread::scope(|scope| {
        for _ in 0..THREADS {
            let work = || {
                // too few to fill a page, which the thread would give up by itself
                let batch =
                    sizes(96 << 10, 2).flat_map(|bytes| vec![vec![1_u8; bytes]; 3 * MIB / bytes]);
                let batch: Vec<_> = batch.collect();
                release_thread_pages();
                sender.send(batch).unwrap();
                end.wait();
            };
            thread::Builder::new()
                .name("idle".into())
                .spawn_scoped(scope, work)
                .unwrap();
        }
        drop(batches.iter().take(THREADS).collect::<Vec<_>>());
        let waited = std::panic::catch_unwind(|| wait_for_at_most(before + 32 * MIB));
        end.wait();
        waited
    });
    waited.unwrap();
}

/// Blocks keep their content and alignment while they move between both heaps.
fn blocks_stay_intact() {
    #[derive(Clone)]
    #[repr(align(256))]
    struct Aligned(u8);

    let work = |seed: u8| {
        let mut blocks = vec![Vec::new(); 2_000];
        for round in 0..20_000 {
            let block = &mut blocks[round * 7 % 2_000];
            assert!(block.iter().all(|&byte| byte == seed));
            let bytes = round * 7_919 % (64 << (round % 13));
            block.resize(bytes, seed);
            block.shrink_to_fit();
            assert!(black_box(vec![0_u8; bytes]).iter().all(|&byte| byte == 0));
        }
        let aligned = vec![Box::new(Aligned(seed)); 20_000];
        let is_intact = |block: &Aligned| {
            std::ptr::from_ref(block).addr().is_multiple_of(256) && block.0 == seed
        };
        assert!(aligned.iter().all(|block| is_intact(black_box(block))));
    };
    thread::scope(|scope| {
        for seed in 1..=4 {
            scope.spawn(move || work(seed));
        }
    });
}

mod long_suite {
    use super::*;

    #[test]
    fn freed_memory_is_used_again_or_returned() {
        idle_threads_keep_no_freed_blocks();

        let before = resident_bytes();
        limit_fragmentation(1_024 * MIB).unwrap();
        let kept = [fragment(), fragment_best_fit()];
        wait_for_at_most(before + 200 * MIB);
        blocks_stay_intact();
        drop(kept);
        wait_for_at_most(before + 100 * MIB);
    }
}
