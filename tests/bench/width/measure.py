"""Prints the tables of tests/bench/width/run. The part `import` must run before `requests`."""

import argparse
import itertools
import json
import random
import resource
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import psycopg
from meter import processor_seconds, wait_until_idle
from oprc_client import Oprc

ENTRIES = 1_000
STEPS = 50
MCP_RESULT_BYTES_MAX = 2**20
STORE = """
    INSERT INTO entries SELECT 'big', id, title, done, rank
    FROM json_to_recordset(%s::json -> 0) AS entry(id text, title text, done bool, rank int)
    ON CONFLICT (item, id)
    DO UPDATE SET rank = entries.rank + 1, title = excluded.title, done = excluded.done"""
LOAD = """
    SELECT json_agg(entry)::text
    FROM (SELECT id, title, done, rank FROM entries WHERE item = 'big' ORDER BY id) entry"""
PAGE = "SELECT id, cents, count FROM items WHERE status = 'open' ORDER BY cents, id LIMIT {}"
WRITE = "UPDATE items SET count = count + 1 WHERE id BETWEEN 'o0000000' AND 'o{:07}'"

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("part", choices=["import", "requests"])
for option in ["--rounds", "--objects", "--fields", "--value-bytes"]:
    parser.add_argument(option, type=int, required=True)
parser.add_argument("--seconds", type=float, required=True)
parser.add_argument("--server", nargs=4, action="append", required=True)
args = parser.parse_args()

servers = [Oprc(*server) for server in args.server]
database = psycopg.connect(autocommit=True, prepare_threshold=0)
extra_fields = [f"extra{number}" for number in range(args.fields - 3)]
nonces = itertools.count()


class Load(NamedTuple):
    """One unit of work, and the processes that do it."""

    run: Callable[[], Any]
    pids: list[int]


class Cost(NamedTuple):
    """Processor time in microseconds."""

    servers: float
    command_line: float


