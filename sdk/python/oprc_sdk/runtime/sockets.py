"""The socket type and the name lookups of `_socket`, on which the module `socket` is built."""

import _socket
import errno
from _socket import AF_INET, AF_INET6, IPPROTO_TCP, SOCK_STREAM, SOL_SOCKET
from contextlib import suppress
from typing import Any, NoReturn

from . import tcp
from .refusals import ONLY_TCP_CLIENTS, refusal

Address = tuple[Any, ...]

# The time that `close` gives the last write, unless the socket has a timeout.
_LINGER_SECONDS = 10
# Programs pass these numbers of all common systems as literals. WASI has other ones.
_DIRECTIONS = {0: "RECEIVE", 1: "SEND", 2: "BOTH"}
_FAMILY_BY_LENGTH = {4: AF_INET, 16: AF_INET6}
# The value in WASI's C library. Packages name it without a check, and `Socket` refuses it.
_AF_UNIX = 3


def adapt(module: Any) -> None:
    """Replaces what would use the sockets of the C library."""
    module.AF_UNIX = _AF_UNIX
    module.SHUT_RD, module.SHUT_WR, module.SHUT_RDWR = _DIRECTIONS
    module.socket = module.SocketType = Socket
    module.socketpair = refusal(OSError, ONLY_TCP_CLIENTS)
    module.dup = refusal(OSError, "a class cannot duplicate a socket; share the socket itself")
    module.close = lambda fd: tcp.connection(fd).close(_LINGER_SECONDS)

    module.getaddrinfo = _getaddrinfo
    module.gethostbyname = lambda name: _gethostbyname_ex(name)[2][0]
    module.gethostbyname_ex = _gethostbyname_ex
    module.gethostbyaddr = refusal(module.herror, "a class cannot look up the name of an address")
    # With a qualified name, clients such as smtplib do not try to look up their own address.
    module.gethostname = lambda: "localhost.localdomain"


class Socket:
    """Adds blocking, timeouts and Python's addresses to a `tcp.Connection`."""

    # The subclass in `socket` declares the slot for weak references.
    __slots__ = ("_family", "_fd", "_options", "_proto", "_timeout")

    def __init__(
        self,
        family: int = AF_INET,
        type: int = SOCK_STREAM,
        proto: int = 0,
        fileno: int | None = None,
    ) -> None:
        self._fd = -1
        self._family = AF_INET if family == -1 else family
        self._proto = max(proto, 0)
        self._options: dict[tuple[int, int], Any] = {(SOL_SOCKET, _socket.SO_TYPE): SOCK_STREAM}

        type = SOCK_STREAM if type == -1 else type
        self._timeout = 0.0 if type & _socket.SOCK_NONBLOCK else _socket.getdefaulttimeout()
        kind = type & ~(_socket.SOCK_NONBLOCK | _socket.SOCK_CLOEXEC)
        if self._family not in (AF_INET, AF_INET6) or kind != SOCK_STREAM:
            raise OSError(errno.EPROTONOSUPPORT, ONLY_TCP_CLIENTS)
        self._fd = (tcp.Connection() if fileno is None else tcp.connection(fileno)).fd

    def __del__(self) -> None:
        with suppress(AttributeError, OSError):
            Socket.close(self)

    family = property(lambda self: self._family)
    type = property(lambda _: SOCK_STREAM)
    proto = property(lambda self: self._proto)
    timeout = property(lambda self: self._timeout)

    def bind(self, *_: Any) -> NoReturn:
        """The error has a number, because callers build their message from `strerror`."""
        raise OSError(errno.EACCES, ONLY_TCP_CLIENTS)

    listen = _accept = sendto = bind

    def connect(self, address: Address) -> None:
        host, port, *_ = address
        if not 0 <= port <= 0xFFFF:
            raise OverflowError("a port is 0 to 65535")
        connection = tcp.connection(self._fd)
        connection.connect((_look_up(host, self._family)[0], port))

        if self._timeout != 0:
            self._wait(tcp.WRITE, tcp.deadline_after(self._timeout))
        if error := connection.take_error():
            raise error
        if self._timeout == 0:
            raise tcp.os_error(errno.EINPROGRESS)

    def connect_ex(self, address: Address) -> int:
        try:
            Socket.connect(self, address)
        except _socket.gaierror:
            raise
        except OSError as error:
            return error.errno or errno.EAGAIN
        return 0

    def recv(self, size: int, flags: int = 0) -> bytes:
        if size < 0:
            raise ValueError("the size must not be negative")
        connection = tcp.connection(self._fd)
        is_peek = bool(flags & _socket.MSG_PEEK)
        # As in CPython, a socket with a timeout returns what has arrived.
        wants_all = flags & _socket.MSG_WAITALL and not is_peek and self._timeout is None

        data = bytearray()
        while len(data) < size:
            if self._is_blocking(flags):
                self._wait(tcp.READ, tcp.deadline_after(self._timeout))
            part = connection.read(size - len(data), is_peek)
            data += part
            if not part or not wants_all:
                break
        return bytes(data)

    def recv_into(self, buffer: Any, nbytes: int = 0, flags: int = 0) -> int:
        with memoryview(buffer).cast("B") as view:
            if nbytes > len(view):
                raise ValueError("the buffer is too small")
            data = Socket.recv(self, nbytes or len(view), flags)
            view[: len(data)] = data
        return len(data)

    def recvfrom(self, size: int, flags: int = 0) -> tuple[bytes, None]:
        return Socket.recv(self, size, flags), None

    def send(self, data: Any, flags: int = 0) -> int:
        with memoryview(data).cast("B") as view:
            # A blocking socket of POSIX takes all of the data, and programs rely on that.
            if self._timeout is None and not flags & _socket.MSG_DONTWAIT:
                Socket.sendall(self, view)
                return len(view)
            if self._is_blocking(flags):
                self._wait(tcp.WRITE, tcp.deadline_after(self._timeout))
            return tcp.connection(self._fd).write(view)

    def sendall(self, data: Any, flags: int = 0) -> None:
        connection = tcp.connection(self._fd)
        deadline = tcp.deadline_after(self._timeout)
        is_blocking = self._is_blocking(flags)
        with memoryview(data).cast("B") as view:
            sent = 0
            while True:
                # Also after the last write, which the end of the run would cancel.
                if is_blocking:
                    self._wait(tcp.WRITE, deadline)
                if sent == len(view):
                    return
                sent += connection.write(view[sent:])

    def shutdown(self, how: int) -> None:
        if how not in _DIRECTIONS:
            raise OSError(errno.EINVAL, "pass socket.SHUT_RD, SHUT_WR or SHUT_RDWR")
        tcp.connection(self._fd).shutdown(_DIRECTIONS[how])

    def close(self) -> None:
        if self._fd != -1:
            tcp.connection(Socket.detach(self)).close(self._timeout or _LINGER_SECONDS)

    def detach(self) -> int:
        fd = self._fd
        self._fd = -1
        return fd

    def fileno(self) -> int:
        return self._fd

    def getpeername(self) -> Address:
        return _address(*tcp.connection(self._fd).peer())

    def getsockname(self) -> Address:
        unbound = (bytes(4 if self._family == AF_INET else 16), 0)
        return _address(*(tcp.connection(self._fd).local() or unbound))

    def settimeout(self, seconds: float | None) -> None:
        if seconds is not None and seconds < 0:
            raise ValueError("a timeout must not be negative")
        self._timeout = None if seconds is None else float(seconds)

    def gettimeout(self) -> float | None:
        return self._timeout

    def setblocking(self, flag: bool) -> None:
        self._timeout = None if flag else 0.0

    def getblocking(self) -> bool:
        return self._timeout != 0

    def setsockopt(self, level: int, option: int, value: Any) -> None:
        """Only remembers an option that tunes the connection, which is left to the host."""
        if level == SOL_SOCKET and option in (_socket.SO_RCVTIMEO, _socket.SO_SNDTIMEO):
            raise OSError(errno.ENOPROTOOPT, "a class sets timeouts with settimeout")
        self._options[level, option] = value

    def getsockopt(self, level: int, option: int, buflen: int = 0) -> Any:
        if (level, option) != (SOL_SOCKET, _socket.SO_ERROR):
            return self._options.get((level, option), bytes(buflen) if buflen else 0)
        error = tcp.connection(self._fd).take_error()
        # A number would lose the host's reason and its remedy.
        if isinstance(error, PermissionError):
            raise error
        return error.errno if error else 0

    def _is_blocking(self, flags: int) -> bool:
        return self._timeout != 0 and not flags & _socket.MSG_DONTWAIT

    def _wait(self, event: int, deadline: float | None) -> None:
        if not tcp.wait({self._fd: event}, deadline):
            raise TimeoutError("timed out")


