"""The SDK for classes in Python.

A class of oprc is a dataclass. Its attributes are the state of one object: each is stored in the
field with its name, as JSON, and comes back with its declared type. A method reads and changes them
like any other attributes. The changes are stored together when the method returns. If it raises an
exception, nothing is stored.

Other classes and trusted clients reach each method whose name does not begin with `_`. Its
annotations declare the types of its arguments and its result. End users reach only what has the
mark `public`, and only if `authorize` agrees: see `Access`.

To change the stored shape, declare `STATE_VERSION = 2` and the static method
`upgrade_state(from_version, state)`.

For work that takes minutes, see `task`. For a method that waits for days, see `workflow`. For
webhooks and pages, see `http.serve`. For code that runs in a worker, see `external`.

A unit test creates the class and calls its methods. Messages, timers, events and signals then have
no effect, and tasks do not start. Queries, calls of other objects and HTTP requests raise an
exception. The module `oprc_sdk.testing` runs tests with a server.
"""

from . import http, socket
from .access import Access, VisitorAccess, public
from .aggregates import Column, Group, aggregate
from .calls import cancel_timer, delete_object, expire, functions, message, remote, timer
from .classes import atomic, raises, readonly
from .context import Context, User, config, context, emit
from .errors import CallError, Cancelled, MethodError, UniqueViolation
from .external_calls import external
from .field_list import FieldList
from .field_map import FieldMap
from .outcomes import Outcome, Workflow
from .query import Page, Rows, count, exists, find, find_by_id
from .query_items import FoundObject, JoinedObject
from .query_requests import Include, Query
from .query_rows import Included
from .steps import Step
from .tasks import RunningTask, cancel_task, current_task, start_task, task
from .transient import Transient
from .triggers import Change
from .workflows import Flow, cancel_workflow, signal, workflow

__all__ = [
    "Access",
    "CallError",
    "Cancelled",
    "Change",
    "Column",
    "Context",
    "FieldList",
    "FieldMap",
    "Flow",
    "FoundObject",
    "Group",
    "Include",
    "Included",
    "JoinedObject",
    "MethodError",
    "Outcome",
    "Page",
    "Query",
    "Rows",
    "RunningTask",
    "Step",
    "Transient",
    "UniqueViolation",
    "User",
    "VisitorAccess",
    "Workflow",
    "aggregate",
    "atomic",
    "cancel_task",
    "cancel_timer",
    "cancel_workflow",
    "config",
    "context",
    "count",
    "current_task",
    "delete_object",
    "emit",
    "exists",
    "expire",
    "external",
    "find",
    "find_by_id",
    "functions",
    "http",
    "message",
    "public",
    "raises",
    "readonly",
    "remote",
    "signal",
    "socket",
    "start_task",
    "task",
    "timer",
    "workflow",
]
