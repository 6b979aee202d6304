"""Conduit's requests as prepared statements of PostgreSQL, through its client library libpq."""

import ctypes
import json
import sys
from ctypes import c_char_p, c_int, c_void_p
from typing import Any

from data import session_id

VIEWER = """
    SELECT a.id FROM session s JOIN account a ON a.id = s.account
    WHERE s.id = $1 AND s.password_version = a.password_version"""
# Adds authors and favorites to `articles`. $1 is the viewer, or NULL.
VIEW = """
    SELECT a.slug, a.title, a.description, to_json(a.tags), a.created_at, a.updated_at,
        u.username, u.bio, u.image,
        EXISTS (SELECT FROM follow WHERE follower = $1 AND author = a.author),
        EXISTS (SELECT FROM favorite WHERE account = $1 AND article = a.id),
        (SELECT count(*) FROM favorite WHERE article = a.id) {more}
    FROM ({articles}) a JOIN account u ON u.id = a.author ORDER BY a.created_at DESC"""
FOLLOWED = "author IN (SELECT author FROM follow WHERE follower = $1)"
# The inner query reads only an index. With the offset as a parameter, each execution would be
# planned again.
PAGE = """
    SELECT article.* FROM article JOIN (
        SELECT id FROM article WHERE {condition} ORDER BY created_at DESC LIMIT 20 OFFSET {offset}
    ) page USING (id)"""
TAGGED = "SELECT * FROM article WHERE tags @> ARRAY[$2] ORDER BY created_at DESC LIMIT 20"
COUNT = "SELECT count(*) FROM article WHERE "
TAGS = """
    SELECT tag FROM (SELECT tags FROM article ORDER BY created_at DESC LIMIT 1000) latest,
        unnest(tags) tag
    GROUP BY tag ORDER BY count(*) DESC, tag LIMIT 20"""
ARTICLE = VIEW.format(articles="SELECT * FROM article WHERE slug = $2", more=", a.body")
# Parallel workers and compilation would add processor time.
SETTINGS = ["max_parallel_workers_per_gather = 0", "jit = off", "timezone = 'UTC'"]
# The values of `ExecStatusType` that mean success.
COMMAND_OK, TUPLES_OK = 1, 2

libpq = ctypes.CDLL("libpq.so.5")
for function in [libpq.PQconnectdb, libpq.PQprepare, libpq.PQexecPrepared]:
    function.restype = c_void_p
for function in [libpq.PQerrorMessage, libpq.PQgetvalue]:
    function.restype = c_char_p


class Postgres:
    """One connection to the server that the variables PGHOST and PGPORT name."""

    def __init__(self) -> None:
        self.connection = c_void_p(libpq.PQconnectdb(b""))
        self.statements: dict[str, bytes] = {}
        for setting in SETTINGS:
            self.rows(f"SET {setting}")
        self.pid = int(self.rows("SELECT pg_backend_pid()")[0][0])

    def rows(self, sql: str, *parameters: str | None) -> list[list[str]]:
        """Runs a statement, and prepares it at its first use."""
        if sql not in self.statements:
            name = self.statements[sql] = b"s%d" % len(self.statements)
            self.read(libpq.PQprepare(self.connection, name, sql.encode(), 0, None))
        values = (c_char_p * len(parameters))(*(text and text.encode() for text in parameters))
        name, count = self.statements[sql], c_int(len(values))
        return self.read(libpq.PQexecPrepared(self.connection, name, count, values, None, None, 0))

    def read(self, address: int | None) -> list[list[str]]:
        result = c_void_p(address)
        if libpq.PQresultStatus(result) not in (COMMAND_OK, TUPLES_OK):
            sys.exit(f"error: PostgreSQL: {libpq.PQerrorMessage(self.connection).decode()}")
        columns = range(libpq.PQnfields(result))
        rows = [
            [libpq.PQgetvalue(result, row, column).decode() for column in columns]
            for row in range(libpq.PQntuples(result))
        ]
        libpq.PQclear(result)
        return rows

    def viewer(self, token: str | None) -> str | None:
        return self.rows(VIEWER, session_id(token))[0][0] if token else None

    def feed(self, token: str) -> dict[str, Any]:
        viewer = self.viewer(token)
        rows = self.views(PAGE.format(condition=FOLLOWED, offset=0), viewer)
        return list_json(rows, self.rows(COUNT + FOLLOWED, viewer))

    def latest(self, offset: int, token: str | None = None) -> dict[str, Any]:
        rows = self.views(PAGE.format(condition="true", offset=offset), self.viewer(token))
        return list_json(rows, self.rows(COUNT + "true"))

    def tagged(self, tag: str) -> dict[str, Any]:
        return list_json(self.views(TAGGED, None, tag), self.rows(COUNT + "tags @> ARRAY[$1]", tag))

    def views(self, articles: str, *parameters: str | None) -> list[list[str]]:
        return self.rows(VIEW.format(articles=articles, more=""), *parameters)

    def article(self, slug: str) -> dict[str, Any]:
        [[*row, body]] = self.rows(ARTICLE, None, slug)
        return {"article": {**article_json(row), "body": body}}

    def tags(self) -> dict[str, Any]:
        return {"tags": [tag for [tag] in self.rows(TAGS)]}


def list_json(rows: list[list[str]], count: list[list[str]]) -> dict[str, Any]:
    return {"articles": [article_json(row) for row in rows], "articlesCount": int(count[0][0])}


def article_json(row: list[str]) -> dict[str, Any]:
    slug, title, description, tags, created, updated, name, bio, image, *flags, count = row
    following, favorited = (flag == "t" for flag in flags)
    created, updated = (time.replace(" ", "T").replace("+00", "Z") for time in (created, updated))
    return {
        "slug": slug,
        "title": title,
        "description": description,
        "tagList": json.loads(tags),
        "createdAt": created,
        "updatedAt": updated,
        "author": {"username": name, "bio": bio, "image": image, "following": following},
        "favorited": favorited,
        "favoritesCount": int(count),
    }
