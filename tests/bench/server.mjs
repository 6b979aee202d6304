// What the benchmarks in JavaScript share: a TypeScript project, and servers that accept JWTs.
import { execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const ISSUER = "https://login.example";
const AUDIENCE = "bench";

export const oprc = resolve(process.argv[2]);
// Not in /tmp, which is in memory on some systems: a commit would cost nothing there.
const folder = mkdtempSync("/var/tmp/oprc-bench.");
export const project = join(folder, "bench");
const { privateKey, publicKey } = generateKeyPairSync("ed25519");
const children = [];

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

/** Builds the classes of the file `source`. The `manifest` names them, in `target/bench.wasm`. */
export function build(source, manifest) {
  execFileSync(oprc, ["new", "bench", "--lang", "ts"], { cwd: folder });
  rmSync(join(project, "test"), { recursive: true, force: true });
  cpSync(source, join(project, "src/index.ts"));
  writeFileSync(join(project, "oprc.toml"), manifest);
  execFileSync("npm", ["install", "--no-audit", "--no-fund"], { cwd: project });
  execFileSync("npm", ["run", "build"], { cwd: project });
}

/** Starts a server with new data, and deploys the project. `env` configures the command line. */
export async function startServer() {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const address = `127.0.0.1:${probe.address().port}`;
  await once(probe.close(), "close");

  const keys = join(folder, "keys.json");
  const data = join(folder, `data${children.length}`);
  writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  const flags = [
    ["up", "--auth", `--listen=${address}`, `--data-dir=${data}`],
    [`--jwt-issuer=${ISSUER}`, `--jwt-audience=${AUDIENCE}`, `--jwt-jwks=${keys}`],
    // so that each visitor has an address of its own
    ["--trusted-proxy=127.0.0.1/32"],
  ];
  const child = spawn(oprc, flags.flat(), { stdio: "ignore" });
  children.push(child);
  const isReady = () =>
    fetch(`http://${address}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  await waitFor(isReady);

  const key = readFileSync(join(data, "root-key"), "utf8").trim();
  const env = { ...process.env, OPRC_SERVER: `http://${address}`, OPRC_KEY: key };
  execFileSync(oprc, ["deploy", "--no-build"], { cwd: project, env, stdio: "ignore" });
  return { address, key, env, pid: child.pid };
}

export async function waitFor(condition) {
  for (const end = Date.now() + 120_000; !(await condition()); await sleep(50)) {
    if (Date.now() > end) throw new Error(`it never became true: ${condition}`);
  }
}

export function tokenOf(sub) {
  const part = (json) => Buffer.from(JSON.stringify(json)).toString("base64url");
  const claims = { iss: ISSUER, aud: AUDIENCE, sub, exp: Math.floor(Date.now() / 1_000) + 3_600 };
  const text = `${part({ alg: "EdDSA" })}.${part(claims)}`;
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`;
}

/** Calls a method of `target`, which is CLASS/ID. Returns the object's version after the call. */
export async function call({ address, key }, target, method, ...args) {
  const object = target.replace("/", "/objects/");
  const url = `http://${address}/api/v1/classes/${object}/invoke/${method}`;
  const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(args) });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return Number(response.headers.get("oprc-version"));
}

/** Opens a WebSocket with these headers. */
export async function openSocket({ address }, headers) {
  const WebSocket = createRequire(join(project, "vendor/oprc-client/package.json"))("ws");
  const socket = new WebSocket(`ws://${address}/api/v1/ws`, { headers });
  await once(socket, "open");
  return socket;
}

/** Subscribes to a live method, and waits for the next message, which must be a result. */
export async function subscribe(socket, request) {
  socket.send(JSON.stringify(request));
  const [first] = await once(socket, "message");
  if (!first.includes('"event":"result"')) throw new Error(`${first}`);
}
