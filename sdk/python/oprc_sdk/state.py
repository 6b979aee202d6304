"""The attributes of a class as fields of its objects."""

import collections
import copy
import dataclasses
import json
import typing
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from . import json_text
from .codec import Codec
from .composite_codecs import is_cache
from .defaults import computed_attributes, declared_default
from .errors import ValueMismatch
from .expiry import forget_expiries, is_change_of, remove_old_expiry
from .field_list import FieldList
from .field_map import (
    FieldMap,
    Released,
    is_same_value,
    read_field,
    store_member_defaults,
    text_of,
    value_of,
)
from .hints import type_hints
from .host import Fields
from .values import ANY, codec_of, plain

T = TypeVar("T")

# The host keeps the state version of an object in this field.
_VERSION_FIELD = "$state-version"
# The entries of each map and list that are read after an upgrade. With all of them, even the
# renaming of one field would take longer the more entries an object has.
_CHECKED_ENTRIES = 100

# What an instance holds for an attribute until it is loaded.
_UNLOADED = object()
_SCALARS = (int, float, str)
# Reads an attribute without loading it.
_raw = object.__getattribute__

# The state of the running method.
_running: "ObjectState | None" = None


def running_on(state: "ObjectState | None", method: Callable[[], T]) -> T:
    """Runs `method` on `state`, which is None in a function."""
    global _running
    _running = state
    forget_expiries()
    try:
        return method()
    finally:
        _running = None


def running() -> "ObjectState | None":
    """Returns the state of the running method; None in a function and in a unit test."""
    return _running


def save_before_effect() -> None:
    """A write that exceeds a limit must fail before a call or request, because their effects stand
    if the method fails.
    """
    if _running:
        if _running.on_access:
            raise RuntimeError(
                "each turn of the workflow would repeat this; "
                "make calls with flow.call, and HTTP requests in flow.task"
            )
        if not _running.deletion:
            _running.save(is_last=False)


def save_before_query() -> None:
    """The host adds the turn's uncommitted writes to the result of a query, so it must have them.

    Between the steps of a workflow, the state is saved already.
    """
    if _running and not _running.on_access:
        save_before_effect()


def note_write() -> None:
    """The method does something that makes its object exist, such as setting a timer."""
    if _running:
        _running.is_written = True


