"""A Zenoh client for oprc: calls, reads, writes, events and errors, without HTTP.

`run-mesh.sh` runs this program. Arguments: the mesh endpoint, such as tcp/127.0.0.1:7447; the file
with the mesh secret; the file with a key's token.
"""

import json
import queue
import sys
from urllib.parse import quote

import zenoh


class ApiError(Exception):
    """An error response with its problem document."""

    def __init__(self, problem):
        super().__init__(f"{problem['code']}: {problem['detail']}")
        self.problem = problem


def key_of(*segments):
    return "oprc/api/" + "/".join(quote(segment, safe="") for segment in segments)


class Client:
    def __init__(self, endpoint, secret, key):
        config = zenoh.Config()
        config.insert_json5("mode", '"client"')
        config.insert_json5("connect/endpoints", json.dumps([endpoint]))
        config.insert_json5(
            "transport/auth/usrpwd", json.dumps({"user": "oprc", "password": secret})
        )
        self.session = zenoh.open(config)
        self.key = key

    def query(self, key, payload=b"", encoding="application/json", timeout=10.0, **options):
        """Returns the result and its metadata. The result is None if the method has none."""
        attachment = json.dumps({"key": self.key, "timeout-ms": int(timeout * 1000), **options})
        # longer than the call's own deadline, so that the error of a timed-out call arrives
        replies = self.session.get(
            key, payload=payload, encoding=encoding, attachment=attachment, timeout=timeout + 1.0
        )
        for reply in replies:
            if reply.err is not None:
                raise ApiError(json.loads(reply.err.payload.to_bytes()))
            metadata = json.loads(reply.ok.attachment.to_bytes())
            result = reply.ok.payload.to_bytes()
            encoding = str(reply.ok.encoding)
            if encoding == "application/json":
                return json.loads(result), metadata
            return (result if encoding == "application/octet-stream" else None), metadata
        # no gateway was reachable or the reply was lost: a retry is safe only with an idempotency
        # key
        raise TimeoutError(key)

    def invoke(self, cls, object, method, arguments, **options):
        key = key_of(cls, "objects", object, "invokes", method)
        return self.query(key, json.dumps(arguments), **options)

    def read(self, cls, object, **options):
        return self.query(key_of(cls, "objects", object), **options)

    def update(self, cls, object, change):
        """Sets the fields that `change` computes from the present ones, in one turn."""
        key = key_of(cls, "patch", "objects", object)
        while True:
            found, metadata = self.read(cls, object)
            document = json.dumps({"fields": change(found["fields"])})
            try:
                return self.query(key, document, **{"if-match": metadata["etag"]})
            except ApiError as error:
                if error.problem["code"] != "version-mismatch":
                    raise

    def delete(self, cls, object, **options):
        return self.query(key_of(cls, "delete", "objects", object), **options)

    def submit(self, cls, object, method, arguments, **options):
        """Starts an asynchronous call, and returns its id."""
        key = key_of(cls, "async", "objects", object, "invokes", method)
        call, _ = self.query(key, json.dumps(arguments), **options)
        return call["id"]

    def result(self, cls, call_id):
        """Waits for the result of an asynchronous call."""
        while True:
            call, _ = self.query(key_of(cls, "invocations", call_id), **{"wait-ms": 5000})
            if call["state"] in ("done", "failed"):
                if "problem" in call:
                    raise ApiError(call["problem"])
                return call.get("result")


def main(endpoint, secret_file, key_file):
    with open(secret_file) as secret, open(key_file) as key:
        client = Client(endpoint, secret.read().strip(), key.read().strip())
    with client.session as session:
        events = queue.Queue()
        watching = session.declare_subscriber("oprc/events/Counter/*", events.put)

        count, metadata = client.invoke("Counter", "alice", "increment", {"by": 5})
        print("increment:", count, "at version", metadata["version"])

        # two requests with the same idempotency key take effect once
        for _ in range(2):
            count, metadata = client.invoke(
                "Counter", "alice", "increment", {"by": 2}, **{"idempotency-key": "py-1"}
            )
        assert metadata["replayed"], metadata
        print("once:", count)

        found, metadata = client.read("Counter", "alice")
        print("object:", found, "etag", metadata["etag"])
        assert found["fields"] == {"count": 7}, found

        client.update("Counter", "alice", lambda fields: {"count": 2 * fields["count"]})
        call_id = client.submit("Counter", "alice", "increment", {"by": 1})
        count = client.result("Counter", call_id)
        print("doubled, and incremented asynchronously:", count)
        assert count == 15, count
        client.delete("Counter", "alice")

        for request in (
            lambda: client.read("Counter", "alice"),
            lambda: client.invoke("Counter", "alice", "nothing", {}),
            lambda: client.invoke("Counter", "alice", "increment", {"by": "x"}),
        ):
            try:
                request()
                raise AssertionError("the request must fail")
            except ApiError as error:
                print("refused:", error)

        # events before the subscription is active are lost: repeat until one arrives
        while True:
            client.invoke("Counter", "bob", "increment", {"by": 1})
            try:
                event = events.get(timeout=1.0)
                break
            except queue.Empty:
                continue
        change = json.loads(event.payload.to_bytes())
        assert str(event.encoding) == "application/json", event.encoding
        print("event:", change["object"], "version", change["version"], change["changes"])
        watching.undeclare()


if __name__ == "__main__":
    main(*sys.argv[1:])
