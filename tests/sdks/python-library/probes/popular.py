"""The packages of the table in docs/build/python-packages.md.

A docstring is the row's text on what was tried.
"""

from datetime import UTC, datetime

import boto3

from .checks import equal, raises

# loads the description of the service into the snapshot
boto3.client("s3", aws_access_key_id="", aws_secret_access_key="")


def use_boto3(api):
    """signed upload to and download from a stand-in for S3"""
    s3 = boto3.client(
        "s3", endpoint_url=api, aws_access_key_id="ann", aws_secret_access_key="secret"
    )
    s3.put_object(Bucket="bucket", Key="note", Body=b"hello")
    equal(s3.get_object(Bucket="bucket", Key="note")["Body"].read(), b"hello")
    with raises(RuntimeError, "names in a string"):
        boto3.client("SQS".lower())


def use_urllib3(api):
    """pool, multipart form, retries"""
    import urllib3

    pool = urllib3.PoolManager()
    assert (
        'filename="a.txt"'
        in pool.request("POST", f"{api}/echo", fields={"file": ("a.txt", "text")}).json()["body"]
    )
    with raises(urllib3.exceptions.MaxRetryError, "too many 404"):
        pool.request("GET", f"{api}/missing", retries=urllib3.Retry(2, status_forcelist=[404]))


def use_requests(api):
    """session, redirect, cookies, gzip, guessed encoding"""
    import requests

    with requests.Session() as session:
        equal(session.get(f"{api}/login").json()["cookie"], "user=ann")
        equal(session.get(f"{api}/gzip").text, "Schöne Grüße aus Köln")


def use_cryptography(_):
    """Fernet"""
    # without `try`, the build would fail with this message
    try:
        from cryptography.fernet import Fernet
    except ImportError as error:
        return error
    cipher = Fernet(Fernet.generate_key())
    equal(cipher.decrypt(cipher.encrypt(b"note")), b"note")
    return None


def use_python_dateutil(_):
    """parser, time zones, recurrence"""
    from dateutil import parser, rrule, tz

    start = parser.parse("Jan 31st 2024, 9am").replace(tzinfo=tz.gettz("America/New_York"))
    equal(rrule.rrule(rrule.MONTHLY, start)[1], datetime(2024, 3, 31, 13, tzinfo=UTC))


def use_pyyaml(_):
    """load and dump"""
    import yaml

    equal(yaml.safe_dump(yaml.safe_load("{a: &x 0x10, b: [*x, yes]}")), "a: 16\nb:\n- 16\n- true\n")


def use_pydantic(_):
    """a model"""
    try:
        from pydantic import BaseModel
    except ImportError as error:
        return error

    class Item(BaseModel):
        count: int

    equal(Item(count="3").count, 3)
    return None


def use_pygments(_):
    """lexer and formatter by name"""
    from pygments import formatters, highlight, lexers

    assert '<span class="kc">true</span>' in highlight(
        "[true]", lexers.get_lexer_by_name("json"), formatters.get_formatter_by_name("html")
    )


def use_click(_):
    """options, errors, help"""
    import click

    @click.command()
    @click.option("--count", type=int)
    def double(count):
        return 2 * count

    equal(double.main(["--count", "4"], "double", standalone_mode=False), 8)
    with raises(click.BadParameter, "not a valid integer"):
        double.main(["--count", "x"], "double", standalone_mode=False)
    assert "--count INTEGER" in double.get_help(click.Context(double))


def use_httpx(api):
    """client, JSON, redirect, cookies, gzip"""
    import httpx

    with httpx.Client(base_url=api, follow_redirects=True) as client:
        equal(client.get("/login").json()["cookie"], "user=ann")
        equal(client.post("/echo", json=[1]).json()["body"], "[1]")
        equal(client.get("/gzip").text, "Schöne Grüße aus Köln")
