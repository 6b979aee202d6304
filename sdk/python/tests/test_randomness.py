"""The seed of a call, and the random numbers of workflows, which a newer SDK may replay."""

import itertools
import os
import random
import unittest
from unittest import mock

from oprc_sdk.runtime import randomness


class WorkflowRandomnessTest(unittest.TestCase):
    def test_numbers_never_change(self) -> None:
        counter = itertools.count(1)

        def from_host(length: int) -> bytes:
            return bytes(next(counter) * 37 % 256 for _ in range(length))

        generator = vars(random)["_inst"]
        with mock.patch.dict(vars(generator)), mock.patch("random._urandom", from_host):
            randomness.draw_from_host()
            drawn = [generator.random(), generator.randint(1, 1000), generator.getrandbits(12)]
            drawn.append(round(generator.gauss(0, 1), 9))

        self.assertEqual(drawn, [0.14566705113417555, 162, 1833, 1.629088476])


class DeferredSeedTest(unittest.TestCase):
    def setUp(self) -> None:
        self.generator = vars(random)["_inst"]
        self.enterContext(mock.patch.dict(vars(self.generator)))
        self.host = self.enterContext(mock.patch("random._urandom", wraps=os.urandom))

    def test_first_use_draws_the_seed(self) -> None:
        for use in (
            lambda: self.generator.choices(range(1_000), k=20),
            lambda: self.generator.randbytes(16),
            lambda: self.generator.gauss(0, 1),
            lambda: self.generator.getstate(),
        ):
            results = []
            for _ in range(2):
                randomness._seed_default(1)  # the state in the snapshot
                self.host.reset_mock()
                randomness._seed_default()
                self.host.assert_not_called()
                results.append(use())
                self.host.assert_called_once()
            self.assertNotEqual(*results)

    def test_explicit_seed_draws_nothing(self) -> None:
        randomness._seed_default()
        randomness._seed_default(7)
        self.assertEqual(self.generator.random(), random.Random(7).random())
        self.host.assert_not_called()

    def test_workflow_cannot_seed(self) -> None:
        randomness._seed_default()
        randomness.draw_from_host()
        self.assertRaisesRegex(RuntimeError, "cannot seed", randomness._seed_default)
