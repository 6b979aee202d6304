// Moves cards on one TypeScript board of 300 cards while a crowd watches it: the figures of
// docs/internals/benchmarks.md. Each page has a WebSocket of its own.
//
//   node tests/bench/live/crowd.mjs OPRC [SECONDS]
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { build, call, openSocket, startServer, subscribe, tokenOf, waitFor } from "../server.mjs";

const CROWDS = [
  { kind: "users", pages: 1_000, movesPerSecond: 5 },
  { kind: "visitors", pages: 10_000, movesPerSecond: 1 },
];
const CARDS = 300;
const MANIFEST = '[class]\nname = "Board"\ncomponent = "target/bench.wasm"\n';
/** Pages that open at once. */
const PARALLEL = 32;

const seconds = Number(process.argv[3] ?? 30);

/** The processor time of the server in milliseconds, and its memory in KiB. */
function usage({ pid }) {
  const stat = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1].split(" ");
  return { ms: 10 * (Number(stat[11]) + Number(stat[12])), kib: 4 * Number(stat[21]) };
}

/** Opens a page, which notes when it first has each version. */
async function openPage(server, kind, number) {
  const headers =
    kind === "users"
      ? { Authorization: `Bearer ${tokenOf(`u${number}`)}` }
      : { "X-Forwarded-For": `10.0.${number >> 8}.${number & 255}` };
  const socket = await openSocket(server, headers);
  const live = { class: "Board", object: kind, method: "view" };
  await subscribe(socket, { id: "1", live, patches: true });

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
  const board = `Board/${kind}`;
  await call(server, board, "setUp", members, CARDS);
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
    const version = await call(server, board, "moveCard", `c${move % CARDS}`, `column ${move}`);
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

build(new URL("board.ts", import.meta.url), MANIFEST);
const server = await startServer();
for (const crowd of CROWDS) await measure(server, crowd);
process.exit(0);
