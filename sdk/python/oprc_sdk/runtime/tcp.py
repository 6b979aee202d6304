"""Non-blocking TCP connections over `wasi:sockets`, with descriptors and the errors of POSIX.

The interpreter's C library has sockets too, but hides their pollables. With those, an event loop
could not wait for a socket and an HTTP request at once.

A connection is `IDLE`, after `connect` it is `CONNECTING`, and then `CONNECTED` or `IDLE` again.
"""

import errno
import itertools
import os
import struct
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from enum import Enum, auto
from typing import Any

from ..exchange import READ_BYTES, case_name, wait_for_any
from ..host import imports

#: The 4 or 16 bytes of an IP address, and a port.
Endpoint = tuple[bytes, int]

# The same bits as in the module `selectors`.
READ = 1
WRITE = 2

_ERRNO = {
    "CONNECTION_ABORTED": errno.ECONNABORTED,
    "CONNECTION_REFUSED": errno.ECONNREFUSED,
    "CONNECTION_RESET": errno.ECONNRESET,
    "INVALID_ARGUMENT": errno.EINVAL,
    "INVALID_STATE": errno.ENOTCONN,
    "NEW_SOCKET_LIMIT": errno.EMFILE,
    "NOT_SUPPORTED": errno.EAFNOSUPPORT,
    "REMOTE_UNREACHABLE": errno.EHOSTUNREACH,
    "TIMEOUT": errno.ETIMEDOUT,
    "WOULD_BLOCK": errno.EAGAIN,
}
_IPV6_GROUPS = struct.Struct("!8H")

_connections: dict[int, "Connection"] = {}
# The C library has only lower ones.
_descriptors = itertools.count(1000)


class _State(Enum):
    IDLE = auto()
    CONNECTING = auto()
    CONNECTED = auto()


class Connection:
    """A socket of TCP. An operation that would have to wait raises `BlockingIOError`."""

    def __init__(self) -> None:
        self.fd = next(_descriptors)
        _connections[self.fd] = self
        self._state = _State.IDLE
        self._resources = ExitStack()
        self._pollables: dict[int, Any] = {}
        # A pollable can be ready without data. So only a read tells whether there is some.
        self._received = bytearray()
        self._has_ended = False
        self._error: OSError | None = None

    def connect(self, peer: Endpoint) -> None:
        """Begins to connect. When the socket is writable, `take_error` has the outcome."""
        self._advance()
        if self._state is not _State.IDLE:
            raise os_error(errno.EISCONN if self._state is _State.CONNECTED else errno.EALREADY)

        host = interfaces()
        family, address = _socket_address(peer)
        with _errors(), ExitStack() as resources:
            hold = resources.enter_context
            self._socket = hold(host.tcp_create_socket.create_tcp_socket(family))
            self._socket.start_connect(hold(host.instance_network.instance_network()), address)
            self._pollables = dict.fromkeys((READ, WRITE), hold(self._socket.subscribe()))
            self._resources = resources.pop_all()
        self._peer = peer
        self._state = _State.CONNECTING

    def take_error(self) -> OSError | None:
        """Returns the failure that no operation has reported yet, like `SO_ERROR`."""
        self._advance()
        error = self._error
        self._error = None
        return error

    def peer(self) -> Endpoint:
        self._advance()
        if self._state is not _State.CONNECTED:
            raise os_error(errno.ENOTCONN)
        return self._peer

    def local(self) -> Endpoint | None:
        self._advance()
        if self._state is not _State.CONNECTED:
            return None
        with _errors():
            address = self._socket.local_address().value
        return _packed(address.address), address.port

    def read(self, size: int, is_peek: bool = False) -> bytes:
        """Returns up to `size` bytes, and none at the end of the stream."""
        self._require(READ)
        data = bytes(self._received[:size])
        if not is_peek:
            del self._received[:size]
        return data

    def write(self, data: memoryview) -> int:
        """Sends the beginning of `data`, and returns its length."""
        self._require(WRITE)
        try:
            part = bytes(data[: min(self._output.check_write(), READ_BYTES)])
            self._output.write(part)
        except imports().Err:
            raise os_error(errno.EPIPE) from None
        return len(part)

    def shutdown(self, direction: str) -> None:
        """`direction` is `RECEIVE`, `SEND` or `BOTH`."""
        self.peer()
        with _errors():
            self._socket.shutdown(imports().tcp.ShutdownType[direction])

    def close(self, linger: float) -> None:
        """Waits for at most `linger` seconds for the last write, which closing would cancel."""
        if self._state is _State.CONNECTED:
            wait({self.fd: WRITE}, deadline_after(linger))
        del _connections[self.fd]
        self._resources.close()

    def awaited(self, event: int) -> Any:
        """Returns the pollable that a read or write must wait for; None if it need not wait."""
        self._advance()
        match self._state:
            case _State.IDLE:
                is_ready = True
            case _State.CONNECTING:
                is_ready = False
            case _State.CONNECTED:
                is_ready = self._can_read() if event == READ else self._can_write()
        return None if is_ready else self._pollables[event]

    def _require(self, event: int) -> None:
        if self.awaited(event):
            raise os_error(errno.EAGAIN)
        if error := self.take_error():
            raise error
        self.peer()

    def _advance(self) -> None:
        """Leaves the state `CONNECTING` if the host has an outcome."""
        if self._state is not _State.CONNECTING:
            return
        hold = self._resources.enter_context
        try:
            with _errors():
                self._input, self._output = map(hold, self._socket.finish_connect())
        except BlockingIOError:
            return
        except OSError as error:
            self._error = error
            self._resources.close()
            self._state = _State.IDLE
            return
        self._pollables[READ] = hold(self._input.subscribe())
        self._pollables[WRITE] = hold(self._output.subscribe())
        self._state = _State.CONNECTED

    def _can_read(self) -> bool:
        if not self._received and not self._has_ended:
            try:
                self._received += self._input.read(READ_BYTES)
            except imports().Err as error:
                self._has_ended = True
                if case_name(error.value) != "closed":
                    self._error = os_error(errno.ECONNRESET)
        return bool(self._received) or self._has_ended

    def _can_write(self) -> bool:
        with suppress(imports().Err):
            return bool(self._output.check_write())
        return True


