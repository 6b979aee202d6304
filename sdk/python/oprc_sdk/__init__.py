"""The SDK for classes in Python.

A class of oprc is a dataclass. Its attributes are the state of one object: each is stored in the field with its name,
as JSON, and comes back with its declared type. A method reads and changes them like any other attributes. The changes
are stored together when the method returns. If it raises an exception, nothing is stored.

Callers reach each method whose name does not begin with `_`. Its annotations declare the types of its arguments and its result.

To change the stored shape, declare `STATE_VERSION = 2` and the static method `upgrade_state(from_version, state)`.

A unit test creates the class and calls its methods. Messages, timers and events then have no effect. Calls of other
objects and HTTP requests raise an exception. The module `testing` runs tests with a server.
"""

from . import http, socket
from .calls import cancel_timer, expire, functions, message, remote, timer
from .classes import atomic, readonly
from .context import Context, config, context, emit
from .errors import CallError, MethodError
from .field_list import FieldList
from .field_map import FieldMap
from .query import FoundObject, Page, find
from .triggers import Change

__all__ = [
    "CallError",
    "Change",
    "Context",
    "FieldList",
    "FieldMap",
    "FoundObject",
    "MethodError",
    "Page",
    "atomic",
    "cancel_timer",
    "config",
    "context",
    "emit",
    "expire",
    "find",
    "functions",
    "http",
    "message",
    "readonly",
    "remote",
    "socket",
    "timer",
]
