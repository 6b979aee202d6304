"""A session of `oprc:net/tls`, with the methods that `ssl.SSLObject` and `ssl.SSLSocket` call."""

import _socket
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from ..exchange import READ_BYTES
from ..host import imports
from .refusals import refusal

# OpenSSL's numbers, which clients find in `errno`.
ERROR_NUMBERS = {
    "SSL": 1,
    "WANT_READ": 2,
    "WANT_WRITE": 3,
    "SYSCALL": 5,
    "ZERO_RETURN": 6,
    "EOF": 8,
}
# OpenSSL's values of `verify_code`, by the host's error code.
_VERIFY_CODES = {"EXPIRED_CERTIFICATE": 10, "UNTRUSTED_CERTIFICATE": 20, "WRONG_NAME": 62}


class SSLError(OSError):
    """TLS has failed, or a class cannot use a setting."""

    library = "SSL"
    reason: str | None = None

    def __str__(self) -> str:
        return self.strerror or super().__str__()


class SSLCertVerificationError(SSLError, ValueError):
    """The server's certificate is not valid."""

    reason = "CERTIFICATE_VERIFY_FAILED"
    verify_code: int
    verify_message: str


class SSLEOFError(SSLError):
    """The connection has ended without `close_notify`."""


class SSLWantReadError(SSLError):
    """An operation must be repeated when more bytes have arrived."""


class SSLWantWriteError(SSLError):
    """An operation must be repeated when the socket is writable."""


class MemoryBIO:
    """A queue of bytes."""

    def __init__(self) -> None:
        self._data = bytearray()
        self._has_ended = False

    @property
    def pending(self) -> int:
        return len(self._data)

    @property
    def eof(self) -> bool:
        return self._has_ended and not self._data

    def read(self, size: int = -1) -> bytes:
        data = bytes(self._data if size < 0 else self._data[:size])
        del self._data[: len(data)]
        return data

    def write(self, data: Any) -> int:
        self._data += data
        return memoryview(data).nbytes

    def write_eof(self) -> None:
        self._has_ended = True


class MemoryWire:
    """Carries the ciphertext in two queues, which the application connects to the server."""

    def __init__(self, incoming: MemoryBIO, outgoing: MemoryBIO) -> None:
        self._incoming = incoming
        self.send = outgoing.write
        self.socket = lambda: None

    def receive(self) -> bytes:
        if not self._incoming.pending and not self._incoming.eof:
            raise BlockingIOError
        return self._incoming.read(READ_BYTES)


class SocketWire:
    """Carries the ciphertext on the plain socket below an `ssl.SSLSocket`."""

    def __init__(self, socket: Any) -> None:
        # The socket owns the session, and closes when its last reference is dropped.
        self.socket: Any = weakref.ref(socket)

    def send(self, data: Any) -> int:
        return _socket.socket.send(self.socket(), data)

    def receive(self) -> bytes:
        return _socket.socket.recv(self.socket(), READ_BYTES)


class _UndecodedCertificate(Mapping[str, Any]):
    """asyncio asks for the fields of each certificate, so only their use can be an error."""

    __getitem__ = __iter__ = __len__ = refusal(
        SSLError, "a class gets a certificate only as DER; use getpeercert(binary_form=True)"
    )


