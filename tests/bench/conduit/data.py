"""Writes the same seeded data of Conduit for both systems into the current folder.

    data.py USERS

Each class gets CLASS.jsonl for `oprc class import`, and each table gets TABLE.csv for PostgreSQL.
"""

import csv
import hashlib
import json
import random
import sys
import uuid
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Any

ARTICLES_PER_USER = 10
FAVORITES_PER_USER = 10
# The first users have a session and follow many authors. The other users follow few.
READERS = 10
FOLLOWED_BY_READER = 100
FOLLOWED_BY_OTHERS = 5
TAGS = [f"tag{number:02}" for number in range(50)]
TAGS_PER_ARTICLE = 3
START = datetime(2026, 1, 1, tzinfo=UTC)

Objects = dict[str, dict[str, Any]]


def token_of(reader: int) -> str:
    return f"token-of-reader-{reader}"


def session_id(token: str) -> str:
    return hashlib.blake2s(token.encode()).hexdigest()


def slug_of(article: int) -> str:
    return f"the-title-of-article-{article}"


def random_ids(count: int) -> list[str]:
    return [str(uuid.UUID(int=random.getrandbits(128), version=4)) for _ in range(count)]


def account(number: int, users: list[str]) -> dict[str, Any]:
    followed = FOLLOWED_BY_READER if number < READERS else FOLLOWED_BY_OTHERS
    return {
        "email": f"user{number}@example.com",
        "username": f"user{number}",
        "bio": f"User {number} writes about databases and distributed systems.",
        "image": f"https://example.com/pictures/{number}.png",
        "password_hash": "x" * 97,
        "password_version": 1,
        "following": sorted(random.sample(users, min(followed, len(users)))),
    }


def article(number: int, users: list[str]) -> dict[str, Any]:
    time = f"{START + timedelta(minutes=number):%Y-%m-%dT%H:%M:%SZ}"
    return {
        "slug": slug_of(number),
        "title": f"The title of article {number}",
        "description": f"One sentence that says what article {number} is about.",
        "body": f"A sentence of article {number}. " * 30,
        "tags": sorted(random.sample(TAGS, TAGS_PER_ARTICLE)),
        "author": random.choice(users),
        "created_at": time,
        "updated_at": time,
    }


def favorites(users: list[str], articles: list[str]) -> Objects:
    """Newer articles have more favorites."""
    marks: Objects = {}
    for user in users:
        for _ in range(FAVORITES_PER_USER):
            marked = articles[-1 - int(random.random() ** 2 * len(articles))]
            marks[f"{user}:{marked}"] = {"user": user, "article": marked}
    return marks


def write_class(name: str, objects: Objects) -> None:
    with open(f"{name}.jsonl", "w") as file:
        for key, fields in objects.items():
            print(json.dumps({"id": key, "fields": fields}), file=file)


def write_table(name: str, rows: Iterable[Iterable[Any]]) -> None:
    def cell(value: Any) -> Any:
        return f"{{{','.join(value)}}}" if isinstance(value, list) else value

    with open(f"{name}.csv", "w", newline="") as file:
        csv.writer(file).writerows(map(cell, row) for row in rows)


def main(count: int) -> None:
    random.seed(1)
    users, article_ids = random_ids(count), random_ids(count * ARTICLES_PER_USER)
    accounts = {key: account(number, users) for number, key in enumerate(users)}
    articles = {key: article(number, users) for number, key in enumerate(article_ids)}
    marks = favorites(users, article_ids)
    sessions: Objects = {
        session_id(token_of(reader)): {"account": users[reader], "password_version": 1}
        for reader in range(READERS)
    }
    write_class("Account", accounts)
    write_class("Session", sessions)
    write_class("Article", articles)
    write_class("Favorite", marks)

    # PostgreSQL has a table for the followed authors.
    follows = [(key, author) for key in users for author in accounts[key].pop("following")]
    write_table("follow", follows)
    write_table("favorite", (mark.values() for mark in marks.values()))
    for name, objects in [("account", accounts), ("session", sessions), ("article", articles)]:
        write_table(name, ([key, *fields.values()] for key, fields in objects.items()))


if __name__ == "__main__":
    main(int(sys.argv[1]))