def connection(fd: int) -> Connection:
    """Returns the open connection with a descriptor."""
    if fd not in _connections:
        raise os_error(errno.EBADF)
    return _connections[fd]


def check(interests: Mapping[int, int]) -> tuple[dict[int, int], list[Any]]:
    """Takes events by descriptor. Returns those that are due, and the pollables for the others.

    On a closed descriptor all events are due, because each operation fails at once.
    """
    due: dict[int, int] = {}
    pollables = []
    for (fd, mask), event in itertools.product(interests.items(), (READ, WRITE)):
        if not mask & event:
            continue
        if fd in _connections and (pollable := _connections[fd].awaited(event)):
            pollables.append(pollable)
        else:
            due[fd] = due.get(fd, 0) | event
    return due, pollables


def wait(interests: Mapping[int, int], deadline: float | None) -> dict[int, int]:
    """Blocks until some of the events are due, and returns them. Returns none at the deadline."""
    due, pollables = check(interests)
    while not due:
        if deadline is None and not pollables:
            raise RuntimeError("deadlock: the wait has neither a socket nor a timeout")
        seconds = None if deadline is None else max(0, deadline - time.monotonic())
        if not wait_for_any(pollables, seconds):
            break
        due, pollables = check(interests)
    return due


def deadline_after(seconds: float | None) -> float | None:
    return None if seconds is None else time.monotonic() + seconds


def resolve(name: str) -> list[bytes]:
    """Blocks until the host has looked up a name, and returns its IP addresses."""
    host = interfaces()
    with (
        _errors(),
        host.instance_network.instance_network() as network,
        host.ip_name_lookup.resolve_addresses(network, name) as answers,
        answers.subscribe() as pollable,
    ):
        pollable.block()
        return [_packed(address.value) for address in iter(answers.resolve_next_address, None)]


def interfaces() -> Any:
    """Returns the interfaces of the host, which must include those for sockets."""
    if not hasattr(imports(), "tcp"):
        raise RuntimeError("the build has found no use of sockets; add `import socket` to app.py")
    return imports()


def os_error(number: int) -> OSError:
    """Returns the subclass of `OSError` for a value of `errno`."""
    return OSError(number, os.strerror(number))


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except imports().Err as error:
        code = error.value.name
        if code == "ACCESS_DENIED":
            reason = imports().refusals.last_refusal()
            raise OSError(errno.EACCES, reason or os.strerror(errno.EACCES)) from None
        if code in _ERRNO:
            raise os_error(_ERRNO[code]) from None
        raise OSError(errno.EIO, code.lower().replace("_", " ")) from None


def _packed(groups: tuple[int, ...]) -> bytes:
    return bytes(groups) if len(groups) == 4 else _IPV6_GROUPS.pack(*groups)


def _socket_address(endpoint: Endpoint) -> tuple[Any, Any]:
    """Returns the family and the address as types of WASI."""
    network = imports().network
    packed, port = endpoint
    if len(packed) == 4:
        address = network.Ipv4SocketAddress(port, tuple(packed))
        return network.IpAddressFamily.IPV4, network.IpSocketAddress_Ipv4(address)
    address = network.Ipv6SocketAddress(port, 0, _IPV6_GROUPS.unpack(packed), 0)
    return network.IpAddressFamily.IPV6, network.IpSocketAddress_Ipv6(address)
