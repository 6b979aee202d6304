"""Lets a component fill its function table on demand.

componentize-py links shared libraries: the first module defines the table, and the libraries write
5,400 function pointers into it. An initializer imports 400 more functions to write those. Wasmtime
fills a table lazily only for the module that defines it, so these writes would be the largest cost
of each new instance.

This is the lazy binding of a dynamic linker. Each slot begins with a stub of the first module. It
calls the function `bind` of a library, which writes the real pointer into the slot, and then calls
that. No existing code changes.
"""

from typing import NamedTuple

from .wasm import (
    CODE,
    CORE_MODULE,
    ELEMENT,
    EXPORT,
    FUNCTION,
    GLOBAL,
    IMPORT,
    TABLE,
    TYPE,
    Binary,
    number,
    sized,
)

# The libraries with many pointers, and an export by which each is recognised.
_LIBRARIES = {
    b"libc.so": b"__wasilibc_reset_preopens",
    b"libpython3.14.so": b"Py_Initialize",
    b"libcomponentize_py_runtime.so": b"wit_dylib_initialize",
    b"libcomponentize_py_bindings.so": b"oprc:odgm/stored-state@0.1.2#describe",
}

_BLOCK = b"\x02"
_END = b"\x0b"
_BR = b"\x0c"
_BR_TABLE = b"\x0e"
_CALL_INDIRECT = b"\x11"
_LOCAL_GET = b"\x20"
_GLOBAL_GET = b"\x23"
_TABLE_SET = b"\x26"
_I32_CONST = b"\x41"
_REF_FUNC = b"\xd2"
_I32 = b"\x7f"
_FUNCREF = b"\x70"
_NO_RESULT = b"\x40"
_FUNCTION_TYPE = b"\x60"
_NO_LOCALS = b"\x00"
# A table of functions without a maximum. Its size follows.
_TABLE_TYPE = _FUNCREF + b"\x00"
_SHARED_TABLE = number(0)
# The start of an element segment that only allows `ref.func` for its functions.
_DECLARATION = b"\x03\x00"
_BIND_TYPE = _FUNCTION_TYPE + sized(_I32 + _I32) + sized(b"")
# The kinds of imports.
_FUNCTION_KIND = 0
_TABLE_KIND = 1
_GLOBAL_KIND = 3


class _Import(NamedTuple):
    module: bytes
    name: bytes
    kind: int
    #: the index of a function's type; the initial size of a table or memory
    detail: int


def with_lazy_table(data: bytes) -> bytes:
    """Raises `ValueError` if the component does not have the layout of the pinned version of
    componentize-py.
    """
    component = Binary(data)
    modules = {
        index: Binary(content)
        for index, (id, content) in enumerate(component.sections)
        if id == CORE_MODULE
    }
    main = modules[min(modules)]
    [initializer] = filter(_is_initializer, modules.values())
    imported = _take_imported_pointers(initializer)

    # The first module also exports some functions of the libraries.
    exports = {module: _exports(module) for module in modules.values() if module is not main}
    for name, mark in _LIBRARIES.items():
        [library] = [module for module in exports if mark in exports[module]]
        pointers = _pointers(library, _exported_constant(main, name + b":table_base"))
        for slot, function in imported.items():
            if function.module == name:
                pointers[slot] = exports[library][function.name]
        _bind_lazily(main, library, pointers)

    for index, module in modules.items():
        component.sections[index] = (CORE_MODULE, bytes(module))
    return bytes(component)


def _is_initializer(module: Binary) -> bool:
    """The other modules import from `env`, and not from a library by its name."""
    return any(one.module in _LIBRARIES for one in _imports(module))


def _take_imported_pointers(initializer: Binary) -> dict[int, _Import]:
    """Returns the functions that the initializer writes, by their slots.

    It keeps only those of other libraries than `_LIBRARIES`. Its code has run before the snapshot,
    and is dropped with the imports that it has needed.
    """
    imports = _imports(initializer)
    functions = [one for one in imports if one.kind == _FUNCTION_KIND]
    [table] = [one for one in imports if one.kind == _TABLE_KIND]
    pointers = {slot: functions[index] for slot, index in _pointers(initializer, 0).items()}
    kept = {slot: one for slot, one in pointers.items() if one.module not in _LIBRARIES}

    def encoded(one: _Import) -> bytes:
        detail = (_TABLE_TYPE if one is table else b"") + number(one.detail)
        return sized(one.module) + sized(one.name) + number(one.kind) + detail

    segments = [_segment(slot, index) for index, slot in enumerate(kept)]
    initializer.sections = [
        (TYPE, initializer.read(TYPE).rest()),
        (IMPORT, _vector([encoded(one) for one in (table, *kept.values())])),
        (ELEMENT, _vector(segments)),
    ]
    return pointers


