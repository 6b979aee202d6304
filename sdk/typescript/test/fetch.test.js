import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { fetch } from "../src/fetch.js";
import { setHost } from "../src/host.js";
import { toBytes, toText } from "../src/json.js";

let sent;
/** The resources that the SDK has to end. */
let open;
/** The error code of the response, and the end of its body. */
let errorCode;
let bodyEnd;

function resource(members) {
  const value = { ...members, [Symbol.dispose]: () => open.delete(value) };
  open.add(value);
  return value;
}

function response() {
  const parts = [toBytes('{"a":'), toBytes('"ä"}')];
  const blockingRead = () => {
    if (parts.length === 0) throw { tag: bodyEnd };
    return parts.shift();
  };
  return resource({
    status: () => 404,
    headers: () => resource({ entries: () => [["vary", toBytes("a")], ["vary", toBytes("b")]] }),
    consume: () => resource({ stream: () => resource({ blockingRead }) }),
  });
}

class OutgoingRequest {
  constructor(headers) {
    sent = { headers: Object.fromEntries(headers.map(([name, value]) => [name, toText(value)])), writes: [] };
  }
  setMethod = (method) => (sent.method = method);
  setScheme = (scheme) => (sent.url = scheme.tag);
  setAuthority = (authority) => (sent.url += ` ${authority}`);
  setPathWithQuery = (path) => (sent.url += ` ${path}`);
  body = () => ({ write: () => resource({ blockingWriteAndFlush: write }) });
}

function write(bytes) {
  if (errorCode) throw { tag: "closed" };
  sent.writes.push(bytes.length);
}

beforeEach(() => {
  open = new Set();
  errorCode = undefined;
  bodyEnd = "closed";
  const get = () => ({ val: errorCode ? { tag: "err", val: { tag: errorCode } } : { tag: "ok", val: response() } });
  setHost({
    httpTypes: { OutgoingRequest, Fields: { fromList: (list) => list }, OutgoingBody: { finish() {} } },
    httpHandler: { handle: () => resource({ subscribe: () => resource({ block() {} }), get }) },
  });
});

test("a request has an encoded path, and the length of its body", async () => {
  await fetch("https://a.example:8?q=ä %20#b", { method: "put", headers: { "X-Key": "k\n" }, body: new Uint8Array(4097) });
  assert.deepEqual(sent, {
    method: { tag: "put" },
    url: "HTTPS a.example:8 /?q=%C3%A4%20%20",
    headers: { "x-key": "k", "content-length": "4097" },
    writes: [4096, 1],
  });
  await fetch("http://a", { method: "POST" });
  assert.deepEqual(sent.headers, { "content-length": "0" });
});

test("a response has its headers and all parts of its body", async () => {
  const received = await fetch("http://a");
  assert.deepEqual([received.status, received.ok, received.headers.get("Vary")], [404, false, "a, b"]);
  assert.deepEqual(await received.json(), { a: "ä" });
  assert.equal(open.size, 0);
});

test("an error has a code, and shows only the origin", async () => {
  errorCode = "connection-refused";
  const error = await fetch("http://a/?key=secret", { method: "POST", body: "x" }).catch((reason) => reason);
  assert.deepEqual([error.message, error.cause], ["fetch http://a: connection-refused", { code: errorCode }]);
  assert.equal(open.size, 0);
});

test("a body that breaks off is an error", async () => {
  bodyEnd = "last-operation-failed";
  await assert.rejects(fetch("http://a"), /HTTP-response-incomplete/);
  assert.equal(open.size, 0);
});

test("other URLs and bodies are rejected", async () => {
  for (const url of ["/a", "ftp://a", "http://user:secret@a/"]) await assert.rejects(fetch(url), /a URL has the form/);
  await assert.rejects(fetch("http://a", { method: "POST", body: {} }), /a body is a string/);
});
