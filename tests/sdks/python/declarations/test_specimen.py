"""Each generated value comes back equal, and queries compare it as the language does."""

import json
import os
from contextlib import closing
from http.client import HTTPConnection

import pytest

from oprc_sdk import CallError
from oprc_sdk.testing import TestServer
from specimen import Specimen

SEED = int(os.environ.get("OPRC_TEST_SEED", "1")) % 2**32
SEEDS = [SEED * 1000 + index for index in range(30)]
ORDERED = (
    "flag whole amount price text moment local day opens span serial priority level colour size"
)


def test_generated_values_come_back_and_are_compared_as_in_python(oprc: TestServer) -> None:
    print(f"OPRC_TEST_SEED={SEED}")
    for seed in SEEDS:
        oprc.object(Specimen, str(seed)).generate(seed)
        assert oprc.object(Specimen, str(seed)).changed(seed) == []

    # As after a deployment that has added the other fields, and a member of `options`.
    with closing(HTTPConnection(oprc.url.removeprefix("http://"))) as connection:
        body = json.dumps({"fields": {"options": {}}})
        headers = {"content-type": "application/json"}
        connection.request("PUT", "/api/v1/classes/Specimen/objects/sparse", body, headers)
        assert connection.getresponse().status == 201

    reader = oprc.object(Specimen)
    wrong = [line for name in ORDERED.split() for line in reader.disagreements(name, SEEDS, SEED)]
    assert wrong == []
    assert reader.count_with({"options#/volume": 5, "text": "b"}) == 1


@pytest.mark.parametrize(
    ("name", "bound"), [("data", "AA=="), ("suit", "clubs"), ("zoned", "09:00:00"), ("mixed", 1)]
)
def test_type_without_an_order_has_no_ranges(oprc: TestServer, name: str, bound: object) -> None:
    with pytest.raises(CallError, match="order"):
        oprc.object(Specimen).count_with({name: {"lt": bound}})


def test_half_of_an_emoji_is_an_error_that_a_method_can_catch(oprc: TestServer) -> None:
    errors = oprc.object(Specimen).pass_halves()
    assert ["surrogate" in error for error in errors] == [True] * 4
