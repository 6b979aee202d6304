import functools
import unittest

from oprc_sdk import http
from oprc_sdk.declarations import interfaces_of
from oprc_sdk.handlers import handlers


class Pages:
    pass


class Stock:
    def clear(self) -> None: ...


class Wrapper:
    async def __call__(self, *arguments): ...


def wsgi(environ, start_response): ...


class HandlersTest(unittest.TestCase):
    def setUp(self) -> None:
        self.addCleanup(handlers.clear)

    def test_protocol_follows_from_the_application(self) -> None:
        for app, protocol in [
            (Wrapper(), "asgi"),
            (lambda scope, receive, send: Wrapper()(scope, receive, send), "asgi"),
            (functools.partial(wsgi), "wsgi"),
        ]:
            http.serve(Pages, app)
            self.assertEqual(handlers.pop(Pages).protocol, protocol)

    def test_mistakes_name_the_remedy(self) -> None:
        with self.assertRaisesRegex(TypeError, "such as Starlette"):
            http.serve(Pages, lambda request: request)
        http.serve(Pages, wsgi)
        with self.assertRaisesRegex(TypeError, "mount one application"):
            http.serve(Pages, wsgi)

    def test_class_without_a_handler_does_not_get_that_of_another(self) -> None:
        http.serve(Pages, wsgi)
        interfaces = interfaces_of({"Pages": Pages, "Stock": Stock})
        self.assertNotIn("http", interfaces["Pages"].entry())
        self.assertIs(interfaces["Stock"].entry()["http"], False)
