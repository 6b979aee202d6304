"""The generators of the module `random` that exist in the snapshot."""

import os
import random
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

_SEED_BYTES = 32

_seed = random.Random.seed
# Generators that the build has seeded from the system. Each instance would repeat their numbers.
_generators: dict[int, random.Random] = {}


def begin_import() -> None:
    """Collects the generators that are seeded from the system, until `end_import`."""
    random.Random.seed = _note_seed  # type: ignore[method-assign]


def end_import() -> None:
    random.Random.seed = _seed  # type: ignore[method-assign]


def begin_call() -> None:
    """componentize-py itself seeds the generator behind the functions of `random`."""
    for generator in _generators.values():
        generator.seed()


def restart() -> None:
    """Seeds all generators from the host, whose numbers a workflow gets again in each replay.

    It takes the same number of bytes however many generators a build has.
    """
    seed = int.from_bytes(os.urandom(_SEED_BYTES))
    for index, generator in enumerate(_all()):
        generator.seed(seed + index)


@contextmanager
def apart() -> Iterator[None]:
    """Gives the body of a step numbers of its own, so that skipping it shifts no later ones."""
    states = [(generator, generator.getstate()) for generator in _all()]
    restart()
    try:
        yield
    finally:
        for generator, state in states:
            generator.setstate(state)


def _all() -> list[Any]:
    # The module has the functions of a generator.
    return [random, *_generators.values()]


def _note_seed(self: random.Random, a: Any = None, version: int = 2) -> None:
    _seed(self, a, version)
    if a is None:
        _generators[id(self)] = self
    else:
        _generators.pop(id(self), None)
