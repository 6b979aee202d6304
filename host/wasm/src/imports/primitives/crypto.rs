//! Implements `oprc:primitives/crypto`.

use std::sync::Arc;

use oprc_primitives::cipher::{Cbc, Cipher, Ctr, Gcm};
use oprc_primitives::keys::{self, Key, KeyFormat, KeyType};
use oprc_primitives::signature::Scheme;
use oprc_primitives::{Error, hash, kdf};
use oprc_types::limits::MIB;
use wasmtime::Result;
use wasmtime::component::Resource;

use super::compute::{Cost, Reply};
use crate::imports::bindings::primitives::SharedHasher;
use crate::imports::bindings::primitives::oprc::primitives::crypto as wit;
use crate::instance::StoreData;

/// A key derivation with fewer samples takes a few milliseconds, so its time is not estimated.
const SAMPLES_MIN: u32 = 8;

type Bytes = Vec<u8>;
type Handle = Resource<SharedHasher>;

impl wit::HostHasher for StoreData {
    async fn update(&mut self, hasher: Handle, data: Bytes) -> Result<()> {
        let hasher = Arc::clone(self.table.get(&hasher)?);
        let cost = Cost::Linear(data.len());
        let work = move || {
            hasher.lock().add(&data);
            Ok(())
        };
        Ok(self.compute(cost, work).await??)
    }

    async fn digest(&mut self, hasher: Handle) -> Result<Bytes> {
        Ok(self.table.get(&hasher)?.lock().result())
    }

    async fn copy(&mut self, hasher: Handle) -> Result<Handle> {
        let copy = self.table.get(&hasher)?.lock().copy();
        Ok(self.table.push(SharedHasher::new(copy.into()))?)
    }

    async fn drop(&mut self, hasher: Handle) -> Result<()> {
        self.table.delete(hasher)?;
        Ok(())
    }
}

impl wit::Host for StoreData {
    async fn digest(&mut self, hash: String, key: Option<Bytes>, data: Bytes) -> Reply<Bytes> {
        let cost = Cost::Linear(key.as_ref().map_or(0, Vec::len) + data.len());
        let work = move || hash::digest(&hash, key.as_deref(), &data);
        self.compute(cost, work).await
    }

    async fn new_hasher(&mut self, hash: String, key: Option<Bytes>) -> Reply<Handle> {
        let cost = Cost::Linear(key.as_ref().map_or(0, Vec::len));
        let work = move || hash::hasher(&hash, key.as_deref());
        match self.compute(cost, work).await? {
            Ok(hasher) => Ok(Ok(self.table.push(SharedHasher::new(hasher.into()))?)),
            Err(error) => Ok(Err(error)),
        }
    }

    async fn hkdf(
        &mut self,
        hash: String,
        key: Bytes,
        salt: Bytes,
        info: Bytes,
        length: u32,
    ) -> Reply<Bytes> {
        let cost = Cost::High(key.len());
        let work = move || kdf::hkdf(&hash, &key, &salt, &info, length);
        self.compute(cost, work).await
    }

    async fn pbkdf2(
        &mut self,
        hash: String,
        password: Bytes,
        salt: Bytes,
        iterations: u32,
        length: u32,
    ) -> Reply<Bytes> {
        let samples = kdf::pbkdf2_samples(&hash, iterations, length).unwrap_or(0);
        if samples >= SAMPLES_MIN {
            let hash = hash.clone();
            self.check_time_for(samples, 0, move || kdf::pbkdf2_sample(&hash))
                .await?;
        }

        let cost = Cost::High(password.len());
        let work = move || kdf::pbkdf2(&hash, &password, &salt, iterations, length);
        self.compute(cost, work).await
    }

    async fn scrypt(
        &mut self,
        password: Bytes,
        salt: Bytes,
        n: u32,
        r: u32,
        p: u32,
        length: u32,
    ) -> Reply<Bytes> {
        let scrypt = match kdf::Scrypt::new(n, r, p) {
            Ok(scrypt) => scrypt,
            Err(error) => return Ok(Err(error.into())),
        };
        let needed = scrypt.memory_bytes() / MIB;
        let limit = self.memory.mib_max();
        if needed > limit {
            let message = format!(
                "scrypt needs {needed} MiB, more than memory_mib = {limit}; raise it in the \
                 manifest, or lower N and raise p"
            );
            return Ok(Err(Error::TooLarge(message).into()));
        }

        if scrypt.samples() >= SAMPLES_MIN {
            self.check_time_for(scrypt.samples(), MIB, kdf::Scrypt::sample)
                .await?;
        }

        let cost = Cost::High(scrypt.memory_bytes() + password.len());
        let work = move || scrypt.derive(&password, &salt, length);
        self.compute(cost, work).await
    }

    async fn encrypt(&mut self, cipher: wit::Cipher, key: Bytes, data: Bytes) -> Reply<Bytes> {
        let cost = cipher_cost(&cipher, &data);
        let mut random = self.seeded_random()?;
        let work = move || Cipher::from(cipher).encrypt(&key, data, &mut random);
        self.compute(cost, work).await
    }

    async fn decrypt(&mut self, cipher: wit::Cipher, key: Bytes, data: Bytes) -> Reply<Bytes> {
        let cost = cipher_cost(&cipher, &data);
        let mut random = self.seeded_random()?;
        let work = move || Cipher::from(cipher).decrypt(&key, data, &mut random);
        self.compute(cost, work).await
    }

    async fn apply_keystream(
        &mut self,
        cipher: wit::Cipher,
        key: Bytes,
        offset: u32,
        data: Bytes,
    ) -> Reply<Bytes> {
        let cost = cipher_cost(&cipher, &data);
        let work = move || Cipher::from(cipher).apply_keystream(&key, offset, data);
        self.compute(cost, work).await
    }