def children_seconds() -> float:
    """Returns the processor time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def cost_of(load: Load, seconds: float, items: int) -> Cost:
    """Repeats a load, at least once. The work that it leaves behind counts too."""
    before, children = processor_seconds(*load.pids), children_seconds()
    end, runs = time.monotonic() + seconds, 0
    while not runs or time.monotonic() < end:
        load.run()
        runs += 1
    wait_until_idle(*load.pids, period=0.05)
    used = [processor_seconds(*load.pids) - before, children_seconds() - children]
    return Cost(*(part * 1e6 / runs / items for part in used))


def print_header(title: str, reference: str) -> None:
    cells = [title, reference] + [f"{server.name} | ratio" for server in servers]
    print(f"\n| {' | '.join(cells)} |\n| --- |{' ---: |' * (1 + 2 * len(servers))}", flush=True)


def compare(name: str, pairs: list[tuple[Load, Load]], items: int = 1, once: bool = False) -> None:
    """Prints a row. Each server has a pair of its load and its reference, which can be shared."""
    loads = list({id(load): load for pair in pairs for load in pair}.values())
    if not once:
        for load in loads:
            cost_of(load, args.seconds, items)  # fills the caches
    seconds = 0 if once else args.seconds
    rounds = [[cost_of(load, seconds, items) for load in loads] for _ in range(args.rounds)]
    costs = {
        id(load): Cost(*map(median, zip(*measured, strict=True)))
        for load, measured in zip(loads, zip(*rounds, strict=True), strict=True)
    }

    def text(microseconds: float) -> str:
        return f"{microseconds:,.{1 if microseconds < 100 else 0}f} µs"

    cells = [name, text(sum(costs[id(pairs[0][1])]))]
    for load, reference in pairs:
        cost = costs[id(load)]
        command_line = f" + {text(cost.command_line)}" if cost.command_line else ""
        cells += [text(cost.servers) + command_line, f"{sum(cost) / sum(costs[id(reference)]):.1f}"]
    print(f"| {' | '.join(cells)} |", flush=True)


def beside_postgres(
    name: str, ours: Callable[[Oprc], Any], theirs: Callable[[], Any], **options: Any
) -> None:
    reference = Load(theirs, [database.info.backend_pid])
    compare(name, [(Load(partial(ours, it), it.pids), reference) for it in servers], **options)


def beside_oprc(
    name: str, load: Callable[[Oprc], Any], reference: Callable[[Oprc], Any], **options: Any
) -> None:
    pairs = [tuple(Load(partial(run, it), it.pids) for run in (load, reference)) for it in servers]
    compare(name, pairs, **options)


def sql(statement: str, *values: str) -> Callable[[], Any]:
    return partial(database.execute, statement, values)


def random_text() -> str:
    return random.randbytes(args.value_bytes).hex()[: args.value_bytes]


def objects(numbers: range) -> Iterator[tuple[str, dict[str, Any]]]:
    for number in numbers:
        status = "open" if number % 2 else "paid"
        fields = {"count": 0, "status": status, "cents": number * 7_919 % 100_000}
        yield f"o{number:07}", fields | {name: random_text() for name in extra_fields}


def measure_import() -> None:
    """Each round imports its own part of the objects."""
    for name in extra_fields:
        database.execute(f"ALTER TABLE items ADD {name} text")
    size = args.objects // args.rounds
    parts = [range(first, first + size) for first in range(0, size * args.rounds, size)]
    for part in parts:
        lines = (json.dumps({"id": id, "fields": fields}) + "\n" for id, fields in objects(part))
        Path(f"{part.start}.jsonl").write_text("".join(lines))
    remaining = {system: iter(parts) for system in [database, *servers]}

    def ours(server: Oprc) -> None:
        # The class does not declare the further fields.
        flags = ["--force"] if extra_fields else []
        server.cli("import", "Item", f"{next(remaining[server]).start}.jsonl", *flags)

    def theirs() -> None:
        with database.cursor().copy("COPY items FROM STDIN") as copy:
            for id, fields in objects(next(remaining[database])):
                copy.write_row([id, *fields.values()])

    print_header("processor time, servers + command line", "PostgreSQL")
    beside_postgres("import, each object", ours, theirs, items=size, once=True)


def measure_rows() -> None:
    database.execute("VACUUM ANALYZE")
    export = sql("SELECT row_to_json(items)::text FROM items ORDER BY id")
    name = "export, each object"
    beside_postgres(
        name, lambda it: it.cli("export", "Item"), export, items=args.objects, once=True
    )
    path = "objects?where=status=open&field=cents&field=count&"
    for size in [1_000, 50]:
        name = f"page of {size:,} objects with two fields"
        beside_postgres(name, partial(Oprc.pages, path=path, items=size), sql(PAGE.format(size)))

    entry = {"done": False, "rank": 0}
    entries = [{"id": f"r{n:05}", "title": random_text(), **entry} for n in range(ENTRIES)]
    payload = json.dumps([entries])
    for name, ours, theirs in [
        ("a method stores 1,000 entries", call("big", "store", payload), sql(STORE, payload)),
        ("a method returns 1,000 entries", read("big", "load"), sql(LOAD)),
        ("`GET` of 1,000 fields", lambda it: it.pages("objects/big/fields?", ENTRIES), sql(LOAD)),
        ("a durable write", call("small", "add", "[]"), sql(WRITE.format(0))),
        (
            f"a transaction over {STEPS} objects",
            call("small", "transaction", f"[{STEPS}]"),
            sql(WRITE.format(STEPS - 1)),
        ),
    ]:
        beside_postgres(name, ours, theirs)
        database.execute("VACUUM ANALYZE entries")


def call(
    target: str | None, method: str, payload: str, by: Callable[..., Any] = Oprc.by_rest
) -> Callable[[Oprc], Any]:
    return lambda server: by(server, target, method, payload)


def read(target: str, method: str, by: Callable[..., Any] = Oprc.by_rest) -> Callable[[Oprc], Any]:
    return lambda server: by(server, target, method, f'{{"nonce": {next(nonces)}}}')


def measure_interfaces() -> None:
    print_header("processor time", "reference")
    nested = call("small", "nested-calls", f"[{STEPS}]")
    name = "a workflow step, against a nested call"
    beside_oprc(name, lambda it: it.run_workflow(STEPS), nested, items=STEPS)
    for work, load, result_bytes in [
        ("a small read", partial(read, "small", "value"), 1),
        ("1,000 entries", partial(read, "big", "load"), ENTRIES * (args.value_bytes + 100)),
    ]:
        if result_bytes < MCP_RESULT_BYTES_MAX:
            beside_oprc(f"{work} over MCP, against REST", load(Oprc.by_mcp), load())
        beside_oprc(f"{work} over gRPC, against REST", load(Oprc.by_grpc), load())
    for work, load in [
        ("a write", partial(call, "small", "add", "[]")),
        ("an echo of 50 KB", partial(call, None, "echo", json.dumps(["x" * 50_000]))),
    ]:
        beside_oprc(f"{work} over gRPC, against REST", load(Oprc.by_grpc), load())


if args.part == "import":
    measure_import()
else:
    measure_rows()
    measure_interfaces()
