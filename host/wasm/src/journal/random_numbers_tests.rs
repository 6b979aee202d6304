//! Known answers for the random numbers of durable turns and workflows. They also cover the
//! libraries between a seed and what the guest gets.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;
use oprc_primitives::keys::{self, KeyType};
use oprc_types::id::Digest;
use wasmtime_wasi::WasiCtx;
use wasmtime_wasi::p2::bindings::random::insecure::Host as _;
use wasmtime_wasi::p2::bindings::random::insecure_seed::Host as _;

use super::*;
use crate::journal::WorkflowEnvironment;

fn hex(bytes: Result<Vec<u8>>) -> String {
    format!("{:x}", Bytes::from(bytes.unwrap()))
}

#[test]
fn random_numbers_of_a_durable_turn_never_change() {
    let mut builder = WasiCtx::builder();
    seed_random_numbers(&mut builder, std::array::from_fn(|n| (n * n) as u8));
    let mut wasi = builder.build();
    let random = wasi.random();

    assert_eq!(hex(random_bytes(random, 11)), "fb2431142951c3c8e7ac29");
    assert_eq!(random.get_random_u64().unwrap(), 0x08ea_6676_59e2_2629);
    assert_eq!(
        random.get_insecure_random_u64().unwrap(),
        0x9e51_80ce_e8ee_7216
    );
    assert_eq!(hex(random.get_insecure_random_bytes(4)), "3628de35");
    assert_eq!(
        random.insecure_seed().unwrap(),
        (0x20c0_a080_6040_2000, 0x2040_e080_a0c0_2000)
    );
}

#[test]
fn random_numbers_of_a_workflow_never_change() {
    let workflow = WorkflowEnvironment::new("workflow".into(), 0, b"turn", 0);
    let mut builder = WasiCtx::builder();
    workflow.install(&mut builder);
    let mut wasi = builder.build();
    assert_eq!(
        wasi.random().insecure_seed().unwrap(),
        (0x443c_13f0_8f5e_04ca, 0x46fa_63a0_9eea_324b)
    );

    let mut next = || wasi.random().get_random_u64().unwrap();
    assert_eq!(next(), 0xa120_b1b0_cd1a_1352);
    workflow.enter();
    assert_eq!(next(), 0x9d7d_056f_0aa0_a290);
    workflow.pass_wait(3, 0);
    assert_eq!(next(), 0x56a8_9d8b_aab0_0c66);
    workflow.set_in_step(true);
    assert_eq!(next(), 0xcc9b_4792_92ee_d8c2);
}

/// A replay generates its keys again. The search for primes and scalars belongs to libraries, so
/// this is the test that an update of them can fail.
#[test]
fn keys_of_a_seed_never_change() {
    let key = |kind| {
        let key = keys::generate(kind, 1024, &mut ChaCha20Rng::from_seed([7; 32])).unwrap();
        Digest::of(&key.public).to_string()[..16].to_owned()
    };
    let kinds = [
        KeyType::Rsa,
        KeyType::P256,
        KeyType::P384,
        KeyType::P521,
        KeyType::Ed25519,
        KeyType::X25519,
    ];
    assert_eq!(
        kinds.map(key),
        [
            "4105e067b3dd329b",
            "a4aa063476c29839",
            "b684d254c3c1a990",
            "28566e3adc061485",
            "db16b9822ee85f1a",
            "218b745f96b74d29"
        ]
    );
}

#[test]
fn guest_gets_no_more_random_bytes_than_the_limit() {
    let mut wasi = WasiCtx::builder().build();
    assert!(random_bytes(wasi.random(), RANDOM_BYTES_MAX).is_ok());
    assert!(random_bytes(wasi.random(), RANDOM_BYTES_MAX + 1).is_err());
}
