import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { get } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";

import { TestServer } from "oprc-sdk/testing";
import Stripe from "stripe";

import { startApi } from "./support.js";

const PROJECT = "target/handlers";
const SECRET = "whsec_test";
const run = promisify(execFile);

const api = await startApi();
const settings = {
  Shop: 'http.public = ["/*"]',
  Billing: 'http.public = ["/webhook"]',
  Plain: `limits.upload_mib = 8\nallow.http = ["${api}"]`,
  Router: "",
  Journal: "",
};
const manifest = Object.entries(settings).map(
  ([name, own]) => `[[class]]
    name = "${name}"
    component = "handlers.wasm"
    config = { SECRET = "${SECRET}", API = "${api}" }
    # for a busy machine
    limits.wall_ms = 30000
    limits.cpu_ms = 5000
    ${own}`,
);
rmSync(PROJECT, { recursive: true, force: true });
cpSync("src/handlers.ts", `${PROJECT}/src/index.ts`);
writeFileSync(`${PROJECT}/oprc.toml`, manifest.join("\n"));
await run("../../node_modules/.bin/oprc-sdk", ["build"], { cwd: PROJECT });
const server = await TestServer.start(PROJECT);

const post = (className, path, body) =>
  server.fetch(className, path, { method: "POST", body, duplex: "half" });
const summary = async (response) => [response.status, await response.text()];
const bytesOf = async (response) => Buffer.from(await response.arrayBuffer());

test("a handler gets the sender's method, URL and headers, and none of the host's", async () => {
  const response = await server.fetch("Plain", "/head?a=%20", {
    method: "REPORT",
    headers: { "x-signature": "t=1", "oprc-class": "Shop" },
    body: "abc",
  });
  const { url, method, headers } = await response.json();
  assert.deepEqual([method, url], ["REPORT", `${server.url}/head?a=%20`]);
  assert.equal(headers["x-signature"], "t=1");
  assert.equal(headers["content-length"], "3");
  assert.equal(headers.host, new URL(server.url).host);
  assert.doesNotMatch(Object.keys(headers).join(), /oprc|spin/);
});

