//! What this crate adds to its libraries. The tests of the SDKs compare results with Node.js.

#![allow(clippy::unwrap_used)]

use std::cmp::Ordering;

use chacha20::rand_core::{Rng as _, SeedableRng as _};

use crate::cipher::{Cipher, Ctr, Gcm};
use crate::collation::Collator;
use crate::compression::{Codec, Flush, Format};
use crate::keys::{self, KeyFormat, KeyType};
use crate::signature::Scheme;
use crate::{Error, Random, Result, kdf};

const FORMATS: [Format; 4] = [Format::Deflate, Format::Zlib, Format::Gzip, Format::Brotli];
const KEY: [u8; 16] = [7; 16];

fn random() -> Random {
    Random::from_seed([1; 32])
}

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    random().fill_bytes(&mut bytes);
    bytes
}

fn push(codec: &mut Codec, input: &[u8], flush: Flush) -> Result<Vec<u8>> {
    codec.push(input, flush, 1 << 20, &|| false)
}

fn compress(format: Format, data: &[u8]) -> Vec<u8> {
    push(
        &mut Codec::compressor(format, None).unwrap(),
        data,
        Flush::Finish,
    )
    .unwrap()
}

fn decompress(format: Format, data: &[u8]) -> Result<Vec<u8>> {
    push(&mut Codec::decompressor(format), data, Flush::Finish)
}

#[test]
fn flushed_pieces_can_be_decompressed_at_once() {
    for format in FORMATS {
        let mut compressor = Codec::compressor(format, None).unwrap();
        let mut decompressor = Codec::decompressor(format);
        for piece in [
            noise(1),
            noise(100_000),
            Vec::new(),
            vec![0; 500_000],
            noise(32_768),
        ] {
            let packed = push(&mut compressor, &piece, Flush::Sync).unwrap();
            let chunks = packed.chunks(997);
            let found =
                chunks.flat_map(|chunk| push(&mut decompressor, chunk, Flush::None).unwrap());
            assert!(found.eq(piece), "{format:?}");
        }

        let end = push(&mut compressor, &[], Flush::Finish).unwrap();
        assert_eq!(push(&mut decompressor, &end, Flush::Finish), Ok(Vec::new()));
    }
}

#[test]
fn truncated_or_extended_data_is_an_error() {
    for format in FORMATS {
        let mut packed = compress(format, &noise(40));
        assert_eq!(decompress(format, &packed), Ok(noise(40)));
        for length in 0..packed.len() {
            assert!(
                decompress(format, &packed[..length]).is_err(),
                "{format:?} {length}"
            );
        }

        packed.push(1);
        assert!(decompress(format, &packed).is_err(), "{format:?}");
    }
}

#[test]
fn gzip_reads_all_members() {
    let members = [b"a", b"b"].map(|data| compress(Format::Gzip, data));
    assert_eq!(decompress(Format::Gzip, &members.concat()).unwrap(), b"ab");
}

#[test]
fn codec_stops_at_its_limits() {
    for format in FORMATS {
        let bomb = compress(format, &vec![0; 2 << 20]);
        assert!(matches!(decompress(format, &bomb), Err(Error::TooLarge(_))));

        let late = Codec::decompressor(format).push(&bomb, Flush::Finish, usize::MAX, &|| true);
        assert!(matches!(late, Err(Error::TooLarge(_))));
    }
}

#[test]
fn work_without_an_end_is_refused() {
    for error in [
        kdf::pbkdf2("sha256", b"", b"", u32::MAX, 32).err(),
        kdf::pbkdf2("sha256", b"", b"", 1_000_000, 1024).err(),
        kdf::pbkdf2("sha256", b"", &noise(1 << 20), 1, 32).err(),
        kdf::hkdf("sha256", b"", b"", b"", u32::MAX).err(),
        kdf::Scrypt::new(1 << 31, 8, 1).err(),
        kdf::Scrypt::new(2, u32::MAX, u32::MAX).err(),
    ] {
        assert!(matches!(error, Some(Error::TooLarge(_))), "{error:?}");
    }
    assert!(keys::generate(KeyType::Rsa, 16_384, &mut random()).is_err());
}

#[test]
fn counter_wraps_within_its_bits_and_never_repeats() {
    let keystream = |first: u128, offset, length| {
        let counter = first.to_be_bytes().to_vec();
        Cipher::AesCtr(Ctr { counter, bits: 2 }).apply_keystream(&KEY, offset, vec![0; length])
    };
    let blocks = [7, 4, 5, 6]
        .map(|counter| keystream(counter, 0, 16).unwrap())
        .concat();

    for offset in 0..64 {
        assert_eq!(
            keystream(7, offset as u32, 64 - offset).unwrap(),
            blocks[offset..]
        );
    }
    assert!(keystream(7, 1, 64).is_err());
}

