"""Mutual TLS from the mesh secret alone, as in `derived_certificates.rs` of the crate `mesh`."""

import base64
import hmac
from datetime import UTC, datetime

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

# All members of a mesh must agree on these two.
_KEY_LABEL = b"oprc mesh certificate authority 1"
_AUTHORITY = "CN=oprc mesh authority"


def tls_settings(secret: str) -> dict[str, object]:
    """Returns Zenoh's settings below `transport/link/tls`. They contain a private key."""
    seed = hmac.digest(secret.encode(), _KEY_LABEL, "sha256")
    authority = Ed25519PrivateKey.from_private_bytes(seed)
    own = Ed25519PrivateKey.generate()
    own_pem = own.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())

    return {
        "enable_mtls": True,
        "verify_name_on_connect": True,
        "root_ca_certificate_base64": _certificate(_AUTHORITY, authority, authority),
        "connect_certificate_base64": _certificate("CN=oprc mesh worker", own, authority),
        "connect_private_key_base64": base64.b64encode(own_pem).decode(),
    }


def _certificate(subject: str, key: Ed25519PrivateKey, authority: Ed25519PrivateKey) -> str:
    """It does not expire, so that clocks do not matter."""
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name.from_rfc4514_string(subject))
        .issuer_name(x509.Name.from_rfc4514_string(_AUTHORITY))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime(1975, 1, 1, tzinfo=UTC))
        .not_valid_after(datetime(4096, 1, 1, tzinfo=UTC))
        .add_extension(x509.BasicConstraints(ca=key is authority, path_length=None), critical=True)
    )
    return base64.b64encode(builder.sign(authority, None).public_bytes(Encoding.PEM)).decode()
