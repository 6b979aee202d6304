// Prints the table of tests/bench/cryptography. The times of the class include its call over HTTP.
import assert from "node:assert/strict";

import { repeat, WORK } from "./work.js";

const ROUNDS = 9;
const REPEATS = 10;
const RATIO_MAX = 10;

async function inClass(name, count) {
  const url = `${process.env.OPRC_SERVER}/api/v1/classes/Primitives/objects/bench/invoke/run`;
  const response = await fetch(url, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify([name, count]),
  });
  return response.json();
}

async function timed(run, name) {
  const start = performance.now();
  const result = await run(name, REPEATS);
  return { result, ms: (performance.now() - start) / REPEATS };
}

// The fastest round counts. Each round has all rows, so that a busy moment cannot spoil one row.
const rows = Object.keys(WORK).map((name) => ({ name, theirs: Infinity, ours: Infinity }));
for (let round = 0; round < ROUNDS; round++) {
  for (const row of rows) {
    const theirs = await timed(repeat, row.name);
    const ours = await timed(inClass, row.name);
    assert.deepEqual(ours.result, theirs.result);
    row.theirs = Math.min(row.theirs, theirs.ms);
    row.ours = Math.min(row.ours, ours.ms);
  }
}

console.log("| work | Node.js | class | ratio |");
console.log("| --- | ---: | ---: | ---: |");
for (const { name, theirs, ours } of rows) {
  const ratio = ours / theirs;
  console.log(
    `| ${name} | ${theirs.toFixed(1)} ms | ${ours.toFixed(1)} ms | ${ratio.toFixed(1)} |`,
  );
  if (ratio > RATIO_MAX) process.exitCode = 1;
}