class StateModel:
    """A class with the types of its state.

    Creating it raises `TypeError` if an attribute cannot be stored.
    """

    def __init__(self, cls: type) -> None:
        if not dataclasses.is_dataclass(cls):
            raise TypeError(f"{cls.__name__} must be a dataclass: write @dataclass above it")
        self.cls: Any = cls
        self.version: int = getattr(cls, "STATE_VERSION", 1)
        self.values: dict[str, Codec] = {}
        #: `FieldMap` or `FieldList`, and the codec of its values
        self.collections: dict[str, tuple[type, Codec]] = {}
        hints = type_hints(self.cls)
        for field in dataclasses.fields(cls):
            try:
                self._add(field, hints[field.name])
            except ValueMismatch as error:
                raise error.within(f"{self.cls.__name__}.{field.name}") from None
        self._check_class(hints)
        #: the attributes whose defaults can differ between calls
        self.computed = computed_attributes(cls)
        #: whether code of the class sees the defaults while an instance is constructed
        self.may_have_helpers = hasattr(cls, "__post_init__")
        #: the state of the latest call
        self.current: ObjectState | None = None
        self._intercept_attributes()

    def _add(self, field: dataclasses.Field[Any], hint: Any) -> None:
        kind = typing.get_origin(hint) or hint
        if field.name == "STATE_VERSION":
            raise ValueMismatch(
                "it is no state of an object: write it without an annotation, or as a ClassVar"
            )
        if (
            field.init
            and field.default is dataclasses.MISSING
            and field.default_factory is dataclasses.MISSING
        ):
            raise ValueMismatch("it needs a default, which a new object begins with")
        if kind in (FieldMap, FieldList):
            self.collections[field.name] = (
                kind,
                codec_of(typing.get_args(hint)[0]) if typing.get_args(hint) else ANY,
            )
        else:
            self.values[field.name] = codec_of(hint, field)

    def _check_class(self, hints: dict[str, Any]) -> None:
        name = self.cls.__name__
        if type(self.version) is not int or self.version < 1:
            raise TypeError(f"{name}.STATE_VERSION must be a whole number from 1")
        if self.version > 1 and not callable(getattr(self.cls, "upgrade_state", None)):
            raise TypeError(
                f"{name} has the state version {self.version}, "
                "so it needs the static method upgrade_state"
            )
        for base in self.cls.__mro__:
            for attribute, value in vars(base).items():
                is_mutable = _is_mutable(value) or isinstance(value, FieldMap | FieldList)
                is_constant = (
                    attribute.isupper() or attribute.startswith("__") or attribute in hints
                )
                if is_mutable and not is_constant:
                    raise TypeError(
                        f"{name}.{attribute} has no annotation, so it would not be stored; "
                        "if it is a constant, declare a ClassVar"
                    )

    def _intercept_attributes(self) -> None:
        """Makes the class load an attribute at its first use.

        Descriptors would miss `vars` and `copy`, and replace the defaults and slots of the class.
        """
        read = self.cls.__getattribute__
        assign = self.cls.__setattr__

        def reading(instance: Any, name: str) -> Any:
            state = self.current
            if state and instance is state.instance:
                if state.on_access and (name in self.values or name in self.collections):
                    state.on_access(f"self.{name}")
                if name in state.unused:
                    state.load(name)
                elif name in ("__dict__", "__reduce_ex__"):
                    state.note_access("self")
                    state.load_all()
            return read(instance, name)

        def assigning(instance: Any, name: str, value: Any) -> None:
            state = self.current
            if not state or instance is not state.instance:
                assign(instance, name, value)
                return
            if state.on_access:
                state.on_access(f"self.{name}")
            if name in self.values and (
                name in state.unused or not is_change_of(_raw(instance, name), value)
            ):
                state.replaced.add(name)
            assign(instance, name, value)
            if name in state.unused:
                state.load(name)
            # An assignment to an attribute without a field is a write, also one of the default.
            state.is_written |= name in state.unstored

        self.cls.__getattribute__ = reading
        self.cls.__setattr__ = assigning

    def without_object(self) -> Any:
        """Returns the instance on which a function runs.

        Its attributes raise: a read would give defaults, and a write would be lost.
        """

        def refused(name: str) -> property:
            def fail(*_: Any) -> None:
                raise RuntimeError(
                    f"the method uses the stored attribute {name}, but the call names no object; "
                    "call it on CLASS/ID"
                )

            return property(fail, fail)

        attributes = {name: refused(name) for name in [*self.values, *self.collections]}
        instance = self.cls()
        object.__setattr__(
            instance,
            "__class__",
            type(self.cls.__name__, (self.cls,), {"__slots__": (), **attributes}),
        )
        return instance

    def schema(self) -> str:
        """Returns the JSON Schema for `oprc:odgm/stored-state.describe`."""
        definitions: dict[str, Any] = {}
        properties = {name: codec.schema(definitions) for name, codec in self.values.items()}
        for name, codec in self.values.items():
            if name not in self.computed:
                default = declared_default(self.cls.__dataclass_fields__[name], codec)
                properties[name] = properties[name] | default
        # The host runs `upgrade` if an index needs one of these fields, and an object lacks it.
        computed = [name for name in self.values if "default" not in properties[name]]

        for name, (kind, codec) in self.collections.items():
            properties[f"{name}/*" if kind is FieldMap else f"{name}/#"] = codec.schema(definitions)
        schema = {"type": "object", "properties": properties, "computedFields": computed}
        return json_text.write(schema | {"$defs": definitions}).decode()

    def upgrade(self, from_version: int, fields: Fields) -> None:
        """Runs the upgrade hook if it is due, checks that the class can read the result, and stores
        the defaults of new attributes and members.
        """
        if from_version < self.version:
            stored: FieldMap[Any] = FieldMap()
            stored._attach(fields, "", _PlainJson())
            if self.cls.upgrade_state(from_version, stored) is not None:
                raise TypeError(
                    "upgrade_state changes the state that it gets; "
                    "it cannot return a value, or be async"
                )
            stored._flush()
            self._check_upgraded(fields)
        for name, codec in self.values.items():
            store_member_defaults(fields, name, codec)
        state = ObjectState(self, fields)
        state.load_all()
        state.is_written = True
        state.save()

    def _check_upgraded(self, fields: Fields) -> None:
        """The hook runs only once, so what it has forgotten must fail now: a field that nothing
        reads, or entries of the old type.
        """

        def keys_of(prefix: str, start: str, limit: int) -> Any:
            return json.loads(fields.scan_json(prefix, start, None, False, limit).keys)

        after = ""
        while keys := keys_of("", f"{after}\0", 1):
            after = keys[0]
            if after in self.values or after == _VERSION_FIELD:
                continue
            name, slash, _ = after.partition("/")
            if not slash or name not in self.collections:
                raise ValueMismatch(
                    f"the class does not declare the field {after}; "
                    "convert or delete it in upgrade_state"
                )
            kind, codec = self.collections[name]
            for key in keys_of(f"{name}/", "", _CHECKED_ENTRIES):
                if kind is FieldMap or key != "bounds":
                    value_of(f"{name}/{key}", codec, fields.get(f"{name}/{key}") or b"")
            after = max(after, f"{name}/\U0010ffff")


