"""Prints COUNT names as an export of oprc, or with --tsv for PostgreSQL.

One in twenty has the given name Benjamín, and as many the family name Lee. Only the first 20 have
both, and only these are also called Quigley. So a search for either pair has the same results for
any count.
"""

import itertools
import json
import random
import sys

MATCHES = 20
SYLLABLES = ["ka", "mi", "to", "ra", "sú", "no", "di", "fa", "go", "hé", "vi", "po"]
NAMES = ["".join(parts).title() for parts in itertools.product(SYLLABLES, repeat=3)]


def name_of(number: int) -> str:
    if number < MATCHES:
        return "Lee Quigley, Benjamín"
    given, family = random.choices(NAMES, k=2)
    kind = random.randrange(20)
    return f"{'Lee' if kind == 0 else family}, {'Benjamín' if kind == 1 else given}"


random.seed(1)
for number in range(int(sys.argv[1])):
    # The matches are spread over the order of the ids.
    key, name = f"{random.getrandbits(64):016x}", name_of(number)
    line = json.dumps({"id": key, "fields": {"name": name}})
    print(f"{key}\t{name}" if "--tsv" in sys.argv else line)
