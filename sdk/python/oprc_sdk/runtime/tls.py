"""The module `_ssl` of a class, on which the module `ssl` is built.

The interpreter has no OpenSSL. A context collects settings, with which the host runs a session.
"""

import base64
import os
from typing import Any, Self

from oprc_sdk.runtime import tcp
from oprc_sdk.runtime.bundle import PROJECT
from oprc_sdk.runtime.refusals import ONLY_TCP_CLIENTS, refusal
from oprc_sdk.runtime.tls_session import (  # noqa: F401 (`ssl` imports the errors from here)
    ERROR_NUMBERS,
    MemoryBIO,
    MemoryWire,
    Session,
    SocketWire,
    SSLCertVerificationError,
    SSLEOFError,
    SSLError,
    SSLWantReadError,
    SSLWantWriteError,
)

# urllib3 refuses older versions, and warns about other names
OPENSSL_VERSION = "OpenSSL is replaced by the host"
OPENSSL_VERSION_INFO = _OPENSSL_API_VERSION = (3, 0, 0, 0, 0)
OPENSSL_VERSION_NUMBER = 0x30000000
_DEFAULT_CIPHERS = "DEFAULT"
HAS_ALPN = HAS_ECDH = HAS_SNI = HAS_TLSv1_2 = HAS_TLSv1_3 = True
HAS_NPN = HAS_PHA = HAS_PSK = HAS_SSLv2 = HAS_SSLv3 = HAS_TLSv1 = HAS_TLSv1_1 = False
HOSTFLAG_NEVER_CHECK_SUBJECT = 0x20

CERT_NONE, CERT_OPTIONAL, CERT_REQUIRED = range(3)
PROTOCOL_TLS, PROTOCOL_TLSv1, PROTOCOL_TLSv1_1, PROTOCOL_TLSv1_2 = range(2, 6)
PROTOCOL_TLS_CLIENT = 16
PROTOCOL_TLS_SERVER = 17
PROTO_MINIMUM_SUPPORTED = -2
PROTO_MAXIMUM_SUPPORTED = -1
PROTO_SSLv3, PROTO_TLSv1, PROTO_TLSv1_1, PROTO_TLSv1_2, PROTO_TLSv1_3 = range(0x300, 0x305)
OP_NO_TLSv1_2 = 1 << 27
OP_NO_TLSv1_3 = 1 << 29
VERIFY_CRL_CHECK_LEAF = 0x4
VERIFY_CRL_CHECK_CHAIN = 0xC
globals().update({f"SSL_ERROR_{name}": number for name, number in ERROR_NUMBERS.items()})

# Clients set these, and the host has no such choices.
OP_ALL = OP_NO_COMPRESSION = OP_NO_RENEGOTIATION = OP_NO_TICKET = 0
OP_NO_SSLv2 = OP_NO_SSLv3 = OP_NO_TLSv1 = OP_NO_TLSv1_1 = 0
VERIFY_DEFAULT = VERIFY_X509_PARTIAL_CHAIN = VERIFY_X509_STRICT = VERIFY_X509_TRUSTED_FIRST = 0

# Clients name these, and never get an instance.
SSLSession = type("SSLSession", (), {})
SSLSyscallError = type("SSLSyscallError", (SSLError,), {})
SSLZeroReturnError = type("SSLZeroReturnError", (SSLError,), {})

RAND_bytes = os.urandom
RAND_add = RAND_status = nid2obj = refusal(SSLError, "a class has no OpenSSL")

_VERSIONS = {"TLSv1.2": (PROTO_TLSv1_2, OP_NO_TLSv1_2), "TLSv1.3": (PROTO_TLSv1_3, OP_NO_TLSv1_3)}
_PURPOSES = {"1.3.6.1.5.5.7.3.1": (129, "serverAuth"), "1.3.6.1.5.5.7.3.2": (130, "clientAuth")}
# The host needs a name also if it checks none. For an address it sends no SNI.
_NO_NAME = "0.0.0.0"


def txt2obj(oid: str, name: bool = False) -> tuple[int, str, str, str]:
    """Describes a member of `ssl.Purpose`."""
    number, label = _PURPOSES[oid]
    return number, label, label, oid


def get_default_verify_paths() -> tuple[str, str, str, str]:
    """The authorities of the host are in no file of a class."""
    return "SSL_CERT_FILE", "/no-file", "SSL_CERT_DIR", "/no-folder"


