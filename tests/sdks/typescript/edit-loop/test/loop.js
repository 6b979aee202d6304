// The edit loop: what each kind of save does under `oprc dev`, and the page in Vite's own server.
// The tests run in their order, in one session.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { createServer } from "vite";
import { WebSocket } from "ws";

const OPRC = process.env.OPRC_BINARY;
const COMPONENT = "target/sample.wasm";
const GREETING = "src/greeting/index.ts";
const NAVIGATION = { accept: "text/html", "sec-fetch-mode": "navigate" };
const PATIENCE_MS = 300_000;

let dev;
let output = "";
let sitePort;

async function eventually(condition) {
  for (const end = Date.now() + PATIENCE_MS; !condition(); await sleep(20)) {
    assert.ok(Date.now() < end, `${condition} does not hold; oprc dev has printed:\n${output}`);
  }
}

/** Makes a change, and returns what `oprc dev` prints until it has deployed it or has failed. */
async function afterChange(change) {
  output = "";
  change();
  await eventually(() => /the site of Site|error: the build failed/.test(output));
  return output;
}

const save = (file, content) => afterChange(() => writeFileSync(file, content));
const greetingOf = (value) => `export const greeting: string = ${JSON.stringify(value)};`;
const oprc = (args, input) => execFileSync(OPRC, args, { input, encoding: "utf8" });
const greeting = () => JSON.parse(oprc(["invoke", "Site", "greet"]));

/** Sends a request as a browser does that has opened `name` at this port. */
async function send(port, path, { name = "site.localhost", headers, method, body } = {}) {
  const options = { port, path, method, headers: { host: `${name}:${port}`, ...headers } };
  const [response] = await once(request({ host: "127.0.0.1", ...options }).end(body), "response");
  return { status: response.statusCode, headers: response.headers, body: await text(response) };
}

async function openSocket(port, path, protocol, { name = "site.localhost", origin } = {}) {
  const host = `${name}:${port}`;
  const headers = { host, origin: origin ?? `http://${host}` };
  const socket = new WebSocket(`ws://127.0.0.1:${port}${path}`, protocol, { headers });
  const messages = [];
  socket.on("message", (data) => messages.push(JSON.parse(data)));
  await once(socket, "open");
  return { socket, messages };
}

/** The ids of the processes that run the builder of this project. */
function builders() {
  const commandOf = (id) => {
    try {
      return readFileSync(`/proc/${id}/cmdline`, "utf8");
    } catch {
      return "";
    }
  };
  const script = resolve("vendor/oprc-sdk/target/bin/builder.js");
  return readdirSync("/proc").filter((id) => commandOf(id).includes(script));
}

before(async () => {
  sitePort = Number(new URL(process.env.OPRC_SERVER).port);
  const printed = await afterChange(() => {
    // what the session leaves behind stays in the project
    const env = { ...process.env, XDG_STATE_HOME: resolve(".state"), TMPDIR: resolve("..") };
    dev = spawn(OPRC, ["dev"], { env, stdio: ["ignore", "ignore", "pipe"] });
    dev.stderr.on("data", (data) => (output += data));
  });
  assert.match(printed, /built target/);
  assert.doesNotMatch(printed, /warning/);
});
after(() => dev.kill("SIGKILL"));

test("one builder builds each save of a class", async () => {
  const [builder] = builders();
  assert.equal(greeting(), "hello");
  await save(GREETING, greetingOf("howdy"));
  assert.equal(greeting(), "howdy");
  assert.deepEqual(builders(), [builder]);
});

test("a save of the page builds no class", async () => {
  const built = statSync(COMPONENT).ctimeMs;
  await save("web/index.html", `${readFileSync("web/index.html")}<p>second</p>`);
  assert.match((await send(sitePort, "/")).body, /second/);
  assert.equal(statSync(COMPONENT).ctimeMs, built);
});

test("an error of types is reported until it is mended", async () => {
  assert.match(await save(GREETING, greetingOf(5)), /greeting.index\.ts.*TS2322/);
  assert.match(await save("web/other.txt", ""), /TS2322/);
  assert.equal(greeting(), "howdy");
  await save(GREETING, greetingOf("mended"));
  assert.equal(greeting(), "mended");
});

test("a new file that an import prefers is found", async () => {
  await save("src/greeting.ts", greetingOf("nearer"));
  assert.equal(greeting(), "nearer");
  await afterChange(() => rmSync("src/greeting.ts"));
  assert.equal(greeting(), "mended");
});

test("a component that another tool has replaced is built again", async () => {
  writeFileSync(COMPONENT, "");
  assert.match(await save("web/other.txt", "a"), /built target/);
});

test("what only the bundler reads or the build writes counts as a change", async () => {
  assert.match(await save("src/greeting/tsconfig.json", "{}"), /built target/);
  rmSync("target/oprc-sdk/public.d.ts");
  assert.match(await save("web/other.txt", "b"), /built target/);
});

test("a builder that has crashed is replaced", async () => {
  process.kill(Number(builders()[0]), "SIGKILL");
  await eventually(() => builders().length === 0);
  await save(GREETING, greetingOf("again"));
  assert.equal(greeting(), "again");
  assert.equal(builders().length, 1);
});

test("a secret needs no set-up", async () => {
  oprc(["class", "secret", "set", "Site", "KEY"], "hidden");
  assert.equal((await send(sitePort, "/secret")).body, "hidden");
});

test("the page runs in Vite's server", async (context) => {
  const vite = await createServer({ root: "web", server: { host: "127.0.0.1", port: 0 } });
  context.after(() => vite.close());
  const { port } = (await vite.listen()).httpServer.address();

  const moved = await send(port, "/api/v1/classes?a", { name: "localhost" });
  assert.equal(moved.headers.location, `//site.localhost:${port}/api/v1/classes?a`);
  for (const path of ["/", "/index.html", "/orders/7"]) {
    assert.match((await send(port, path, { headers: NAVIGATION })).body, /@vite.client/, path);
  }
  assert.equal((await send(port, "/orders/7", { headers: { accept: "*/*" } })).status, 404);
  assert.equal((await send(port, "/echo", { headers: NAVIGATION })).body, "GET ");
  assert.equal((await send(port, "/echo", { method: "POST", body: "a" })).body, "POST a");

  const api = (page) => openSocket(port, "/api/v1/ws", "oprc.v1", page);
  await assert.rejects(api({ origin: "http://other.example" }), /403/);
  await assert.rejects(api({ name: "localhost" }), /404/);
  const calls = await api();
  calls.socket.send(JSON.stringify({ id: "1", call: { class: "Site", method: "greet" } }));
  await eventually(() => calls.messages.some(({ id }) => id === "1"));
  assert.equal(calls.messages.at(-1).result, "again");
  calls.socket.terminate();

  assert.match((await send(port, "/main.js")).body, /first/);
  const hot = await openSocket(port, `/?token=${vite.config.webSocketToken}`, "vite-hmr");
  await save("web/main.js", readFileSync("web/main.js", "utf8").replace("first", "third"));
  await eventually(() => hot.messages.some(({ updates }) => updates?.[0].path === "/main.js"));
});

test("the builder ends with a session that is killed", async () => {
  assert.equal(builders().length, 1);
  dev.kill("SIGKILL");
  await eventually(() => builders().length === 0);
});
