"""The generators of the module `random` that exist in the snapshot."""

import random
from collections.abc import Callable
from typing import Any

from .refusals import refusal

# Without an argument, `seed` would ask the host for 2,496 bytes in each call.
_SEED_BITS = 256

_system = random.SystemRandom()
# What replaces the methods that use the state of a generator. All others are built on these.
_STATELESS: dict[str, Callable[..., Any]] = {
    "random": _system.random,
    "getrandbits": _system.getrandbits,
    "gauss": _system.normalvariate,
    "seed": refusal(RuntimeError, "a workflow cannot seed a shared generator; use Random(seed)"),
}

# The methods that read or replace the state of a generator.
_STATEFUL = (*_STATELESS, "getstate", "setstate")

# The generator behind the functions of the module.
_default: random.Random = vars(random)["_inst"]
_seed = random.Random.seed
# Generators that the build has seeded from the system. Each instance would repeat their numbers.
_generators: dict[int, random.Random] = {}


def begin_import() -> None:
    """Collects the generators that are seeded from the system, until `end_import`."""
    random.Random.seed = _note_seed  # type: ignore[method-assign]
    for name in _STATEFUL:
        setattr(random, name, _late_bound(name))
    vars(random)["seed"] = _seed_default


def end_import() -> None:
    random.Random.seed = _seed  # type: ignore[method-assign]


def begin_call() -> None:
    """componentize-py itself seeds the default generator, through `_seed_default`."""
    for generator in _generators.values():
        generator.seed()


def draw_from_host() -> None:
    """Makes the generators take each number from the host, for the rest of the call.

    The host gives each replay of a workflow the same numbers. A generator with a state of its own
    would not, because a replay skips the steps that have drawn from it.
    """
    _cancel_deferred_seed()
    for generator in (_default, *_generators.values()):
        vars(generator).update(_STATELESS)


def _late_bound(name: str) -> Callable[..., Any]:
    """With this, `draw_from_host` also reaches a function that was imported by its name."""
    return lambda *args, **kwargs: getattr(_default, name)(*args, **kwargs)


def _seed_default(a: Any = None, version: int = 2) -> None:
    """Defers a seed from the system until the first use of the generator.

    The host does not memoize the result of a call that has drawn a random number.
    """
    _cancel_deferred_seed()
    is_in_workflow = "seed" in vars(_default)
    if a is None and not is_in_workflow:
        vars(_default).update(_SEEDING_FIRST)
    else:
        _default.seed(a, version)


def _cancel_deferred_seed() -> bool:
    """Returns whether the default generator was still waiting for its seed."""
    is_deferred = vars(_default).get("seed") is _SEEDING_FIRST["seed"]
    if is_deferred:
        for name in _SEEDING_FIRST:
            del vars(_default)[name]
    return is_deferred


def _seeding_first(name: str) -> Callable[..., Any]:
    def method(*args: Any, **kwargs: Any) -> Any:
        if _cancel_deferred_seed():
            _seed(_default, _system.getrandbits(_SEED_BITS))
        return getattr(_default, name)(*args, **kwargs)

    return method


# What replaces the methods of the default generator while its seed is deferred.
_SEEDING_FIRST = {name: _seeding_first(name) for name in _STATEFUL}


def _note_seed(self: random.Random, a: Any = None, version: int = 2) -> None:
    _seed(self, a, version)
    if a is None:
        _generators[id(self)] = self
    else:
        _generators.pop(id(self), None)
