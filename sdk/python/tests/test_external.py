import unittest
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Protocol
from unittest import mock

from oprc_sdk import external, host, start_task
from oprc_sdk.tasks import task_call

# other tests replace them
DEFAULT = host.imports()


@dataclass
class Line:
    mean_slope: float


class Workers(Protocol):
    def fit_line(self, readings: list[float], window_size: int = 2) -> Line: ...
    def reset(self) -> None: ...


workers = external(Workers)


class ExternalTest(unittest.TestCase):
    def setUp(self) -> None:
        self.call = mock.Mock(return_value=b'{"mean_slope": 2, "added": true}')
        self.imports = SimpleNamespace(**vars(DEFAULT))
        self.imports.objects = SimpleNamespace(call=self.call)
        host.use(self.imports)
        self.addCleanup(host.use, DEFAULT)

    def test_call_goes_to_the_running_class_and_has_the_declared_types(self) -> None:
        self.assertEqual(workers.fit_line([1.5], window_size=3), Line(2.0))
        sent = b'{"readings":[1.5],"window-size":3}'
        self.call.assert_called_once_with("UnitTest", "fit-line", sent)
        self.assertIsNone(workers.reset())

    def test_result_of_another_type_is_an_error(self) -> None:
        for body in (b"null", b"5", b"{}", b'{"mean_slope": "2"}'):
            self.call.return_value = body
            with self.subTest(body), self.assertRaisesRegex(TypeError, "the result of fit_line"):
                workers.fit_line([])

    def test_function_must_name_the_class(self) -> None:
        self.imports.context = SimpleNamespace(self=lambda: None)
        self.imports.tasks = SimpleNamespace(current=lambda: None)
        with self.assertRaisesRegex(RuntimeError, "does not know its class"):
            workers.reset()

        external(Workers, "Sensor").reset()
        self.call.assert_called_once_with("Sensor", "reset", b"{}")

    def test_only_its_own_class_starts_a_task(self) -> None:
        sent = b'{"readings":[1.5],"window-size":2}'
        self.assertEqual(task_call(workers.fit_line, ([1.5],), {}).payload, sent)
        with self.assertRaisesRegex(TypeError, "only a method of Other"):
            task_call(external(Workers, "Other").reset, (), {})

    def test_unit_test_replaces_a_function_and_starts_no_task(self) -> None:
        start_task(workers.fit_line)([1.5])
        with mock.patch.object(workers, "fit_line", return_value=Line(7)):
            self.assertEqual(workers.fit_line([]), Line(7))
        self.call.assert_not_called()