class Session:
    """The client's side of a TLS connection."""

    server_side = session_reused = False
    session = None

    def __init__(self, context: Any, name: str | None, wire: MemoryWire | SocketWire) -> None:
        self.context = context
        self.server_hostname = name
        self._wire = wire
        options = context.host_options(name)
        with _errors():
            self._session, hello = imports().tls.Session.start(options)

        self._unsent = bytearray(hello)
        self._plaintext = MemoryBIO()
        self._negotiated: Any = None
        #: the bytes of an interrupted `write` that are encrypted already
        self._accepted = 0

    def do_handshake(self) -> None:
        while not self._negotiated:
            self._flush()
            if negotiated := self._session.handshake():
                self.context.check_version(negotiated.version)
                self._negotiated = negotiated
            else:
                self._receive()

    def read(self, size: int, buffer: Any = None) -> bytes | int:
        """Returns up to `size` bytes, or their number if they go into `buffer`."""
        if buffer is None:
            return self._read(size)
        with memoryview(buffer).cast("B") as view:
            data = self._read(size if 0 < size < len(view) else len(view))
            view[: len(data)] = data
        return len(data)

    def write(self, data: Any) -> int:
        """As with OpenSSL, the caller repeats an interrupted write with the same data."""
        self.do_handshake()
        with memoryview(data).cast("B") as view:
            self._flush()
            while part := bytes(view[self._accepted : self._accepted + READ_BYTES]):
                with _errors():
                    self._unsent += self._session.send(part)
                self._accepted += len(part)
                self._flush()
            self._accepted = 0
            return len(view)

    def shutdown(self) -> Any:
        """Exchanges `close_notify` with the server, and returns the socket."""
        self._unsent += self._session.close()
        self._flush()
        while self._read(READ_BYTES):
            pass
        return self._wire.socket()

    def release(self) -> None:
        """Drops the host's session. A run has a limited number of them."""
        self._session = None

    def pending(self) -> int:
        return self._plaintext.pending

    def getpeercert(self, binary_form: bool = False) -> Any:
        if not self._negotiated:
            raise ValueError("the handshake is not complete")
        if binary_form:
            return self._negotiated.certificates[0]
        return _UndecodedCertificate() if self.context.verify_mode else {}

    def version(self) -> str | None:
        return self._negotiated.version if self._negotiated else None

    def selected_alpn_protocol(self) -> str | None:
        return self._negotiated.protocol if self._negotiated else None

    def cipher(self) -> tuple[str, str, int] | None:
        if not self._negotiated:
            return None
        name = self._negotiated.cipher
        return name, self._negotiated.version, 128 if "AES_128" in name else 256

    def compression(self) -> None:
        """The host does not compress, and a client does not learn the ciphers of a server."""

    shared_ciphers = compression
    get_channel_binding = refusal(
        ValueError, "a class cannot use tls-unique; bind the channel with tls-server-end-point"
    )

    def _read(self, size: int) -> bytes:
        self.do_handshake()
        while size and not self._plaintext.pending and not self._plaintext.eof:
            # A full socket must not keep a client from reading, or both sides could wait forever.
            with suppress(SSLWantWriteError):
                self._flush()
            self._receive()
        return self._plaintext.read(size)

    def _flush(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._wire.send(bytes(self._unsent))]
        except BlockingIOError:
            raise SSLWantWriteError(ERROR_NUMBERS["WANT_WRITE"], "the socket is full") from None

    def _receive(self) -> None:
        try:
            ciphertext = self._wire.receive()
        except BlockingIOError:
            raise SSLWantReadError(ERROR_NUMBERS["WANT_READ"], "no data has arrived") from None
        if not ciphertext:
            raise SSLEOFError(ERROR_NUMBERS["EOF"], "the connection has ended within TLS")

        with _errors():
            progress = self._session.receive(ciphertext)
        self._unsent += progress.ciphertext
        self._plaintext.write(progress.plaintext)
        if progress.closed:
            self._plaintext.write_eof()


def adapt_asyncio(sslproto: Any) -> None:
    """Releases a session with its connection. asyncio keeps it as long as the transport."""
    on_loss = sslproto.SSLProtocol.connection_lost

    def connection_lost(self: Any, error: Exception | None) -> None:
        on_loss(self, error)
        self._sslobj._sslobj.release()

    sslproto.SSLProtocol.connection_lost = connection_lost


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except imports().Err as failure:
        code = failure.value.code.name
        message = failure.value.message
        if code not in _VERIFY_CODES:
            raise SSLError(ERROR_NUMBERS["SSL"], message) from None
        text = f"certificate verify failed: {message}"
        error = SSLCertVerificationError(ERROR_NUMBERS["SSL"], text)
        error.verify_code = _VERIFY_CODES[code]
        error.verify_message = message
        raise error from None
