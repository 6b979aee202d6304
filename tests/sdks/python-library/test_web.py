import http.client
import random
import time
import zlib
from contextlib import closing

import httpx

from network_app import Client, Plain, Web
from sources import place

BASE = "/api/v1/classes/Web/http"


def test_application_sees_the_request_of_the_sender(server):
    seen = server.request(Web, "GET", "/describe/Köln?a=b%26c", headers={"X-Sign": "s"}).json()
    assert seen == {
        "name": "Köln",
        "query": {"a": "b&c"},
        "headers": {
            "accept-encoding": "identity",
            "host": server.url.removeprefix("http://"),
            "x-forwarded-for": "127.0.0.1",
            "x-sign": "s",
        },
        "link": f"{server.url}{BASE}/echo",
    }


def test_blocking_endpoint_behind_middleware_gets_the_raw_body(server):
    body = bytes(range(256)) * 1000
    response = server.request(Web, "POST", "/echo", data=body)
    assert (response.status_code, response.headers["x-stamp"]) == (201, "seen")
    assert response.content == body


def test_background_task_and_shutdown_follow_the_endpoint(server):
    assert server.request(Web, "GET", "/phases").ok
    assert server.object(Web, "phases").note("end") == ["endpoint", "background", "shutdown", "end"]


def test_form_has_a_file_that_starlette_would_move_to_disk(server):
    content = random.Random(1).randbytes(2 << 20)
    with httpx.Client(base_url=server.url + BASE, timeout=60, trust_env=False) as client:
        response = client.post("/upload", data={"title": "Grüße"}, files={"file": content})
    assert response.json() == ["Grüße", zlib.crc32(content)]


def test_response_begins_before_the_request_ends(server):
    address = server.url.removeprefix("http://")
    with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
        connection.request("POST", f"{BASE}/duplex", headers={"Transfer-Encoding": "chunked"})
        connection.send(b"3\r\none\r\n")
        response = connection.getresponse()
        assert response.read(3) == b"ONE"
        connection.send(b"3\r\ntwo\r\n0\r\n\r\n")
        assert response.read() == b"TWO"


def test_endpoint_cleans_up_after_its_client_has_left(server):
    with httpx.stream("GET", f"{server.url}{BASE}/farewell", timeout=60, trust_env=False) as stream:
        assert next(stream.iter_bytes()).startswith(b"tick")
    for _ in range(300):
        if "left" in server.object(Web, "farewell").note("waiting"):
            return
        time.sleep(0.1)
    raise AssertionError("the endpoint has not ended")


def test_file_of_a_package_is_served(server):
    assert server.request(Web, "GET", "/static/greeting.txt").text == "Grüße\n"
    head = server.request(Web, "HEAD", "/static/greeting.txt")
    assert (head.status_code, head.headers["content-length"]) == (200, "8")
    assert "1970" not in head.headers["last-modified"]
    assert server.request(Web, "GET", "/static/missing.txt").status_code == 404


def test_error_page_of_the_application_reaches_the_client(server):
    response = server.request(Web, "GET", "/fail")
    assert (response.status_code, response.text) == (500, "Internal Server Error")


def test_exception_without_a_response_names_its_line(server):
    problem = server.request(Plain, "GET", "/").json()
    line = place("probes/web.py", "HTTP_X_USER", "plain")
    assert problem["detail"] == f"KeyError: 'HTTP_X_USER' ({line})"


def test_each_class_has_its_own_handler_or_none(server):
    headers = {"X-User": "ann", "X_User": "bob"}
    response = server.request(Plain, "PUT", "/ä?b", headers=headers, data="!")
    assert response.text == "ann!"
    assert response.headers["x-url"] == f"{server.url}/api/v1/classes/Plain/http/%C3%A4?b"
    assert server.request(Client, "GET", "/").json()["code"] == "not-found"
