// Moves cards on one TypeScript board of 300 cards while a crowd watches it: the figures of
// docs/internals/benchmarks.md. Each page has a WebSocket of its own.
//
//   node tests/bench/live/crowd.mjs OPRC [SECONDS]
import { execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const CROWDS = [
  { kind: "users", pages: 1_000, movesPerSecond: 5 },
  { kind: "visitors", pages: 10_000, movesPerSecond: 1 },
];
const CARDS = 300;
/** Pages that open at once. */
const PARALLEL = 32;
const ISSUER = "https://login.example";

const oprc = resolve(process.argv[2]);
const seconds = Number(process.argv[3] ?? 30);
const folder = mkdtempSync(join(tmpdir(), "oprc-crowd-"));
const project = join(folder, "board");
const { privateKey, publicKey } = generateKeyPairSync("ed25519");

function build() {
  execFileSync(oprc, ["new", "board", "--lang", "ts"], { cwd: folder });
  rmSync(join(project, "test"), { recursive: true, force: true });
  cpSync(new URL("board.ts", import.meta.url), join(project, "src/index.ts"));
  execFileSync("npm", ["install", "--no-audit", "--no-fund"], { cwd: project });
  execFileSync("npm", ["run", "build"], { cwd: project });
}

async function startServer() {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const address = `127.0.0.1:${probe.address().port}`;
  await once(probe.close(), "close");

  const keys = join(folder, "keys.json");
  writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  const flags = [
    ["up", "--auth", `--listen=${address}`, `--data-dir=${folder}/data`],
    [`--jwt-issuer=${ISSUER}`, "--jwt-audience=board", `--jwt-jwks=${keys}`],
    // so that each visitor has an address of its own
    ["--trusted-proxy=127.0.0.1/32"],
  ];
  const child = spawn(oprc, flags.flat(), { stdio: "ignore" });
  process.on("exit", () => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  const isReady = () =>
    fetch(`http://${address}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  await waitFor(isReady);

  const key = readFileSync(join(folder, "data/root-key"), "utf8").trim();
  const env = { ...process.env, OPRC_SERVER: `http://${address}`, OPRC_KEY: key };
  execFileSync(oprc, ["deploy", "--no-build"], { cwd: project, env, stdio: "ignore" });
  return { address, key, pid: child.pid };
}

async function waitFor(condition) {
  for (const end = Date.now() + 120_000; !(await condition()); await sleep(50)) {
    if (Date.now() > end) throw new Error(`it never became true: ${condition}`);
  }
}

function tokenOf(sub) {
  const part = (json) => Buffer.from(JSON.stringify(json)).toString("base64url");
  const claims = { iss: ISSUER, aud: "board", sub, exp: Math.floor(Date.now() / 1_000) + 3_600 };
  const text = `${part({ alg: "EdDSA" })}.${part(claims)}`;
  return `${text}.${sign(null, Buffer.from(text), privateKey).toString("base64url")}`;
}

/** The processor time of the server in milliseconds, and its memory in KiB. */
function usage({ pid }) {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return { ms: 10 * (Number(stat[11]) + Number(stat[12])), kib: 4 * Number(stat[21]) };
}

/** Returns the version of the object after the call. */
async function call({ address, key }, object, method, ...args) {
  const url = `http://${address}/api/v1/classes/Board/objects/${object}/invoke/${method}`;
  const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
  const response = await fetch(url, { method: "POST", headers, body: JSON.stringify(args) });
  if (!response.ok) throw new Error(await response.text());
  return Number(response.headers.get("oprc-version"));
}

/** Opens a page, which notes when it first has each version. */
async function openPage({ address }, kind, number) {
  const WebSocket = createRequire(join(project, "vendor/oprc-client/package.json"))("ws");
  const headers =
    kind === "users"
      ? { Authorization: `Bearer ${tokenOf(`u${number}`)}` }
      : { "X-Forwarded-For": `10.0.${number >> 8}.${number & 255}` };
  const socket = new WebSocket(`ws://${address}/api/v1/ws`, { headers });
  await once(socket, "open");
  const live = { class: "Board", object: kind, method: "view" };
  socket.send(JSON.stringify({ id: "1", live, patches: true }));
  const [first] = await once(socket, "message");
  if (!first.includes('"event":"result"')) throw new Error(`${first}`);

  const page = { socket, bytes: 0, arrivals: [] };
  socket.on("message", (text) => {
    const { version } = JSON.parse(text).data;
    page.bytes += text.length;
    while (page.arrivals.length <= version) page.arrivals.push(performance.now());
  });
  return page;
}

async function measure(server, { kind, pages: count, movesPerSecond }) {
  const members = kind === "users" ? Array.from({ length: count }, (_, n) => `u${n}`) : [kind];
  await call(server, kind, "setUp", members, CARDS);
  const empty = usage(server);
  const pages = [];
  let opened = 0;
  const openPages = async () => {
    while (opened < count) pages.push(await openPage(server, kind, opened++));
  };
  await Promise.all(Array.from({ length: PARALLEL }, openPages));

  const before = usage(server);
  const begin = performance.now();
  const moves = [];
  for (let move = 0; move < seconds * movesPerSecond; move++) {
    await sleep(begin + (1_000 * move) / movesPerSecond - performance.now());
    const at = performance.now();
    const version = await call(server, kind, "moveCard", `c${move % CARDS}`, `column ${move}`);
    moves.push({ at, version });
  }
  await waitFor(() => pages.every(({ arrivals }) => arrivals[moves.at(-1).version]));
  const ms = usage(server).ms - before.ms;
  for (const { socket } of pages) socket.terminate();

  const times = pages.flatMap(({ arrivals }) => moves.map((it) => arrivals[it.version] - it.at));
  times.sort((a, b) => a - b);
  const percentile = (percent) => times[Math.floor((times.length * percent) / 100)].toFixed(0);
  const bytes = pages.reduce((sum, page) => sum + page.bytes, 0) / times.length;
  console.log(
    `${count} ${kind}, ${moves.length} moves: each costs ${(ms / moves.length).toFixed(0)} ms of ` +
      `processor time and ${bytes.toFixed(0)} bytes for each page; from the call to a page: median ` +
      `${percentile(50)} ms, p99 ${percentile(99)} ms; ` +
      `${((before.kib - empty.kib) / count).toFixed(0)} KiB for each page`,
  );
}

build();
const server = await startServer();
for (const crowd of CROWDS) await measure(server, crowd);
process.exit(0);