class _PlainJson(Codec):
    """The values of the upgrade hook.

    A number with a fraction is a `Decimal`, which keeps its digits.
    """

    def encode(self, value: Any, depth: int = 0) -> Any:
        return plain(value)

    def decode(self, tree: Any) -> Any:
        return tree


class _NotingFields:
    """The interface `fields`, which tells a state about writes."""

    def __init__(self, fields: Fields, state: "ObjectState") -> None:
        self._fields = fields
        self._state = state
        self.get = fields.get
        self.get_json = fields.get_json
        self.scan_json = fields.scan_json
        self.collection_size = fields.collection_size
        self.missing = fields.missing
        self.initialize = fields.initialize

    def set(self, key: str, value: bytes) -> None:
        self._fields.set(key, value)
        self._state.is_written = True

    def delete(self, key: str) -> bool:
        existed = self._fields.delete(key)
        self._state.is_written |= existed
        return existed

    def clear_collection(self, name: str) -> bool:
        had_entries = self._fields.clear_collection(name)
        self._state.is_written |= had_entries
        return had_entries


def _entries_of(collection: FieldMap[Any] | FieldList[Any]) -> FieldMap[Any]:
    return collection._entries if isinstance(collection, FieldList) else collection


def _summary(value: object) -> object:
    """Returns what is cheap to compare: a scalar itself, or the size of a collection."""
    if isinstance(value, _SCALARS):
        return value
    return len(value) if isinstance(value, (list, dict, set)) else None


def _release_initial_values(instance: Any, model: StateModel) -> None:
    """Makes sure that no helper keeps a default that `__post_init__` has given it.

    The stored value replaces that default, so a change through the helper would be lost. A
    `cached_property` is computed again. For any other helper, it raises `ValueMismatch`.
    """
    attributes = _raw(instance, "__dict__") if model.cls.__dictoffset__ else {}
    for name in [name for name in attributes if is_cache(model.cls, name)]:
        del attributes[name]

    values = {name: _raw(instance, name) for name in model.values}
    owners = {id(value): name for name, value in values.items() if _is_mutable(value)}
    for name, value in values.items():
        members = dataclasses.fields(value) if dataclasses.is_dataclass(value) else ()
        for kept in (value, *(getattr(value, member.name, None) for member in members)):
            if (owner := owners.get(id(kept), name)) != name:
                raise ValueMismatch(
                    f"it would have its own copy of {owner}, which a change of one would not "
                    "reach; make it a @property"
                ).within(f"cannot store {name}")


def _is_mutable(value: Any) -> bool:
    if dataclasses.is_dataclass(type(value)):
        return not value.__dataclass_params__.frozen
    return isinstance(value, list | dict | set | bytearray | collections.deque)


