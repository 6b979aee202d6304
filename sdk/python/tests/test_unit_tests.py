import os
import unittest
from datetime import timedelta
from unittest import mock

from oprc_sdk import config, context, emit, host, http, message, remote, timer

# other tests replace them
DEFAULT = host.imports()


class Stock:
    def take(self, count: int) -> None: ...


class UnitTestsTest(unittest.TestCase):
    def test_messages_and_events_have_no_effect_and_calls_fail(self) -> None:
        host.use(DEFAULT)
        message(Stock, "apple").take(3)
        timer(Stock(), "expiry", delay=timedelta(seconds=1)).take(3)
        emit("paid", 5)
        self.assertFalse(context().has_user)
        with self.assertRaisesRegex(RuntimeError, "a unit test cannot call other objects"):
            remote(Stock, "apple").take(3)
        with self.assertRaisesRegex(RuntimeError, "a unit test cannot send HTTP requests"):
            http.get("http://127.0.0.1:1")

    def test_configuration_is_the_environment(self) -> None:
        host.use(DEFAULT)
        with mock.patch.dict(os.environ, {"CURRENCY": "EUR"}, clear=True):
            self.assertEqual(config("CURRENCY"), "EUR")
            self.assertIsNone(config("ABSENT"))


if __name__ == "__main__":
    unittest.main()