#[test]
fn gcm_detects_each_change_with_each_length_of_iv_and_tag() {
    for (iv_bytes, tag_bytes) in [(12, 16), (16, 12), (32, 4)] {
        let gcm = || {
            Cipher::AesGcm(Gcm {
                iv: noise(iv_bytes),
                additional_data: noise(3),
                tag_bytes,
            })
        };
        let sealed = gcm().encrypt(&KEY, noise(40), &mut random()).unwrap();
        assert_eq!(
            gcm().decrypt(&KEY, sealed.clone(), &mut random()),
            Ok(noise(40))
        );

        let piece = gcm().apply_keystream(&KEY, 19, sealed[19..40].to_vec());
        assert_eq!(piece.unwrap(), noise(40)[19..]);

        for index in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[index] ^= 1;
            assert!(gcm().decrypt(&KEY, changed, &mut random()).is_err());
            assert!(
                gcm()
                    .decrypt(&KEY, sealed[..index].to_vec(), &mut random())
                    .is_err()
            );
        }
    }
}

#[test]
fn key_depends_on_the_seed_and_survives_each_format() {
    for kind in KeyType::ALL {
        let key = keys::generate(kind, 1024, &mut random()).unwrap();
        assert!(key == keys::generate(kind, 1024, &mut random()).unwrap());
        assert!(key != keys::generate(kind, 1024, &mut Random::from_seed([2; 32])).unwrap());

        let special: &[_] = match kind {
            KeyType::Rsa => &[KeyFormat::Pkcs1Private, KeyFormat::Pkcs1Public],
            KeyType::Ed25519 | KeyType::X25519 => &[KeyFormat::Raw],
            _ => &[KeyFormat::Raw, KeyFormat::Sec1],
        };
        for &format in special
            .iter()
            .chain(&[KeyFormat::Pkcs8, KeyFormat::Spki, KeyFormat::Jwk])
        {
            let data = keys::export(format, &key).unwrap();
            let imported = keys::import(format, &data, Some(kind)).unwrap();
            assert_eq!(imported.public, key.public, "{kind} {format:?}");
            assert_eq!(keys::export(format, &imported).unwrap(), data);

            // a damaged key may be valid, but must not cause a panic
            for index in 0..data.len() {
                let mut damaged = data.clone();
                damaged[index] = 0;
                drop(keys::import(format, &damaged, Some(kind)));
            }
        }
    }
}

#[test]
fn signature_needs_its_data_and_its_type_of_key() {
    let hash = || "sha256".to_owned();
    let other = keys::generate(KeyType::X25519, 0, &mut random()).unwrap();
    for (kind, scheme) in [
        (KeyType::Rsa, Scheme::RsaPkcs1 { hash: hash() }),
        (
            KeyType::Rsa,
            Scheme::RsaPss {
                hash: hash(),
                salt_bytes: None,
            },
        ),
        (
            KeyType::P256,
            Scheme::Ecdsa {
                hash: hash(),
                is_der: true,
            },
        ),
        (
            KeyType::P521,
            Scheme::Ecdsa {
                hash: hash(),
                is_der: false,
            },
        ),
        (KeyType::Ed25519, Scheme::Ed25519),
    ] {
        let key = keys::generate(kind, 1024, &mut random()).unwrap();
        let signature = scheme
            .sign(&key.private.unwrap(), b"a", &mut random())
            .unwrap();

        assert_eq!(scheme.verify(&key.public, b"a", &signature), Ok(true));
        assert_eq!(scheme.verify(&key.public, b"b", &signature), Ok(false));
        assert_eq!(scheme.verify(&key.public, b"a", &signature[1..]), Ok(false));
        assert!(scheme.verify(&other.public, b"a", &signature).is_err());
    }
}

#[test]
fn locale_carries_the_options_of_its_order() {
    for (locale, left, right, order) in [
        ("de", "ä", "z", Ordering::Less),
        ("sv", "ä", "z", Ordering::Greater),
        ("en-u-kn", "10", "9", Ordering::Greater),
        ("en-u-ks-level1", "a", "Á", Ordering::Equal),
        ("en-u-kc-true-ks-level1", "a", "Á", Ordering::Less),
        ("en-u-ka-shifted", "a-b", "ab", Ordering::Equal),
    ] {
        let collator = Collator::new(locale.to_owned()).unwrap();
        assert_eq!(collator.compare(left, right), order, "{locale}");
    }
    assert!(Collator::new("en-u-ks-level9".to_owned()).is_err());
}

#[test]
fn combining_marks_are_ordered_in_groups_of_thirty() {
    let collator = Collator::new("en".to_owned()).unwrap();
    for mark in ["\u{301}", "\u{f71}", "\u{f73}"] {
        let is_reordered = |count| {
            let marks = mark.repeat(count);
            let order = collator.compare(&format!("a{marks}\u{334}"), &format!("a\u{334}{marks}"));
            order.is_eq()
        };
        assert!(is_reordered(29) && !is_reordered(30), "{mark:?}");

        let marks = mark.repeat(1_000);
        let order = collator.compare(&format!("A{marks}y"), &format!("a{marks}z"));
        assert_eq!(order, Ordering::Less);
    }
}