    async fn generate_key(&mut self, kind: wit::KeyType, bits: u32) -> Reply<wit::Key> {
        let mut random = self.seeded_random()?;
        let work = move || keys::generate(kind.into(), bits, &mut random).map(Into::into);
        self.compute(Cost::High(0), work).await
    }

    async fn import_key(
        &mut self,
        format: wit::KeyFormat,
        data: Bytes,
        expected: Option<wit::KeyType>,
    ) -> Reply<wit::Key> {
        let cost = Cost::High(data.len());
        let expected = expected.map(KeyType::from);
        let work = move || keys::import(format.into(), &data, expected).map(Into::into);
        self.compute(cost, work).await
    }

    async fn export_key(&mut self, format: wit::KeyFormat, key: wit::Key) -> Reply<Bytes> {
        let key = Key {
            kind: key.key_type.into(),
            public: key.public_key,
            private: key.private_key,
        };
        let work = move || keys::export(format.into(), &key);
        self.compute(Cost::High(0), work).await
    }

    async fn sign(&mut self, scheme: wit::Scheme, key: Bytes, data: Bytes) -> Reply<Bytes> {
        let cost = Cost::High(data.len());
        let mut random = self.seeded_random()?;
        let work = move || Scheme::from(scheme).sign(&key, &data, &mut random);
        self.compute(cost, work).await
    }

    async fn verify(
        &mut self,
        scheme: wit::Scheme,
        key: Bytes,
        data: Bytes,
        signature: Bytes,
    ) -> Reply<bool> {
        let cost = Cost::High(data.len());
        let work = move || Scheme::from(scheme).verify(&key, &data, &signature);
        self.compute(cost, work).await
    }

    async fn diffie_hellman(&mut self, private: Bytes, public: Bytes) -> Reply<Bytes> {
        let work = move || keys::diffie_hellman(&private, &public);
        self.compute(Cost::High(0), work).await
    }
}

fn cipher_cost(cipher: &wit::Cipher, data: &[u8]) -> Cost {
    match cipher {
        wit::Cipher::RsaOaep(oaep) => Cost::High(oaep.label.len() + data.len()),
        wit::Cipher::AesGcm(gcm) => Cost::Linear(gcm.additional_data.len() + data.len()),
        _ => Cost::Linear(data.len()),
    }
}

impl From<wit::Cipher> for Cipher {
    fn from(cipher: wit::Cipher) -> Self {
        match cipher {
            wit::Cipher::AesCbc(wit::Cbc { iv, padding }) => Self::AesCbc(Cbc { iv, padding }),
            wit::Cipher::AesCtr(wit::Ctr { counter, bits }) => Self::AesCtr(Ctr { counter, bits }),
            wit::Cipher::AesGcm(gcm) => Self::AesGcm(Gcm {
                iv: gcm.iv,
                additional_data: gcm.additional_data,
                tag_bytes: gcm.tag_bytes,
            }),
            wit::Cipher::AesKw => Self::AesKw,
            wit::Cipher::RsaOaep(wit::Oaep { hash, label }) => Self::RsaOaep { hash, label },
        }
    }
}

impl From<wit::Scheme> for Scheme {
    fn from(scheme: wit::Scheme) -> Self {
        match scheme {
            wit::Scheme::RsaPkcs1(hash) => Self::RsaPkcs1 { hash },
            wit::Scheme::RsaPss(wit::Pss { hash, salt_bytes }) => Self::RsaPss { hash, salt_bytes },
            wit::Scheme::Ecdsa(hash) => Self::Ecdsa {
                hash,
                is_der: false,
            },
            wit::Scheme::EcdsaDer(hash) => Self::Ecdsa { hash, is_der: true },
            wit::Scheme::Ed25519 => Self::Ed25519,
        }
    }
}

impl From<Key> for wit::Key {
    fn from(key: Key) -> Self {
        Self {
            key_type: key.kind.into(),
            public_key: key.public,
            private_key: key.private,
        }
    }
}

impl From<wit::KeyType> for KeyType {
    fn from(kind: wit::KeyType) -> Self {
        match kind {
            wit::KeyType::Rsa => Self::Rsa,
            wit::KeyType::P256 => Self::P256,
            wit::KeyType::P384 => Self::P384,
            wit::KeyType::P521 => Self::P521,
            wit::KeyType::Ed25519 => Self::Ed25519,
            wit::KeyType::X25519 => Self::X25519,
        }
    }
}

impl From<KeyType> for wit::KeyType {
    fn from(kind: KeyType) -> Self {
        match kind {
            KeyType::Rsa => Self::Rsa,
            KeyType::P256 => Self::P256,
            KeyType::P384 => Self::P384,
            KeyType::P521 => Self::P521,
            KeyType::Ed25519 => Self::Ed25519,
            KeyType::X25519 => Self::X25519,
        }
    }
}

impl From<wit::KeyFormat> for KeyFormat {
    fn from(format: wit::KeyFormat) -> Self {
        match format {
            wit::KeyFormat::Pkcs8 => Self::Pkcs8,
            wit::KeyFormat::Spki => Self::Spki,
            wit::KeyFormat::Pkcs1Private => Self::Pkcs1Private,
            wit::KeyFormat::Pkcs1Public => Self::Pkcs1Public,
            wit::KeyFormat::Sec1 => Self::Sec1,
            wit::KeyFormat::Certificate => Self::Certificate,
            wit::KeyFormat::Jwk => Self::Jwk,
            wit::KeyFormat::Raw => Self::Raw,
        }
    }
}
