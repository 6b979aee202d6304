"""The module `ssl` of a class.

The interpreter has no OpenSSL: the host makes the TLS connections and verifies them.

HTTP clients import these names and configure a context. Certificates of their own raise an error,
because the host would not use them.
"""

import os
from enum import Enum, IntEnum
from typing import Any

from oprc_sdk.runtime.bundle import PROJECT
from oprc_sdk.runtime.refusals import NO_SOCKETS, refusal

# urllib3 refuses older versions, and warns about other names
OPENSSL_VERSION = "OpenSSL is replaced by the host"
OPENSSL_VERSION_INFO = (3, 0, 0, 0, 0)
OPENSSL_VERSION_NUMBER = 0x30000000
HAS_ALPN = HAS_NEVER_CHECK_COMMON_NAME = HAS_SNI = HAS_TLSv1_2 = HAS_TLSv1_3 = True
PROTOCOL_TLS = PROTOCOL_SSLv23 = 2
PROTOCOL_TLSv1_2 = 5
PROTOCOL_TLS_CLIENT = 16
PROTOCOL_TLS_SERVER = 17
OP_ALL = OP_NO_COMPRESSION = OP_NO_TICKET = 0
OP_NO_SSLv2 = OP_NO_SSLv3 = OP_NO_TLSv1 = OP_NO_TLSv1_1 = 0
VERIFY_DEFAULT = VERIFY_X509_PARTIAL_CHAIN = VERIFY_X509_STRICT = VERIFY_X509_TRUSTED_FIRST = 0

Purpose = Enum("Purpose", "SERVER_AUTH CLIENT_AUTH")
TLSVersion = IntEnum(
    "TLSVersion", "MINIMUM_SUPPORTED TLSv1 TLSv1_1 TLSv1_2 TLSv1_3 MAXIMUM_SUPPORTED"
)
VerifyMode = IntEnum("VerifyMode", "CERT_NONE CERT_OPTIONAL CERT_REQUIRED", start=0)
CERT_NONE, CERT_OPTIONAL, CERT_REQUIRED = VerifyMode


class SSLError(OSError):
    """A class cannot use a setting of TLS."""


SSLCertVerificationError = CertificateError = type(
    "SSLCertVerificationError", (SSLError, ValueError), {}
)
SSLEOFError, SSLSyscallError, SSLWantReadError, SSLWantWriteError, SSLZeroReturnError = (
    type(f"SSL{name}Error", (SSLError,), {})
    for name in ("EOF", "Syscall", "WantRead", "WantWrite", "ZeroReturn")
)
MemoryBIO, SSLObject, SSLSession, SSLSocket = (
    type(name, (), {"__init__": refusal(OSError, NO_SOCKETS)})
    for name in ("MemoryBIO", "SSLObject", "SSLSession", "SSLSocket")
)


class SSLContext:
    """Accepts the default settings of HTTP clients."""

    check_hostname = True
    verify_mode = CERT_REQUIRED
    post_handshake_auth = None
    minimum_version = TLSVersion.TLSv1_2
    maximum_version = TLSVersion.MAXIMUM_SUPPORTED
    options = verify_flags = 0

    def __init__(self, protocol: int = PROTOCOL_TLS_CLIENT) -> None:
        self.protocol = protocol

    def load_verify_locations(
        self, cafile: Any = None, capath: Any = None, cadata: Any = None
    ) -> None:
        """Accepts only the public authorities, which certifi and other installed packages have as
        `cacert.pem`.
        """
        path = cafile and os.path.abspath(cafile)
        if (
            capath
            or cadata
            or (path and (not path.endswith("/cacert.pem") or path.startswith(f"{PROJECT}/")))
        ):
            raise SSLError(
                "a class cannot choose the certificates that it trusts; "
                "the operator sets SSL_CERT_FILE for the host"
            )

    def _leave_to_host(self, *_: Any, **__: Any) -> None:
        pass

    load_default_certs = set_alpn_protocols = set_ciphers = set_default_verify_paths = (
        _leave_to_host
    )
    load_cert_chain = refusal(SSLError, "a class cannot use client certificates")
    wrap_bio = wrap_socket = refusal(OSError, NO_SOCKETS)


def create_default_context(purpose: Purpose = Purpose.SERVER_AUTH, **locations: Any) -> SSLContext:
    """Returns a context for HTTP clients."""
    context = SSLContext()
    context.load_verify_locations(**locations)
    return context


_create_default_https_context = _create_unverified_context = create_default_context