def _bind_lazily(main: Binary, library: Binary, pointers: dict[int, int]) -> None:
    """`pointers` has the index of a function of the library for each of its slots."""
    types = _types(library)
    function_types = _function_types(library)
    # The library's code does not depend on the slots, so the host can reuse its compilation.
    functions = sorted(set(pointers.values()))
    positions = {function: position for position, function in enumerate(functions)}

    # `bind` gets a new slot at the end of the shared table.
    table = main.read(TABLE)
    table.expect(number(1) + _TABLE_TYPE)
    bind_slot = table.number()
    main.remove(TABLE)
    main.append(TABLE, [_TABLE_TYPE + number(bind_slot + 1)])

    library.append(FUNCTION, [number(library.append(TYPE, [_BIND_TYPE]))])
    library.append(CODE, [_bind(functions)])
    library.remove(ELEMENT)
    declaration = _DECLARATION + _vector([*map(number, functions)])
    library.append(ELEMENT, [_segment(bind_slot, len(function_types)), declaration])

    bind_type = main.append(TYPE, [_BIND_TYPE])
    first_type = main.append(
        TYPE, [_FUNCTION_TYPE + sized(params) + sized(results) for params, results in types]
    )
    first_stub = len(_function_types(main))

    def stub(slot: int, function: int) -> bytes:
        type_index = function_types[function]
        arguments = b"".join(
            _LOCAL_GET + number(index) for index in range(len(types[type_index][0]))
        )
        bind = _constant(slot) + _constant(positions[function]) + _call(bind_slot, bind_type)
        return sized(_NO_LOCALS + bind + arguments + _call(slot, first_type + type_index) + _END)

    main.append(FUNCTION, [number(first_type + function_types[one]) for one in pointers.values()])
    main.append(CODE, [stub(slot, function) for slot, function in pointers.items()])
    main.append(ELEMENT, [_segment(slot, index) for index, slot in enumerate(pointers, first_stub)])


def _bind(functions: list[int]) -> bytes:
    """The code of `bind(slot, position)`, which is `table[slot] = functions[position]`.

    It is a switch: the case of a position follows the end of the block with that depth.
    """
    last = len(functions) - 1
    blocks = _BLOCK + _FUNCREF + (_BLOCK + _NO_RESULT) * len(functions)
    jump = _LOCAL_GET + number(1) + _BR_TABLE + _vector([*map(number, range(last))]) + number(last)
    cases = b"".join(
        _END + _REF_FUNC + number(function) + _BR + number(last - position)
        for position, function in enumerate(functions)
    )
    switch = blocks + jump + cases + _END
    return sized(_NO_LOCALS + _LOCAL_GET + number(0) + switch + _TABLE_SET + _SHARED_TABLE + _END)


def _vector(entries: list[bytes]) -> bytes:
    return number(len(entries)) + b"".join(entries)


def _constant(value: int) -> bytes:
    return _I32_CONST + number(value)


def _call(slot: int, type_index: int) -> bytes:
    return _constant(slot) + _CALL_INDIRECT + number(type_index) + _SHARED_TABLE


def _segment(slot: int, function: int) -> bytes:
    """An active element segment that fills one slot."""
    return b"\x00" + _constant(slot) + _END + _vector([number(function)])


def _pointers(module: Binary, base: int) -> dict[int, int]:
    """Returns the functions of the element segments by their slots. `base` is `table_base`."""
    reader = module.read(ELEMENT)
    pointers: dict[int, int] = {}
    for _ in range(reader.number()):
        # The longer form of a segment also has its table, and the kind of its elements.
        extra = b"\x00" if reader.number() == 2 else b""
        reader.expect(extra)
        is_at_base = reader.take(1) == _GLOBAL_GET
        operand = reader.number()
        reader.expect(_END + extra)
        pointers.update(enumerate(reader.numbers(), base if is_at_base else operand))
    return pointers


def _types(module: Binary) -> list[tuple[bytes, bytes]]:
    """Returns the parameters and results of each type, with a byte for each."""
    reader = module.read(TYPE)
    types = []
    for _ in range(reader.number()):
        reader.expect(_FUNCTION_TYPE)
        types.append((reader.sized(), reader.sized()))
    return types


def _imports(module: Binary) -> list[_Import]:
    reader = module.read(IMPORT)
    imports = []
    for _ in range(reader.number()):
        source = reader.sized()
        name = reader.sized()
        kind = reader.number()
        if kind in (_TABLE_KIND, _GLOBAL_KIND):
            reader.take(1)  # the type of its values
        has_maximum = kind not in (_FUNCTION_KIND, _GLOBAL_KIND) and reader.number()
        imports.append(_Import(source, name, kind, reader.number()))
        if has_maximum:
            reader.number()
    return imports


def _function_types(module: Binary) -> list[int]:
    """Returns the index of each function's type. Imported functions come first."""
    imported = [one.detail for one in _imports(module) if one.kind == _FUNCTION_KIND]
    return imported + module.read(FUNCTION).numbers()


def _exports(module: Binary) -> dict[bytes, int]:
    """Returns the index of each export among the items of its kind."""
    reader = module.read(EXPORT)
    exports = [(reader.sized(), reader.number(), reader.number()) for _ in range(reader.number())]
    return {name: index for name, _kind, index in exports}


def _exported_constant(main: Binary, name: bytes) -> int:
    """Returns the value of a global. The first module imports none."""
    reader = main.read(GLOBAL)
    values = []
    for _ in range(reader.number()):
        reader.take(2)  # its type, and whether it is mutable
        reader.expect(_I32_CONST)
        values.append(reader.number())
        reader.expect(_END)
    return values[_exports(main)[name]]
