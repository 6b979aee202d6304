//! JSON Web Keys, with the members of RFC 7518 and RFC 8037.

use base64::Engine as _;
use base64::alphabet::URL_SAFE;
use base64::engine::general_purpose::NO_PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose};
use rsa::pkcs1::der::asn1::Uint;
use rsa::pkcs1::der::{Decode as _, Encode as _};
use rsa::pkcs1::{RsaPrivateKeyOwned, RsaPrivateKeyRef, RsaPublicKeyOwned, RsaPublicKeyRef};
use serde_json::{Map, Value};

use super::key::{Key, KeyType, unwrapped_private, unwrapped_public};
use super::operations::{from_point, from_secret, secret};
use super::rsa_keys;
use crate::error::{Result, invalid_key};

/// Some identity providers publish keys with padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    NO_PAD.with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// In SEC 1, the first byte of a point that has both coordinates.
const UNCOMPRESSED: u8 = 4;

#[derive(Default)]
struct Jwk(Map<String, Value>);

pub(super) fn import(json: &[u8]) -> Result<Key> {
    let members = serde_json::from_slice(json);
    let jwk = Jwk(members.map_err(|_| invalid_key("it is not a JSON object"))?);
    if jwk.text("kty")? == family(KeyType::Rsa) {
        jwk.rsa_key()
    } else {
        jwk.curve_key()
    }
}

pub(super) fn export(key: &Key) -> Result<Vec<u8>> {
    let mut jwk = Jwk::default();
    jwk.set_text("kty", family(key.kind));
    if key.kind == KeyType::Rsa {
        jwk.set_rsa_key(key)?;
    } else {
        jwk.set_curve_key(key)?;
    }
    Ok(Value::Object(jwk.0).to_string().into_bytes())
}

/// The member `kty`.
fn family(kind: KeyType) -> &'static str {
    match kind {
        KeyType::Rsa => "RSA",
        KeyType::P256 | KeyType::P384 | KeyType::P521 => "EC",
        KeyType::Ed25519 | KeyType::X25519 => "OKP",
    }
}

impl Jwk {
    fn text(&self, name: &str) -> Result<&str> {
        let text = self.0.get(name).and_then(Value::as_str);
        text.ok_or_else(|| invalid_key(format!("the JWK has no string `{name}`")))
    }

    fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        let bytes = BASE64.decode(self.text(name)?);
        bytes.map_err(|_| invalid_key(format!("`{name}` of the JWK is not base64url")))
    }

    fn integer(&self, name: &str) -> Result<Uint> {
        Uint::new(&self.bytes(name)?).map_err(invalid_key)
    }

    fn is_private(&self) -> bool {
        self.0.contains_key("d")
    }

    fn rsa_key(&self) -> Result<Key> {
        let modulus = self.integer("n")?;
        let public_exponent = self.integer("e")?;
        if !self.is_private() {
            let public = RsaPublicKeyOwned {
                modulus,
                public_exponent,
            };
            return rsa_keys::import_public(&public.to_der().map_err(invalid_key)?);
        }

        let private = RsaPrivateKeyOwned {
            modulus,
            public_exponent,
            private_exponent: self.integer("d")?,
            prime1: self.integer("p")?,
            prime2: self.integer("q")?,
            exponent1: self.integer("dp")?,
            exponent2: self.integer("dq")?,
            coefficient: self.integer("qi")?,
            other_prime_infos: None,
        };
        rsa_keys::import_private(&private.to_der().map_err(invalid_key)?)
    }

    fn curve_key(&self) -> Result<Key> {
        let name = self.text("crv")?;
        let kind = KeyType::ALL
            .into_iter()
            .find(|kind| kind.to_string() == name);
        let kind = kind.ok_or_else(|| KeyType::unknown(name))?;
        if self.text("kty")? != family(kind) {
            return Err(invalid_key("`kty` of the JWK does not fit its curve"));
        }

        let point = match family(kind) {
            "EC" => [vec![UNCOMPRESSED], self.bytes("x")?, self.bytes("y")?].concat(),
            _ => self.bytes("x")?,
        };
        let declared = from_point(kind, &point)?;
        if !self.is_private() {
            return Ok(declared);
        }

        let pair = from_secret(kind, &self.bytes("d")?)?;
        if pair.public != declared.public {
            return Err(invalid_key("`d` of the JWK belongs to another public key"));
        }
        Ok(pair)
    }

    fn set_text(&mut self, name: &str, text: &str) {
        self.0.insert(name.to_owned(), text.into());
    }

    fn set_bytes(&mut self, name: &str, bytes: &[u8]) {
        self.set_text(name, &BASE64.encode(bytes));
    }

    fn set_rsa_key(&mut self, key: &Key) -> Result<()> {
        let public =
            RsaPublicKeyRef::from_der(unwrapped_public(&key.public)?).map_err(invalid_key)?;
        self.set_bytes("n", public.modulus.as_bytes());
        self.set_bytes("e", public.public_exponent.as_bytes());

        if let Some(pkcs8) = &key.private {
            let private =
                RsaPrivateKeyRef::from_der(unwrapped_private(pkcs8)?).map_err(invalid_key)?;
            self.set_bytes("d", private.private_exponent.as_bytes());
            self.set_bytes("p", private.prime1.as_bytes());
            self.set_bytes("q", private.prime2.as_bytes());
            self.set_bytes("dp", private.exponent1.as_bytes());
            self.set_bytes("dq", private.exponent2.as_bytes());
            self.set_bytes("qi", private.coefficient.as_bytes());
        }
        Ok(())
    }

    fn set_curve_key(&mut self, key: &Key) -> Result<()> {
        self.set_text("crv", &key.kind.to_string());
        match (family(key.kind), unwrapped_public(&key.public)?) {
            ("EC", [UNCOMPRESSED, coordinates @ ..]) => {
                let (x, y) = coordinates.split_at(coordinates.len() / 2);
                self.set_bytes("x", x);
                self.set_bytes("y", y);
            }
            ("EC", _) => return Err(invalid_key("its point is compressed; import it first")),
            (_, point) => self.set_bytes("x", point),
        }

        if let Some(pkcs8) = &key.private {
            self.set_bytes("d", &secret(key.kind, pkcs8)?);
        }
        Ok(())
    }
}
