"""Prints the number of addresses in a field of the class User. Fails if two objects have the same.

    addresses.py SERVER FIELD

The query reads the addresses in their order, so equal addresses are neighbours.
"""

import json
import sys
from collections.abc import Iterator
from urllib.request import ProxyHandler, Request, build_opener

PAGE_OBJECTS = 10_000


def addresses(server: str, field: str) -> Iterator[str]:
    opener = build_opener(ProxyHandler({}))
    url = f"{server}/api/v1/classes/User/query"
    query = {
        "where": {field: {"starts_with": "user"}},
        "order": [field],
        "fields": [field],
        "limit": PAGE_OBJECTS,
    }
    while True:
        request = Request(url, json.dumps(query).encode(), {"content-type": "application/json"})
        with opener.open(request) as response:
            page = json.load(response)
        yield from (item["fields"][field] for item in page["items"])
        if page["next"] is None:
            return
        query["after"] = page["next"]


def main(server: str, field: str) -> None:
    count, previous = 0, ""
    for address in addresses(server, field):
        if address == previous:
            sys.exit(f"error: {address} has two owners in the field {field}")
        count, previous = count + 1, address
    print(count)


main(*sys.argv[1:])
