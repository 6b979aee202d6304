import importlib
import json
import logging
import random
from datetime import UTC, datetime
from pathlib import Path

from .checks import equal, raises

logging.basicConfig(level=logging.INFO)
logging.info("the build may log too")
UNSEEDED = random.Random()
SEEDED = random.Random(1)


class Loader:
    """Keeps a function from the time of the build, as botocore does."""

    opener = open


def check_imports_in_functions(_):
    from . import late

    assert late.OBJECT
    # the build cannot see these names
    xml, sqlite, statistics = map(
        importlib.import_module, ["xml.etree.ElementTree", "sqlite3", "statistics"]
    )
    equal(xml.fromstring("<a b='c'/>").get("b"), "c")
    equal(sqlite.connect(":memory:").execute("select 6 * 7").fetchone(), (42,))
    equal(statistics.median([1, 9, 4]), 4)


def check_recursion_through_builtins(_):
    def count(levels):
        return levels and 1 + max(map(count, [levels - 1]))

    equal(count(800), 800)
    with raises(RecursionError):
        count(-1)


def check_package_data(_):
    import pkgutil
    from importlib import metadata, resources

    equal((resources.files("probes") / "data/greeting.txt").read_text(), "Grüße\n")
    equal(pkgutil.get_data("probes", "data/greeting.txt"), "Grüße\n".encode())
    equal(
        [
            (path.name, path.is_file(), path.stat().st_size)
            for path in Path(__file__).parent.rglob("*.txt")
        ],
        [("greeting.txt", True, 8)],
    )
    equal(Loader().opener("probes/data/greeting.txt").read(), "Grüße\n")
    assert "late" in [module.name for module in pkgutil.iter_modules([Path(__file__).parent])]
    equal(metadata.version("httpx"), importlib.import_module("httpx").__version__)


def check_codecs(_):
    equal(
        "€".encode("cp1252") + "あ".encode("shift_jis") + "a".encode("utf-16-be"),
        b"\x80\x82\xa0\x00a",
    )
    equal("bücher.example".encode("idna"), b"xn--bcher-kva.example")


def check_password_hashes(_):
    from hashlib import pbkdf2_hmac, scrypt

    # the values of CPython with OpenSSL
    equal(
        pbkdf2_hmac("SHA256", b"password", b"salt", 100_000).hex(),
        "0394a2ede332c9a13eb82e9b24631604c31df978b4e2f0fbd2c549944f9d79a5",
    )
    equal(pbkdf2_hmac("sha3_256", bytearray(), b"salt", 2, 8).hex(), "049614ae83decfdb")
    equal(scrypt(b"password", salt=b"salt", n=2**14, r=8, p=1, dklen=8).hex(), "745731af4484f323")

    with raises(ValueError, "the limit is 5000000"):
        pbkdf2_hmac("sha256", b"", b"", 10**9)
    with raises(ValueError, "raise maxmem"):
        scrypt(b"", salt=b"", n=2**15, r=8, p=1)
    with raises(TypeError):
        pbkdf2_hmac("sha256", "text", b"", 1)


def check_dates(_):
    from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

    noon = datetime.strptime("1 July 2024 12:00 +0000", "%d %B %Y %H:%M %z")
    equal(noon, datetime(2024, 7, 1, 12, tzinfo=UTC))
    equal(noon.astimezone(ZoneInfo("Europe/Berlin")).strftime("%H %Z"), "14 CEST")
    with raises(ZoneInfoNotFoundError):
        ZoneInfo("Europe/Atlantis")


def check_missing_features_are_named(_):
    import socket
    import subprocess
    import tempfile
    import threading

    with raises(OSError, "use oprc_sdk.http.serve"):
        socket.create_server(("127.0.0.1", 8000))
    with raises(OSError, "with TCP"):
        socket.socket(type=socket.SOCK_DGRAM)
    with raises(RuntimeError, "no threads"):
        threading.Thread(target=print).start()
    with raises(OSError, "processes"):
        subprocess.run(["ls"], check=False)
    with raises(OSError, "cannot write files"):
        Path("out.txt").write_text("lost")
    with raises(OSError, "no temporary files"):
        tempfile.TemporaryFile().close()
    with raises(FileNotFoundError, "only the files inside of the packages"):
        open("oprc.toml").close()


def random_values(_):
    import secrets
    import uuid

    return json.dumps(
        [
            SEEDED.random(),
            random.random(),
            UNSEEDED.random(),
            str(uuid.uuid4()),
            uuid.uuid1().node,
            secrets.token_hex(),
        ]
    )


def log_and_fail(_):
    logging.getLogger("shop").info("paid %d", 3)
    return json.loads("{")
