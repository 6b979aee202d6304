"""Known answers for the random numbers of workflows, which a newer SDK may replay."""

import itertools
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
