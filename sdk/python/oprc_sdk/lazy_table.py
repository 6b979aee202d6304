"""Lets a component fill the interpreter's part of its function table on demand.

componentize-py links shared libraries: the first module defines the table, and libpython writes its
5,000 function pointers into it. Wasmtime fills a table lazily only for the module that defines it,
so these writes were the largest cost of each new instance.

This is the lazy binding of a dynamic linker. The pointers move to a table that libpython defines.
In the shared table, each slot begins with a stub of the first module, which calls `bind` to copy
the real pointer into the slot, and then calls that. No existing code changes.
"""

from .wasm import (
    CODE,
    CORE_MODULE,
    CUSTOM,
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

_LIBRARY = b"libpython3.14.so"

_END = b"\x0b"
_CALL_INDIRECT = b"\x11"
_LOCAL_GET = b"\x20"
_GLOBAL_GET = b"\x23"
_TABLE_GET = b"\x25"
_TABLE_SET = b"\x26"
_I32_CONST = b"\x41"
_I32 = b"\x7f"
_FUNCTION_TYPE = b"\x60"
_NO_LOCALS = b"\x00"
# A table of functions without a maximum. Its size follows.
_TABLE_TYPE = b"\x70\x00"
_SHARED_TABLE = number(0)
_OWN_TABLE = number(1)
_BIND_TYPE = _FUNCTION_TYPE + sized(_I32) + sized(b"")
_SLOT = _LOCAL_GET + number(0)
_BIND = sized(
    _NO_LOCALS + _SLOT + _SLOT + _TABLE_GET + _OWN_TABLE + _TABLE_SET + _SHARED_TABLE + _END
)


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
    main = min(modules)
    [library] = [index for index, module in modules.items() if _is_library(module)]
    _bind_lazily(modules[main], modules[library])
    for index in (main, library):
        component.sections[index] = (CORE_MODULE, bytes(modules[index]))
    return bytes(component)


def _is_library(module: Binary) -> bool:
    name = sized(b"name") + b"\x00" + sized(sized(_LIBRARY))
    return any(id == CUSTOM and content.startswith(name) for id, content in module.sections)


def _bind_lazily(main: Binary, library: Binary) -> None:
    base = _exported_constant(main, _LIBRARY + b":table_base")
    pointers = _pointers(library)
    types = _types(library)
    function_types = _function_types(library)

    # `bind` gets a new slot at the end of the shared table.
    table = main.read(TABLE)
    table.expect(number(1) + _TABLE_TYPE)
    bind_slot = table.number()
    main.remove(TABLE)
    main.append(TABLE, [_TABLE_TYPE + number(bind_slot + 1)])

    library.append(TABLE, [_TABLE_TYPE + number(base + len(pointers))])
    library.append(FUNCTION, [number(library.append(TYPE, [_BIND_TYPE]))])
    library.append(CODE, [_BIND])
    library.remove(ELEMENT)
    library.append(
        ELEMENT,
        [
            _segment(_OWN_TABLE, base, pointers),
            _segment(_SHARED_TABLE, bind_slot, [len(function_types)]),
        ],
    )

    bind_type = main.append(TYPE, [_BIND_TYPE])
    first_type = main.append(
        TYPE, [_FUNCTION_TYPE + sized(params) + sized(results) for params, results in types]
    )
    first_stub = len(_function_types(main))

    def stub(slot: int, type_index: int) -> bytes:
        arguments = b"".join(
            _LOCAL_GET + number(index) for index in range(len(types[type_index][0]))
        )
        bind = _I32_CONST + number(slot) + _call(bind_slot, bind_type)
        return sized(_NO_LOCALS + bind + arguments + _call(slot, first_type + type_index) + _END)

    main.append(FUNCTION, [number(first_type + function_types[pointer]) for pointer in pointers])
    main.append(
        CODE, [stub(slot, function_types[pointer]) for slot, pointer in enumerate(pointers, base)]
    )
    main.append(
        ELEMENT, [_segment(_SHARED_TABLE, base, [*range(first_stub, first_stub + len(pointers))])]
    )


def _call(slot: int, type_index: int) -> bytes:
    return _I32_CONST + number(slot) + _CALL_INDIRECT + number(type_index) + _SHARED_TABLE


def _segment(table: bytes, offset: int, functions: list[int]) -> bytes:
    """An active element segment, in the form that names its table."""
    return (
        b"\x02"
        + table
        + _I32_CONST
        + number(offset)
        + _END
        + b"\x00"
        + b"".join(map(number, [len(functions), *functions]))
    )


def _pointers(library: Binary) -> list[int]:
    """Returns the functions of the only element segment, which begins at `table_base`."""
    reader = library.read(ELEMENT)
    reader.expect(number(1) + b"\x00" + _GLOBAL_GET)
    reader.number()
    reader.expect(_END)
    return reader.numbers()


def _types(module: Binary) -> list[tuple[bytes, bytes]]:
    """Returns the parameters and results of each type, with a byte for each."""
    reader = module.read(TYPE)
    types = []
    for _ in range(reader.number()):
        reader.expect(_FUNCTION_TYPE)
        types.append((reader.sized(), reader.sized()))
    return types


def _function_types(module: Binary) -> list[int]:
    """Returns the index of each function's type. Imported functions come first."""
    reader = module.read(IMPORT)
    imported = []
    for _ in range(reader.number()):
        _module = reader.sized()
        _name = reader.sized()
        kind = reader.number()
        if kind == 0:  # a function
            imported.append(reader.number())
        elif kind == 3:  # a global
            reader.take(2)
        else:  # a table or memory without a maximum
            reader.expect(_TABLE_TYPE if kind == 1 else b"\x00")
            reader.number()
    return imported + module.read(FUNCTION).numbers()


def _exported_constant(main: Binary, name: bytes) -> int:
    """Returns the value of a global. The first module imports none."""
    reader = main.read(EXPORT)
    exports = [(reader.sized(), reader.number(), reader.number()) for _ in range(reader.number())]
    [index] = [index for export, _kind, index in exports if export == name]
    reader = main.read(GLOBAL)
    values = []
    for _ in range(reader.number()):
        reader.take(2)  # its type, and whether it is mutable
        reader.expect(_I32_CONST)
        values.append(reader.number())
        reader.expect(_END)
    return values[index]
