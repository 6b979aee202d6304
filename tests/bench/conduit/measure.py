"""Compares the responses of Conduit and PostgreSQL, and prints their processor times as a table.

    measure.py USERS SERVER PID ROUNDS SECONDS

SERVER and PID are the URL and the process of oprc. One client sends the requests one after another.
"""

import json
import sys
import time
from collections.abc import Callable
from functools import partial
from http.client import HTTPConnection
from statistics import median
from typing import Any

from data import ARTICLES_PER_USER, FOLLOWED_BY_READER, READERS, TAGS, slug_of, token_of
from meter import processor_seconds, wait_until_idle
from postgres import Postgres

BASE = "/api/v1/classes/Conduit/http/api"

Request = Callable[[], Any]


class Conduit:
    """One connection to the HTTP handler."""

    def __init__(self, server: str) -> None:
        self.connection = HTTPConnection(server.removeprefix("http://"))

    def get(self, path: str, token: str | None = None) -> Any:
        headers = {"authorization": f"Token {token}"} if token else {}
        self.connection.request("GET", BASE + path, headers=headers)
        response = self.connection.getresponse()
        body = response.read()
        if response.status != 200:
            sys.exit(f"error: GET {path}: {response.status} {body.decode()}")
        return json.loads(body)


def requests(users: int, ours: Conduit, sql: Postgres) -> dict[str, list[tuple[Request, Request]]]:
    """Returns the variants of each request, each for oprc and for PostgreSQL."""
    articles = users * ARTICLES_PER_USER
    offset = min(10_000, articles // 2)
    tokens = [token_of(reader) for reader in range(READERS)]
    slugs = [slug_of(number) for number in range(0, articles, articles // 50)]

    def get(path: str, token: str | None = None) -> Request:
        return partial(ours.get, path, token)

    return {
        f"feed of {min(FOLLOWED_BY_READER, users)} authors, with its count": [
            (get("/articles/feed", token), partial(sql.feed, token)) for token in tokens
        ],
        "list of all articles, with its count": [(get("/articles"), partial(sql.latest, 0))],
        "the same for a signed-in user": [
            (get("/articles", token), partial(sql.latest, 0, token)) for token in tokens
        ],
        "list by tag, with its count": [
            (get(f"/articles?tag={tag}"), partial(sql.tagged, tag)) for tag in TAGS[:10]
        ],
        f"list at offset {offset:,}, with its count": [
            (get(f"/articles?offset={offset}"), partial(sql.latest, offset))
        ],
        "one article": [(get(f"/articles/{slug}"), partial(sql.article, slug)) for slug in slugs],
        "popular tags": [(get("/tags"), sql.tags)],
    }


def milliseconds_each(variants: list[Request], pid: int, seconds: float) -> float:
    """Sends all variants in turn, at least once, and returns the processor time of a request."""
    before, end = processor_seconds(pid), time.monotonic() + seconds
    sent = 0
    while not sent or time.monotonic() < end:
        for request in variants:
            request()
        sent += len(variants)
    return (processor_seconds(pid) - before) * 1000 / sent


def main(users: int, server: str, pid: int, rounds: int, seconds: float) -> None:
    wait_until_idle(pid)
    postgres = Postgres()
    print(
        f"| {users:,} users, {users * ARTICLES_PER_USER:,} articles | oprc | PostgreSQL | ratio |"
    )
    print("| --- | ---: | ---: | ---: |")
    for name, variants in requests(users, Conduit(server), postgres).items():
        for ours, theirs in variants:
            if (response := ours()) != (expected := theirs()):
                sys.exit(f"error: {name}: oprc has\n{response}\nbut PostgreSQL has\n{expected}")

        systems = [([v[0] for v in variants], pid), ([v[1] for v in variants], postgres.pid)]
        # The first round fills the caches, and lets PostgreSQL settle on its plans.
        _, *times = (
            [milliseconds_each(*system, seconds) for system in systems] for _ in range(rounds + 1)
        )
        our_ms, their_ms = map(median, zip(*times, strict=True))
        print(
            f"| {name} | {our_ms:.2f} ms | {their_ms:.2f} ms | {our_ms / their_ms:.1f} |",
            flush=True,
        )


if __name__ == "__main__":
    users, server, pid, rounds, seconds = sys.argv[1:]
    main(int(users), server, int(pid), int(rounds), float(seconds))
