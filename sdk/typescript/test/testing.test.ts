import assert from "node:assert/strict";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, beforeEach, test } from "node:test";

import { TestServer, type CrashPoint } from "../src/testing.js";
import type { Untyped } from "./untyped.js";

// Takes the place of `oprc`: names the HTTP server below, and ends with its standard input.
const folder = mkdtempSync(join(tmpdir(), "oprc-sdk-test-"));
const program = join(folder, "oprc");

const METHODS = [
  {
    name: "take-all",
  },
  { name: "count" },
];

let requests: { url?: string; key: unknown; body: string }[];
let responses: [status: number, text?: string][];
const http = createServer(async (request, response) => {
  if (request.method === "GET") return response.end(JSON.stringify({ methods: METHODS }));
  let body = "";
  for await (const part of request) body += part;
  requests.push({ url: request.url, key: request.headers["idempotency-key"], body });
  const [status, text] = responses.shift()!;
  if (status === 0) return request.socket.destroy();
  response.writeHead(status).end(text);
});
let server: TestServer;

before(async () => {
  await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
  writeFileSync(
    program,
    `#!/bin/sh\necho '${JSON.stringify({ url, control: `${url}/control` })}'\ncat\n`,
  );
  chmodSync(program, 0o700);
  process.env.OPRC_BINARY = program;
  server = await TestServer.start("project");
});

beforeEach(() => {
  requests = [];
});

after(async () => {
  await server.stop();
  http.closeAllConnections();
  http.close();
  rmSync(folder, { recursive: true });
});

test("a call is repeated under its key until the server responds", async () => {
  responses = [[0], [503, "{}"], [200, '{"unitPrice":3}']];
  assert.deepEqual(await server.object<Untyped>("Stock", "a/b").takeAll(5n, "x"), { unitPrice: 3 });
  const [first, ...others] = requests;
  assert.deepEqual(others, [first, first]);
  assert.equal(first.url, "/api/v1/classes/Stock/objects/a%2Fb/invoke/take-all");
  assert.equal(first.body, '[5,"x"]');
});

test("objects are new by default", async () => {
  responses = [[204], [204]];
  assert.equal(await server.object<Untyped>("Stock").clear(), undefined);
  await server.object<Untyped>("Stock").clear();
  assert.notEqual(requests[0].url, requests[1].url);
});

test("the error of a method is in the exception", async () => {
  responses = [[422, '{"code":"function-error","detail":"failed","error":{"left":3}}']];
  await assert.rejects(server.functions<Untyped>("Stock").count(), {
    name: "CallError",
    code: "function-error",
    payload: { left: 3 },
  });
});

test("the control API gets the requests of the test", async () => {
  responses = [
    [200, "{}"],
    [400, '{"detail":"no such point"}'],
  ];
  await server.advance(1500);
  await assert.rejects(server.crashAt("somewhere" as CrashPoint), /no such point/);
  const sent = requests.map(({ url, body }) => [url, body]);
  assert.deepEqual(sent, [
    ["/control/advance", '{"ms":1500}'],
    ["/control/crash", '{"at":"somewhere"}'],
  ]);
});

test("a missing program is reported", async () => {
  process.env.OPRC_BINARY = "/no/such/oprc";
  await assert.rejects(TestServer.start("."), /add oprc to the PATH/);
});
