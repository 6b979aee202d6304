//! The component store and the cache of compiled code on disk.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_types::error::Code;
use oprc_types::id::Digest;
use oprc_types::limits::{COMPONENT_BYTES_MAX, COMPONENT_CHUNK_BYTES};
use oprc_types::wire::PutChunk;

use super::{Fixture, call_json, class, guest, runtime_in, upload};
use crate::LoadPurpose;

const UNUSED_RETENTION: Duration = Duration::from_hours(1);

fn chunk(whole: &[u8], offset: usize, length: usize) -> PutChunk {
    PutChunk {
        digest: Bytes::copy_from_slice(Digest::of(whole).as_bytes()),
        size: whole.len() as u64,
        offset: offset as u64,
        data: Bytes::copy_from_slice(&whole[offset..offset + length]),
        upload: "u".into(),
    }
}

fn files(dir: &Path) -> Vec<std::path::PathBuf> {
    fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect()
}

#[tokio::test]
async fn component_is_stored_once_it_is_complete() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let whole = [1, 2, 3, 4, 5];
    let digest = Digest::of(&whole);
    assert!(!store.put(chunk(&whole, 0, 2)).await.unwrap().complete);
    assert!(!store.contains(&digest));
    assert!(store.put(chunk(&whole, 2, 3)).await.unwrap().complete);
    assert!(store.contains(&digest));
    assert_eq!(files(&fixture.dir.path().join("components")).len(), 1);
    // a stored component is complete with any chunk
    assert!(store.put(chunk(&whole, 0, 2)).await.unwrap().complete);
}

#[tokio::test]
async fn chunk_out_of_order_is_rejected_and_offset_zero_restarts() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let whole = [1, 2, 3, 4, 5];
    assert_eq!(
        store.put(chunk(&whole, 2, 1)).await.unwrap_err().kind(),
        Code::Invalid
    );
    store.put(chunk(&whole, 0, 2)).await.unwrap();
    assert_eq!(
        store.put(chunk(&whole, 3, 1)).await.unwrap_err().kind(),
        Code::Invalid
    );
    assert_eq!(
        store.put(chunk(&whole, 2, 3)).await.unwrap_err().kind(),
        Code::Invalid,
        "the upload is over"
    );
    store.put(chunk(&whole, 0, 2)).await.unwrap();
    store.put(chunk(&whole, 0, 4)).await.unwrap();
    assert!(store.put(chunk(&whole, 4, 1)).await.unwrap().complete);
}

#[tokio::test]
async fn upload_with_a_wrong_digest_leaves_no_file() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let mut wrong = chunk(&[1, 2, 3], 0, 3);
    wrong.data = Bytes::from_static(&[1, 2, 4]);
    let problem = store.put(wrong).await.unwrap_err();
    assert_eq!(problem.kind(), Code::Invalid);
    assert!(problem.detail.contains("digest"), "{problem}");
    assert!(files(&fixture.dir.path().join("components")).is_empty());
}

#[tokio::test]
async fn oversized_chunk_or_component_is_rejected() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let whole = vec![0; COMPONENT_CHUNK_BYTES + 1];
    let problem = store
        .put(chunk(&whole, 0, COMPONENT_CHUNK_BYTES + 1))
        .await
        .unwrap_err();
    assert_eq!(problem.kind(), Code::PayloadTooLarge);
    let mut first = chunk(&whole, 0, COMPONENT_CHUNK_BYTES);
    first.size = COMPONENT_BYTES_MAX as u64 + 1;
    assert_eq!(
        store.put(first.clone()).await.unwrap_err().kind(),
        Code::PayloadTooLarge
    );
    first.size = COMPONENT_BYTES_MAX as u64;
    assert!(!store.put(first).await.unwrap().complete);
    let mut more = chunk(&[1, 2], 0, 2);
    more.size = 1;
    assert_eq!(store.put(more).await.unwrap_err().kind(), Code::Invalid);
    assert_eq!(
        store.put(chunk(&[1, 2], 0, 0)).await.unwrap_err().kind(),
        Code::Invalid
    );
}

