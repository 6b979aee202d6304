"""Tests the expected output of `oprc class client --lang python` against prepared responses."""

import io
import json
import pickle
import sys
import unittest
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from unittest import mock
from urllib.response import addinfourl

EXPECTED = Path(__file__).parents[2] / "cli/src/client_code/expected"
sys.path.append(str(EXPECTED))

from every_type import CallError, EveryTypeClient, PutCardFailure  # noqa: E402

TIME = "2027-01-02T03:04:05.678000+00:00"
DUE = datetime.fromisoformat(TIME)
BOARD = EveryTypeClient("http://127.0.0.1:1").object("a")


def put_card(body, *arguments, status=200):
    """Makes a call that is answered with `body`. Returns its result, and what it has sent."""
    response = addinfourl(io.BytesIO(body.encode()), {}, "", status)
    with mock.patch("urllib.request.urlopen", return_value=response) as urlopen:
        result = BOARD.put_card(*arguments or [{"dueAt": DUE}])
    return result, urlopen.call_args.args[0].data.decode()


class ClientTest(unittest.TestCase):
    def failure(self, document, status):
        with self.assertRaises(CallError) as raised:
            put_card(json.dumps(document), status=status)
        return raised.exception

    def test_result_is_sent_back_as_it_came(self):
        for text in (EXPECTED / "cards.jsonl").read_text().splitlines():
            card, _ = put_card(text)
            _, sent = put_card(text, card)
            self.assertEqual(sent.replace("000+00:00", "Z"), f'{{"card":{text}}}')

    def test_result_has_native_values_and_members_of_a_later_version(self):
        members = {
            "dueAt": (TIME, DUE),
            "note": (TIME, TIME),
            "votes": ({"ann": 2}, {"ann": 2}),
            "days": ([[7, "2027-01-02"]], [(7, date(2027, 1, 2))]),
            "price": (0.1, Decimal("0.1")),
            "extra": ([0.1], [0.1]),
            "owner": (
                {"id": "a", "since": TIME, "added": 1},
                {"id": "a", "since": DUE, "added": 1},
            ),
        }
        card, _ = put_card(json.dumps({name: form for name, (form, _) in members.items()}))
        self.assertEqual(card, {name: value for name, (_, value) in members.items()})

    def test_none_is_sent_as_null(self):
        _, sent = put_card(json.dumps({"dueAt": TIME}), {"dueAt": DUE}, None)
        self.assertEqual(json.loads(sent), {"card": {"dueAt": TIME}, "__proto__": None})

    def test_result_of_another_type_is_an_error(self):
        self.assertEqual(self.failure({"dueAt": 7}, 200).code, "unexpected-response")

    def test_only_a_declared_error_has_the_subclass_also_after_pickling(self):
        for error, expected in [
            ({"lockedUntil": TIME}, (PutCardFailure, {"lockedUntil": DUE})),
            ("sold out", (CallError, "sold out")),
        ]:
            failure = self.failure({"code": "function-error", "error": error}, 422)
            copy = pickle.loads(pickle.dumps(failure))
            self.assertEqual((type(copy), copy.error), expected)

    def test_only_the_error_of_the_method_ends_the_doubt_about_an_earlier_attempt(self):
        for code, is_unknown in [("unauthenticated", True), ("function-error", False)]:
            refusal = addinfourl(io.BytesIO(json.dumps({"code": code}).encode()), {}, "", 400)
            with (
                mock.patch("urllib.request.urlopen", side_effect=[ConnectionResetError, refusal]),
                self.assertRaises(CallError) as raised,
            ):
                BOARD.reset()
            failure = raised.exception
            self.assertEqual((failure.code, failure.may_have_taken_effect), (code, is_unknown))

    def test_each_call_has_the_current_token(self):
        tokens = iter(["first", "renewed"])
        board = EveryTypeClient("http://127.0.0.1:1", api_key=lambda: next(tokens)).object("a")
        responses = [addinfourl(io.BytesIO(), {}, "", 204) for _ in range(2)]
        with mock.patch("urllib.request.urlopen", side_effect=responses) as urlopen:
            board.reset()
            board.reset()
        sent = [call.args[0].get_header("Authorization") for call in urlopen.call_args_list]
        self.assertEqual(sent, ["Bearer first", "Bearer renewed"])