test("a handler outlives its client, and its signal and its stream tell it", async () => {
  const reader = (await server.fetch("Shop", "/farewell")).body.getReader();
  await reader.read();
  await reader.cancel();
  const journal = server.object("Journal", "farewell");
  for (let tries = 0; (await journal.fetch()).length === 0; tries++) {
    assert.ok(tries < 300, "the handler has not ended");
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
});

test("a body arrives as it was sent", async () => {
  const body = '{ "a" :\r\n"ä" }';
  assert.deepEqual(await summary(await post("Plain", "/text", body)), [202, `got ${body}`]);
});

test("an upload is streamed in both directions", async () => {
  const sent = randomBytes(5 << 20);
  const response = await post("Plain", "/echo", new Blob([sent]).stream());
  assert.ok(sent.equals(await bytesOf(response)));
});

test("the response to HEAD has the length of the body", async () => {
  const response = await server.fetch("Plain", "/text", { method: "HEAD" });
  assert.deepEqual([response.status, response.headers.get("content-length")], [202, "4"]);
});

test("a handler passes a request on, and returns its response", async () => {
  const { method, body } = await (await post("Plain", "/proxy", "abc")).json();
  assert.deepEqual([method, body], ["POST", "abc"]);
});

test("a pending timer does not hold the response", async () => {
  assert.deepEqual(await summary(await server.fetch("Plain", "/timer")), [200, "false"]);
});

const lines = readFileSync("src/handlers.ts", "utf8").split("\n");
const exceptionLine = lines.findIndex((line) => line.endsWith("// line: exception")) + 1;

for (const [path, detail] of Object.entries({
  "/exception": `SyntaxError.*\\(src/index.ts:${exceptionLine}\\b`,
  "/state": "stored property visits, but an HTTP handler has no object; call .* remote<Plain>",
  "/nothing": "the fetch of Plain must return a Response, not undefined",
  "/later": "waitUntil is not available.* starts a task",
})) {
  test(`a failure of a handler is named: ${path}`, async () => {
    const response = await server.fetch("Plain", path);
    assert.equal(response.status, 500);
    assert.match((await response.json()).detail, new RegExp(detail));
  });
}

test("a handler that sends a message is told to call an object", async () => {
  const { detail, hint } = await (await server.fetch("Plain", "/message")).json();
  assert.match(`${detail}; ${hint}`, /an HTTP handler has no object; call a method/);
});

test("a body whose producer fails does not look complete", async () => {
  const response = await server.fetch("Plain", "/producer");
  // on a busy machine, the response can have begun
  if (response.ok) await assert.rejects(response.text());
  else assert.match((await response.json()).detail, /unhandled rejection: Error: no more/);
});

test("each class of a component has its own handler, or none", async () => {
  assert.deepEqual(await summary(await server.fetch("Shop")), [200, "<p>grüß dich</p>"]);
  const greeting = await server.fetch("Router", "/greet/ann?a=1");
  assert.deepEqual(await greeting.json(), { name: "ann", a: "1" });
  assert.match(await (await server.fetch("Journal")).text(), /Journal has no HTTP handler/);
});

test("a handler calls objects with the types of their methods", async () => {
  const response = await post("Shop", "/journals/a", '{"name": "first"}');
  assert.deepEqual(await summary(response), [201, '{"year":1970}']);
  assert.deepEqual(await server.object("Journal", "a").fetch(), ["first"]);
});

test("Hono reads a multipart form, and limits a body", async () => {
  const sent = randomBytes(500_000);
  const form = new FormData();
  form.set("title", "grüße");
  form.set("file", new Blob([sent], { type: "image/png" }), '"猫".png');
  const response = await post("Shop", "/form", form);
  assert.equal(decodeURI(response.headers.get("x-names")), 'grüße/"猫".png');
  assert.equal(response.headers.get("content-type"), "image/png");
  assert.ok(sent.equals(await bytesOf(response)));

  assert.equal((await post("Shop", "/small", "1234")).status, 200);
  assert.equal((await post("Shop", "/small", "12345")).status, 413);
});

test("Hono's events reach the client while the handler runs", async () => {
  const { body } = await server.fetch("Shop", "/events");
  const events = body.pipeThrough(new TextDecoderStream()).values();
  assert.equal((await events.next()).value, "data: waiting\n\n");
  await server.object("Journal", "events").add("go", new Date());
  assert.equal(await text(events), "event: end\ndata: done\n\n");
});

describe("with --auth", () => {
  const SITE = "shop.example";
  let child;
  let origin;

  before(async () => {
    const program = process.env.OPRC_BINARY ?? "oprc";
    const args = ["up", "--auth", "--listen", "127.0.0.1:0", "--site", `Shop=${SITE}`];
    child = spawn(program, [...args, "--log", "warn"], {
      cwd: PROJECT,
      stdio: ["ignore", "pipe", "inherit"],
    });
    for await (const line of createInterface({ input: child.stdout })) {
      origin = /http:\/\/127\.0\.0\.1:\d+/.exec(line)?.[0];
      if (origin) break;
    }
    const env = { ...process.env, OPRC_SERVER: origin, OPRC_KEY_FILE: ".oprc/root-key" };
    await run(program, ["deploy"], { cwd: PROJECT, env });
  });
  after(() => child.kill());

  /** Asks the site of `Shop`. `fetch` cannot set `Host`. */
  async function visit(path, headers) {
    const request = get(origin + path, { headers: { host: SITE, ...headers } });
    const [response] = await once(request, "response");
    return { status: response.statusCode, headers: response.headers, body: await text(response) };
  }

  async function deliver(path, id, secret) {
    const payload = JSON.stringify({ id, object: "event", note: "grüße" }, null, 2);
    const signature = Stripe.webhooks.generateTestHeaderString({ payload, secret });
    const options = { method: "POST", headers: { "stripe-signature": signature }, body: payload };
    return summary(await fetch(`${origin}/api/v1/classes/Billing/http${path}`, options));
  }

  test("stripe verifies a webhook on a public path", async () => {
    assert.deepEqual(await deliver("/webhook", "x", "other"), [400, "forged"]);
    assert.deepEqual(await deliver("/webhook?async", "y", "other"), [400, "forged"]);
    assert.equal((await deliver("/private", "z", SECRET))[0], 401);
    assert.deepEqual(await deliver("/webhook", "a", SECRET), [200, '["a"]']);
    assert.deepEqual(await deliver("/webhook?async", "b", SECRET), [200, '["a","b"]']);
  });

  test("Hono's cookies and CORS work on a site", async () => {
    const sent = { cookie: "seen=yes", origin: "https://other.example" };
    const { status, headers } = await visit("/cookies", sent);
    assert.equal(status, 204);
    assert.equal(headers["access-control-allow-origin"], "*");
    assert.deepEqual(headers["set-cookie"], [
      "a=1; Path=/; Expires=Thu, 01 Jan 1970 00:00:00 GMT",
      "b=yes; Path=/",
    ]);
  });

  test("Hono checks its own JWT on a site", async () => {
    const { body: token } = await visit("/token");
    assert.equal((await visit("/me", { authorization: `Bearer ${token}` })).body, '{"sub":"ann"}');
    assert.equal((await visit("/me", { authorization: `Bearer ${token}AA` })).status, 401);
  });
});