#[tokio::test]
async fn abandoned_uploads_of_clients_do_not_block_fetches() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let piece = |number: u32| PutChunk {
        upload: number.to_string(),
        ..chunk(&[1, 2, 3], 0, 1)
    };
    for number in 0..16 {
        store.put(piece(number)).await.unwrap();
    }
    assert_eq!(
        store.put(piece(16)).await.unwrap_err().kind(),
        Code::Overloaded
    );
    let fetched = store.put_fetched(chunk(&[4, 5], 0, 2)).await;
    assert!(fetched.unwrap().complete);
}

#[tokio::test]
async fn unfinished_upload_is_deleted_at_start() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &[7; 10]).await.unwrap();
    let folder = fixture.dir.path().join("components");
    fs::write(folder.join("upload-0"), b"half").unwrap();
    let again = runtime_in(fixture.dir.path());
    assert_eq!(files(&folder).len(), 1);
    assert!(again.components().contains(&digest));
}

#[tokio::test]
async fn damaged_component_is_detected_and_can_be_restored() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    fs::write(
        fixture
            .dir
            .path()
            .join("components")
            .join(digest.to_string()),
        b"\0asm",
    )
    .unwrap();
    let problem = fixture.load_stored(&digest).await.err().unwrap();
    assert_eq!(problem.kind(), Code::NotFound);
    assert!(problem.detail.contains("is damaged"), "{problem}");
    // the damaged file is deleted, and an upload restores the component
    assert!(!fixture.runtime.components().contains(&digest));
    upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    fixture.load_stored(&digest).await.unwrap();
}

#[tokio::test]
async fn unreadable_component_is_kept_until_an_upload_replaces_it() {
    let fixture = Fixture::new();
    let component = guest("guest_empty");
    let digest = upload(&fixture.runtime, &component).await.unwrap();
    let path = fixture.dir.path().join(format!("components/{digest}"));
    fs::remove_file(&path).unwrap();
    // A read of this regular file fails with EIO, like one of a bad sector.
    std::os::unix::fs::symlink("/proc/self/mem", &path).unwrap();
    let problem = fixture.load_stored(&digest).await.err().unwrap();
    assert_eq!(problem.kind(), Code::NotFound);
    assert!(problem.detail.contains("is damaged"), "{problem}");
    assert!(path.is_file(), "it may be the only copy");
    upload(&fixture.runtime, &component).await.unwrap();
    fixture.load_stored(&digest).await.unwrap();
}

#[tokio::test]
async fn compiled_code_is_private_and_reused() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    fixture.load_stored(&digest).await.unwrap();
    let folder = fixture.dir.path().join("aot");
    let [code] = files(&folder).try_into().unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&folder), mode(&code)), (0o700, 0o600));
    // without the component, only the compiled code can be loaded
    fs::remove_file(
        fixture
            .dir
            .path()
            .join("components")
            .join(digest.to_string()),
    )
    .unwrap();
    let again = runtime_in(fixture.dir.path());
    let component = again
        .load(&digest, &class("Bench"), None, LoadPurpose::Calls)
        .await
        .unwrap();
    assert_eq!(call_json(&component, "add", "[40,2]").await, "42");
}

#[tokio::test]
async fn damaged_code_is_compiled_again() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    fixture.load_stored(&digest).await.unwrap();
    let [code] = files(&fixture.dir.path().join("aot")).try_into().unwrap();
    let code_file = fs::read(&code).unwrap();
    let mut flipped = code_file.clone();
    flipped[code_file.len() / 2] ^= 1;
    for damaged in [
        flipped,
        code_file[..code_file.len() - 1].to_vec(),
        code_file[..10].to_vec(),
        Vec::new(),
    ] {
        fs::remove_file(&code).unwrap(); // a file that a runtime has mapped must not change
        fs::write(&code, damaged).unwrap();
        let component = runtime_in(fixture.dir.path())
            .load(&digest, &class("Bench"), None, LoadPurpose::Calls)
            .await
            .unwrap();
        assert_eq!(call_json(&component, "add", "[40,2]").await, "42");
        assert_eq!(
            fs::read(&code).unwrap(),
            code_file,
            "the code was compiled again"
        );
    }
}

