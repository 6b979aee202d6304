import unittest
from unittest import mock

from oprc_sdk import host, http


class Err(Exception):
    """An error of the host, with the case of a variant as componentize-py names it."""

    def __init__(self, case: str) -> None:
        self.value = type(case, (), {})()


def entered(resource: mock.MagicMock) -> mock.MagicMock:
    """Lets `with` return the resource itself, and pass exceptions on."""
    resource.__enter__.return_value = resource
    resource.__exit__.return_value = None
    return resource


class HttpTest(unittest.TestCase):
    def setUp(self) -> None:
        self.addCleanup(host.use, host.imports())
        self.host = mock.MagicMock(Err=Err)
        host.use(self.host)
        self.outgoing = self.host.http_types.OutgoingRequest.return_value
        self.host.poll.poll.return_value = [0]
        output = entered(self.outgoing.body().write())
        output.check_write.return_value = 4096
        self.write = output.write
        self.future = entered(self.host.http_handler.handle())
        entered(self.future.subscribe())
        response = entered(self.future.get().value.value)
        response.status.return_value = 404
        entered(response.headers()).entries.return_value = [("vary", b"a"), ("vary", b"b")]
        self.read = entered(entered(response.consume()).stream()).read
        self.read.side_effect = [b'{"a":', b"1}", Err("StreamError_Closed")]

    def test_request_has_an_encoded_path_and_the_length_of_its_body(self) -> None:
        http.post("https://a.example:8?q=ä %20#b", headers={"X-Key": "k\n"}, json="x" * 4095)
        self.outgoing.set_authority.assert_called_once_with("a.example:8")
        self.outgoing.set_path_with_query.assert_called_once_with("/?q=%C3%A4%20%20")
        headers = [
            ("x-key", b"k"),
            ("content-type", b"application/json"),
            ("content-length", b"4097"),
        ]
        self.host.http_types.Fields.from_list.assert_called_once_with(headers)
        self.assertEqual([len(call.args[0]) for call in self.write.call_args_list], [4096, 1])

    def test_post_without_a_body_has_a_length(self) -> None:
        http.post("http://a")
        self.host.http_types.Fields.from_list.assert_called_once_with([("content-length", b"0")])

    def test_response_has_its_headers_and_all_parts_of_its_body(self) -> None:
        response = http.get("http://a")
        self.assertEqual(
            (response.status_code, response.ok, response.headers), (404, False, {"vary": "a, b"})
        )
        self.assertEqual(response.json(), {"a": 1})
        self.future.__exit__.assert_called_once()

    def test_error_has_a_code_and_shows_only_the_origin(self) -> None:
        self.write.side_effect = Err("StreamError_Closed")
        self.future.get().value = Err("ErrorCode_DestinationIpProhibited")
        with self.assertRaisesRegex(
            http.RequestError, "^request to http://a: destination-IP-prohibited$"
        ) as raised:
            http.post("http://a/?key=secret", data="x")
        self.assertEqual(raised.exception.code, "destination-IP-prohibited")

    def test_body_that_breaks_off_is_an_error(self) -> None:
        self.read.side_effect = [b"half", Err("StreamError_LastOperationFailed")]
        self.assertRaisesRegex(http.RequestError, "HTTP-response-incomplete", http.get, "http://a")

    def test_other_urls_are_rejected(self) -> None:
        for url in ["/a", "ftp://a", "http://user:secret@a/"]:
            self.assertRaisesRegex(ValueError, "a URL has the form", http.get, url)


if __name__ == "__main__":
    unittest.main()
