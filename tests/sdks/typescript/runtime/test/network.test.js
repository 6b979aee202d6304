// The Rust test that runs this project starts the databases, and names them in the environment.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { cases as drivers } from "../src/driver_cases.js";
import { cases as sockets } from "../src/socket_cases.js";
import { build, deploy, startApi } from "./support.js";
import { startTcpServers } from "./tcp_servers.js";

const { CERTIFICATES, POSTGRES_URL, REDIS_URL } = process.env;
assert.ok(CERTIFICATES, "set CERTIFICATES, POSTGRES_URL and REDIS_URL: see tests/src/databases.rs");
const pem = (name) => readFileSync(`${CERTIFICATES}/${name}`, "utf8");
const ports = await startTcpServers({ cert: pem("server.pem"), key: pem("server.key") });
const { hostname, port, username, password } = new URL(POSTGRES_URL);
const servers = {
  ...ports,
  api: await startApi(),
  ca: pem("ca.pem"),
  database: { host: hostname, port: Number(port), user: username, password },
  redisUrl: REDIS_URL,
};
const allowed = [...Object.values(ports), port, new URL(REDIS_URL).port].flatMap((it) => [
  `localhost:${it}`,
  `127.0.0.1:${it}`,
]);
const server = await deploy("network", servers.api, ...allowed);

async function inTask(name) {
  const id = randomUUID();
  await server.object("Cases", id).start(name, JSON.stringify(servers));
  const events = server.events("Cases", id);
  const { value } = await events.next();
  await events.return();
  return JSON.parse(value.payload);
}

for (const [name, run] of Object.entries({ ...sockets, ...drivers })) {
  test(`as in Node.js: ${name}`, async () => {
    const expected = JSON.stringify(await run(servers));
    assert.deepEqual(await inTask(name), JSON.parse(expected));
  });
}

for (const [name, message] of Object.entries({
  denied: /^connect EACCES 127.0.0.1:1: .*\[class.allow\]/,
  unix: /the Unix socket \/run\/postgresql is not available/,
  certificateField: /the field subject of a certificate.* is not available/,
})) {
  test(`a failure is named: ${name}`, async () =>
    assert.match((await inTask(name)).message, message));
}

test("a task ends while its socket still reads and writes", async () => {
  assert.equal(await inTask("leftOpen"), "returned");
});

test("an HTTP handler ends while its socket still reads and writes", async () => {
  const body = JSON.stringify({ name: "leftOpen", servers });
  const response = await fetch(`${server.url}/api/v1/classes/Cases/http/`, {
    method: "POST",
    body,
  });
  assert.equal(await response.json(), "returned");
});

test("a driver that retries is told in a turn to use a task", () =>
  assert.rejects(server.object("Cases").inTurn("ioredis", JSON.stringify(servers)), /a task/));

test("the build rejects a driver that connects at the top level, and hides the error", () => {
  const source = `import Redis from "ioredis";
    const redis = new Redis();
    export default class Eager { status(): string { return redis.status; } }`;
  writeFileSync("target/eager.ts", source);
  return assert.rejects(build("target/eager.ts", "target/eager.wasm"), {
    stderr: /create the client in a task/,
  });
});