#[tokio::test]
async fn only_unfinished_code_and_code_of_another_engine_are_deleted() {
    let fixture = Fixture::new();
    let folder = fixture.dir.path().join("aot");
    let old = format!("0000000000000000-{}", Digest::of(b"old"));
    let own = [format!("{old}.code"), format!("{old}.1.new")];
    let foreign = ["README.md", "a-b.code", "notes.new"];
    for name in own.iter().map(String::as_str).chain(foreign) {
        fs::write(folder.join(name), b"old").unwrap();
    }
    let _again = runtime_in(fixture.dir.path());
    let mut left = files(&folder);
    left.sort();
    assert_eq!(left, foreign.map(|name| folder.join(name)));
}

#[tokio::test]
async fn concurrent_loads_share_one_component() {
    let fixture = Fixture::new();
    let digest = upload(&fixture.runtime, &guest("guest_empty"))
        .await
        .unwrap();
    let loads = (0..8).map(|_| fixture.load_stored(&digest));
    let components = futures::future::try_join_all(loads).await.unwrap();
    assert!(
        components
            .iter()
            .all(|component| std::sync::Arc::ptr_eq(component, &components[0]))
    );
}

#[tokio::test]
async fn unused_component_is_removed_after_its_retention_unless_renewed() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let components: [&[u8]; 3] = [b"used", b"unused", b"renewed"];
    for whole in components {
        assert!(
            store
                .put(chunk(whole, 0, whole.len()))
                .await
                .unwrap()
                .complete
        );
    }
    let [used, unused, renewed] = components.map(Digest::of);
    let used_by_classes = BTreeSet::from([used]);
    let begin = Instant::now();
    let remove_unused = |now, as_of| {
        store.remove_unused(
            &used_by_classes,
            begin + now,
            begin + as_of,
            UNUSED_RETENTION,
        )
    };
    let moment = Duration::from_secs(1);
    let later = UNUSED_RETENTION * 2;
    assert!(remove_unused(Duration::ZERO, Duration::ZERO).is_empty());
    let before = UNUSED_RETENTION.checked_sub(moment).unwrap();
    assert!(remove_unused(before, before).is_empty());
    assert!(
        remove_unused(later, before).is_empty(),
        "the catalog here may be stale"
    );
    // an upload of a stored component restarts its retention
    assert!(store.put(chunk(b"renewed", 0, 2)).await.unwrap().complete);
    assert_eq!(remove_unused(UNUSED_RETENTION, UNUSED_RETENTION), [unused]);
    assert!(store.contains(&used) && store.contains(&renewed) && !store.contains(&unused));
    assert!(store.renew(&renewed) && !store.renew(&unused));
    assert!(remove_unused(later, later).is_empty());
    assert_eq!(
        remove_unused(later + UNUSED_RETENTION, later + UNUSED_RETENTION),
        [renewed]
    );
    // a removed component can be uploaded again
    assert!(store.put(chunk(b"unused", 0, 6)).await.unwrap().complete);
    assert!(store.contains(&unused) && store.contains(&used));
}

#[tokio::test]
async fn use_of_a_component_restarts_its_retention() {
    let fixture = Fixture::new();
    let store = fixture.runtime.components();
    let digest = Digest::of(b"one");
    store.put(chunk(b"one", 0, 3)).await.unwrap();
    let begin = Instant::now();
    let none = BTreeSet::new();
    let remove_unused = |used: &BTreeSet<Digest>, retentions: u32| {
        let now = begin + UNUSED_RETENTION * retentions;
        store.remove_unused(used, now, now, UNUSED_RETENTION)
    };
    assert!(remove_unused(&none, 0).is_empty());
    assert!(remove_unused(&BTreeSet::from([digest]), 1).is_empty());
    assert!(remove_unused(&none, 1).is_empty());
    assert_eq!(remove_unused(&none, 2), [digest]);
}