class _SSLContext:
    """The base of `ssl.SSLContext`, which wraps the descriptors of these slots in properties."""

    __slots__ = (
        "__dict__",
        "maximum_version",
        "minimum_version",
        "options",
        "protocol",
        "verify_flags",
        "verify_mode",
    )
    maximum_version: int
    minimum_version: int
    options: int
    verify_flags: int
    verify_mode: int

    post_handshake_auth = None
    _host_flags = HOSTFLAG_NEVER_CHECK_SUBJECT
    _checks_hostname = False
    _trusts_system = False
    _authorities = ""
    _identity: tuple[str, str] | None = None
    _protocols: tuple[str, ...] = ()

    def __new__(cls, protocol: int) -> Self:
        self = super().__new__(cls)
        # The property of the subclass is read-only.
        vars(_SSLContext)["protocol"].__set__(self, protocol)
        self.minimum_version = PROTO_TLSv1_2
        self.maximum_version = PROTO_MAXIMUM_SUPPORTED
        self.options = self.verify_flags = 0
        self.verify_mode = CERT_NONE
        self.check_hostname = protocol == PROTOCOL_TLS_CLIENT
        return self

    @property
    def check_hostname(self) -> bool:
        return self._checks_hostname

    @check_hostname.setter
    def check_hostname(self, value: bool) -> None:
        self._checks_hostname = bool(value)
        if value and self.verify_mode == CERT_NONE:
            self.verify_mode = CERT_REQUIRED

    def set_default_verify_paths(self) -> None:
        self._trusts_system = True

    def load_verify_locations(
        self, cafile: Any = None, capath: Any = None, cadata: Any = None
    ) -> None:
        if capath:
            raise SSLError("a class has no folders of certificates; pass cafile or cadata")
        if cafile and _has_public_authorities(cafile):
            self._trusts_system = True
        elif cafile:
            self._authorities += _text_of(cafile) + "\n"
        if cadata:
            self._authorities += (cadata if isinstance(cadata, str) else _pem(cadata)) + "\n"

    def load_cert_chain(self, certfile: Any, keyfile: Any = None, password: Any = None) -> None:
        key = _text_of(keyfile or certfile)
        if "ENCRYPTED" in key:
            raise SSLError("a class cannot use a key with a password; decrypt it first")
        self._identity = (_text_of(certfile), key)

    def set_ciphers(self, ciphers: str) -> None:
        """The host chooses the ciphers."""

    def _set_alpn_protocols(self, encoded: bytes) -> None:
        """Each name follows a byte with its length."""
        self._protocols = ()
        while encoded:
            end = 1 + encoded[0]
            self._protocols += (encoded[1:end].decode(),)
            encoded = encoded[end:]

    def _wrap_socket(
        self, sock: Any, server_side: bool, server_hostname: str | None = None, **_: Any
    ) -> Session:
        if server_side:
            raise SSLError(ONLY_TCP_CLIENTS)
        return Session(self, server_hostname, SocketWire(sock))

    def _wrap_bio(
        self,
        incoming: MemoryBIO,
        outgoing: MemoryBIO,
        server_side: bool,
        server_hostname: str | None = None,
        **_: Any,
    ) -> Session:
        if server_side:
            raise SSLError(ONLY_TCP_CLIENTS)
        return Session(self, server_hostname, MemoryWire(incoming, outgoing))

    def host_options(self, name: str | None) -> Any:
        """Returns the record `options` for a session with the server of this name."""
        tls = tcp.interfaces().tls
        if self.verify_flags & VERIFY_CRL_CHECK_CHAIN:
            raise SSLError("a class cannot check revocation lists; clear these verify_flags")

        if self.check_hostname:
            if not name or self.verify_mode == CERT_NONE:
                raise ValueError("check_hostname needs a server_hostname, and excludes CERT_NONE")
            verification = tls.Verification.FULL
        elif self.verify_mode == CERT_NONE:
            verification = tls.Verification.DISABLED
        else:
            verification = tls.Verification.AUTHORITY

        return tls.Options(
            server_name=name or _NO_NAME,
            verification=verification,
            system_authorities=self._trusts_system,
            authorities=self._authorities,
            identity=self._identity and tls.Identity(*self._identity),
            protocols=list(self._protocols),
        )

    def check_version(self, name: str) -> None:
        """Raises an error if the settings exclude the version that a handshake has chosen."""
        version, exclusion = _VERSIONS[name]
        bounds = {PROTO_MINIMUM_SUPPORTED: PROTO_TLSv1_2, PROTO_MAXIMUM_SUPPORTED: PROTO_TLSv1_3}
        lowest = bounds.get(self.minimum_version, self.minimum_version)
        highest = bounds.get(self.maximum_version, self.maximum_version)
        if self.options & exclusion or not lowest <= version <= highest:
            raise SSLError(
                f"the server has chosen {name}, which the context excludes; "
                "a class always offers TLS 1.2 and 1.3"
            )

    def check_for_http(self) -> None:
        """Raises an error for certificates, because `wasi:http` would not use them."""
        if self._authorities:
            raise SSLError(
                "an HTTP client cannot choose the certificates that it trusts; "
                "the operator sets SSL_CERT_FILE for the host"
            )
        if self._identity:
            raise SSLError("an HTTP client cannot use client certificates")


def _has_public_authorities(file: Any) -> bool:
    """certifi and other installed packages have them as `cacert.pem`. The host uses its own."""
    path = os.path.abspath(os.fsdecode(file))
    if not path.endswith("/cacert.pem") or path.startswith(f"{PROJECT}/"):
        return False
    # A small file has the package's own authority, which must not be replaced.
    return not os.path.exists(path) or os.path.getsize(path) > 64 * 1024


def _text_of(path: Any) -> str:
    with open(path, encoding="latin-1") as file:
        return file.read()


def _pem(der: bytes) -> str:
    lines = base64.encodebytes(der).decode()
    return f"-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----"