def _getaddrinfo(
    host: str | bytes | None,
    port: str | bytes | int | None,
    family: int = 0,
    type: int = 0,
    proto: int = 0,
    flags: int = 0,
) -> list[tuple[int, int, int, str, Address]]:
    service = port.decode() if isinstance(port, bytes) else str(port or 0)
    number = int(service) if service.isdigit() else _socket.getservbyname(service)
    type = type or SOCK_STREAM
    proto = proto or (IPPROTO_TCP if type == SOCK_STREAM else _socket.IPPROTO_UDP)
    return [
        (_FAMILY_BY_LENGTH[len(packed)], type, proto, "", _address(packed, number))
        for packed in _look_up(host, family, flags)
    ]


def _gethostbyname_ex(name: str) -> tuple[str, list[str], list[str]]:
    return name, [], [_socket.inet_ntoa(packed) for packed in _look_up(name, AF_INET)]


def _look_up(host: str | bytes | None, family: int, flags: int = 0) -> list[bytes]:
    """Returns at least one IP address. The family 0 stands for both."""
    name = host.decode() if isinstance(host, bytes) else host or "localhost"
    found = []
    for candidate in (AF_INET, AF_INET6):
        with suppress(OSError):
            found.append(_socket.inet_pton(candidate, name))

    if not found and not flags & _socket.AI_NUMERICHOST:
        try:
            found = tcp.resolve(name)
        except PermissionError:
            raise
        except OSError as error:
            raise _socket.gaierror(_socket.EAI_NONAME, f"{name}: {error.strerror}") from None

    found = [packed for packed in found if family in (0, _FAMILY_BY_LENGTH[len(packed)])]
    if not found:
        raise _socket.gaierror(_socket.EAI_NONAME, f"{name} has no address of this family")
    return found


def _address(packed: bytes, port: int) -> Address:
    family = _FAMILY_BY_LENGTH[len(packed)]
    host = _socket.inet_ntop(family, packed)
    return (host, port) if family == AF_INET else (host, port, 0, 0)