class ObjectState:
    """An instance of a class with the stored values of an object.

    An attribute is loaded at its first use. Without a stored value, it keeps its default.
    """

    def __init__(self, model: StateModel, fields: Fields) -> None:
        self._model = model
        self._fields = _NotingFields(fields, self)
        self.instance = model.cls()
        if model.may_have_helpers:
            _release_initial_values(self.instance, model)
        self.is_written = False
        #: the function of the host with which the next `save` deletes the object
        self.deletion: Callable[[], None] | None = None
        #: in a workflow, gets a description of each use of the state or the configuration
        self.on_access: Callable[[str], None] | None = None
        #: the attributes that have not been loaded, with their defaults
        self.unused = {name: _raw(self.instance, name) for name in model.values}
        #: in a workflow, the defaults as no code has changed them
        self._defaults: dict[str, Any] = {}
        #: the loaded attributes whose fields lack their defaults, or those of new members
        self.unstored: set[str] = set()
        #: the attributes with a new value, which does not get the expiry of the stored one
        self.replaced: set[str] = set()
        #: the JSON and the summary of each attribute when it was loaded or saved last
        self._loaded: dict[str, tuple[bytes, object]] = {}
        self._attached = {name: getattr(self.instance, name) for name in model.collections}
        for name, (kind, codec) in model.collections.items():
            if not isinstance(self._attached[name], kind) or self._attached[name]:
                raise ValueMismatch(
                    f"it must begin as an empty {kind.__name__}; add its entries in a method"
                ).within(name)
            _entries_of(self._attached[name])._attach(self._fields, f"{name}/", codec)
        for name in self.unused:
            object.__setattr__(self.instance, name, _UNLOADED)
        model.current = self

    def load(self, name: str) -> None:
        """Gives an unused attribute the value of its field."""
        text = self._fields.get(name)
        assigned = _raw(self.instance, name)
        if text is not None and assigned is not _UNLOADED and not isinstance(assigned, _SCALARS):
            # The stored value is not needed. Any other text is a change.
            del self.unused[name]
            self._loaded[name] = text, _UNLOADED
        elif text is not None:
            value, text = read_field(self._fields, name, self._model.values[name], text)
            self._begin_use(name, value, text)
        elif name in self._model.computed:
            # They are stored together, because one can be derived from another.
            for computed in self._missing(self._model.computed):
                self._fields.initialize(computed, self._load_default(computed))
        else:
            self._load_default(name)

    def load_all(self) -> None:
        """Raises `ValueMismatch` if the class cannot read the field of an attribute."""
        while self.unused:
            self.load(next(iter(self.unused)))

    def save(self, is_last: bool = True) -> None:
        """Stores what has changed. `is_last` says that the method or step has ended.

        Once the method has written anything, it also stores the defaults, so that queries find
        them.
        """
        if self.deletion:
            self.deletion()
            self._forget()
            return

        self._reject_undeclared()
        if self._attached:
            self._save_collections(is_last)
        for name in list(self.unused):
            if name in self.unused and _raw(self.instance, name) is not _UNLOADED:
                self.load(name)
        # Changes come before defaults, because the host names the first write that it refuses.
        for name in self._model.values:
            if name in self._loaded:
                self._save_change(name)
        while self.replaced:
            remove_old_expiry(self.replaced.pop())
        if not self.is_written or not (self.unused or self.unstored):
            return

        for name in self._missing(self.unused):
            self._load_default(name)
        for name in sorted(self.unstored):
            self._fields.set(name, self._loaded[name][0])
        self.unstored.clear()

    def note_access(self, what: str) -> None:
        if self.on_access:
            self.on_access(what)

    def remember_defaults(self) -> None:
        """Prepares for `release`, before any attribute is loaded."""
        self._defaults = copy.deepcopy(self.unused)

    def declares(self, name: str) -> bool:
        """Returns whether the class stores an attribute or a collection under this name."""
        return name in self._model.values or name in self._model.collections

    def release(self) -> dict[str, Released]:
        """Unloads all values after `save`, and returns them by field.

        The next `save` then costs only what was used since, and the next use gets a new copy.
        """
        released = {}
        for name, (text, _) in self._loaded.items():
            codec = self._model.values[name]
            released[name] = Released(codec, _raw(self.instance, name), text)
            # Others can delete the field during a wait.
            self.unused[name] = copy.deepcopy(self._defaults[name])
            object.__setattr__(self.instance, name, _UNLOADED)
        self._loaded.clear()
        self.unstored.clear()
        self.is_written = False
        forget_expiries()

        for collection in self._attached.values():
            released |= _entries_of(collection)._release()
        # What remains undeclared after `save` is the value of a `cached_property`.
        attributes = _raw(self.instance, "__dict__") if self._model.cls.__dictoffset__ else {}
        for name in attributes.keys() - self.unused.keys() - self._attached.keys():
            del attributes[name]
        return released

    def _forget(self) -> None:
        """Gives the instance the state of a new object, for the later steps of a workflow."""
        new = self._model.cls()
        self.unused = {name: _raw(new, name) for name in self._model.values}
        for name in self.unused:
            object.__setattr__(self.instance, name, _UNLOADED)
        for name, collection in self._attached.items():
            _entries_of(collection)._unload()
            object.__setattr__(self.instance, name, collection)

        self._loaded.clear()
        self.unstored.clear()
        self.replaced.clear()
        self.is_written = False
        self.deletion = None

    def _missing(self, names: Iterable[str]) -> Sequence[str]:
        """Returns the unused attributes that have no field. The others are not transferred."""
        unused = [name for name in names if name in self.unused]
        return unused and self._fields.missing(unused)

    def _load_default(self, name: str) -> bytes:
        text = text_of(name, self._model.values[name], self.unused[name])
        self._begin_use(name, self.unused[name], text)
        self.unstored.add(name)
        return text

    def _begin_use(self, name: str, value: object, text: bytes) -> None:
        # An assignment with `object.__setattr__` is not intercepted, and must not be lost.
        if _raw(self.instance, name) is _UNLOADED:
            object.__setattr__(self.instance, name, value)
        del self.unused[name]
        self._loaded[name] = text, _summary(value)

    def _save_change(self, name: str) -> None:
        codec = self._model.values[name]
        value = _raw(self.instance, name)
        text = text_of(name, codec, value)
        text_before, summary_before = self._loaded[name]
        if text == text_before:
            return

        summary = _summary(value)
        if summary != summary_before or not is_same_value(name, codec, text, text_before):
            self._fields.set(name, text)
            self.unstored.discard(name)
        elif len(text) > len(text_before):
            # A longer text has the defaults of new members.
            self.unstored.add(name)
        self._loaded[name] = text, summary

    def _reject_undeclared(self) -> None:
        model = self._model
        for name in _raw(self.instance, "__dict__") if model.cls.__dictoffset__ else ():
            if (
                name not in model.values
                and name not in model.collections
                and not is_cache(model.cls, name)
            ):
                reason = (
                    f"{model.cls.__name__} does not declare it with an annotation, "
                    f"such as `{name}: int = 0`"
                )
                raise ValueMismatch(reason).within(f"cannot store the attribute {name}")

    def _save_collections(self, is_last: bool) -> None:
        current = {name: _raw(self.instance, name) for name in self._attached}
        replaced = [name for name in current if current[name] is not self._attached[name]]
        for name in replaced:
            kind = self._model.collections[name][0]
            if (
                not isinstance(current[name], kind)
                or sum(other is current[name] for other in current.values()) > 1
            ):
                raise ValueMismatch(
                    f"it must be a {kind.__name__} that no other attribute has"
                ).within(f"cannot store {name}")
        # All leave their fields first, because one may move to those of another:
        # `self.archive = self.basket`.
        for name in replaced:
            old = self._attached[name]
            # Code that still runs may have it in a variable.
            if not is_last or any(old is other for other in current.values()):
                _entries_of(old)._detach()
            else:
                _entries_of(old)._discard()
        for name in replaced:
            _entries_of(current[name])._attach(
                self._fields, f"{name}/", self._model.collections[name][1]
            )
        self._attached = current
        for entries in map(_entries_of, current.values()):
            if is_last:
                entries._flush()
            else:
                entries._flush_recent()
