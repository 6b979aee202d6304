import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

import { cases } from "../src/platform_cases.js";
import { testCryptography } from "./cryptography.js";
import { testEngine } from "./engine.js";
import { build, deploy, startApi } from "./support.js";

const origins = [await startApi(), await startApi()];
const server = await deploy("platform", ...origins);

for (const [name, run] of Object.entries(cases)) {
  test(`as in Node.js: ${name}`, async (context) => {
    // Node.js ends while a case waits only for `AbortSignal.timeout`, whose timer does not count.
    const keepAlive = setTimeout(() => {}, 300_000);
    context.after(() => clearTimeout(keepAlive));

    const expected = JSON.stringify(await run(...origins));
    assert.deepEqual(
      JSON.parse(await server.object("Cases").run(name, origins)),
      JSON.parse(expected),
    );
  });
}

testCryptography(server);
testEngine(server);

const lines = readFileSync("src/platform.ts", "utf8").split("\n");
const at = (name) =>
  `\\(src/platform.ts:${lines.findIndex((line) => line.endsWith(`// line: ${name}`)) + 1}\\b`;

for (const [name, message] of Object.entries({
  exception: `TypeError: cannot read property 'name' of undefined ${at("greet")} in greet\\)`,
  unhandled: `unhandled rejection: TypeError.*${at("greet")}`,
  forEach: `unhandled rejection: TypeError.*${at("greet")}`,
  returned: `unhandled rejection: TypeError.*${at("greet")}`,
  pushed: `unhandled rejection: TypeError.*${at("greet")}`,
  listed: `unhandled rejection: TypeError.*${at("greet")}`,
  assigned: `unhandled rejection: TypeError.*${at("greet")}`,
  declared: `unhandled rejection: TypeError.*${at("greet")}`,
  arrow: `unhandled rejection: TypeError.*${at("greet")}`,
  nested: `unhandled rejection: TypeError.*${at("greet")}`,
  bound: `unhandled rejection: TypeError.*${at("greet")}`,
  unbound: `unhandled rejection: TypeError.*${at("greet")}`,
  tested: `unhandled rejection: TypeError.*${at("greet")}`,
  unfinished: `has returned before work that it did not await.*${at("unfinished")}`,
  postponed: `has returned before the callback of a setTimeout.*${at("postponed")}`,
  timer: `SyntaxError.*${at("timer")}`,
  denied: `fetch http://127.0.0.1:1: HTTP-request-denied.*${at("denied")}`,
  refused: "function-error",
  algorithm: "X448 is not available in crypto.subtle",
  node: "node:crypto.createDiffieHellman is not available",
  publicKeyAsSecret: "a public key cannot be a secret",
  publicKeyForHmac: "a public key cannot be a secret",
  locale: "the locale fr-FR is not in the component",
  overflow: `RangeError: Maximum call stack size exceeded ${at("overflow")}`,
  member: `TypeError: navigator.sendBeacon is not a function ${at("member")}`,
  zone: "RangeError",
})) {
  test(`a failure is named, and stores nothing: ${name}`, async () => {
    const object = server.object("Cases");
    await assert.rejects(object.fail(name), new RegExp(message));
    assert.deepEqual(await object.read(), []);
  });
}

test("process.env has the configuration, and URLPattern matches", async () => {
  assert.deepEqual(await server.object("Cases").others(), ["hello", "7"]);
});

test("the loser of a race, a time limit and a closing connection do not fail a method", async () => {
  const object = server.object("Cases");
  await object.race();
  assert.deepEqual(await object.read(), ["greetByArrow", "AsyncFunction"]);
});

test("a method that has returned waits for its requests", async () => {
  const object = server.object("Cases");
  await object.forget(origins[0]);
  assert.deepEqual(await object.read(), ["200"]);
});

test("clocks, random numbers, keys and the order of timers are repeated in a replay, and only there", async () => {
  const other = JSON.parse(await server.object("Cases").draw(origins[0]));
  await server.crashAt("after-call");
  const drawn = await server.object("Cases", "replayed").draw(origins[0]);
  assert.deepEqual(await server.object("Cases", "replayed-witness").read(), [drawn]);
  for (const index of [0, 1, 2, 3]) assert.notEqual(JSON.parse(drawn)[index], other[index]);
});

const buildWith = (code) => {
  writeFileSync(
    "target/small.ts",
    `${code}\nexport default class Small { run(): string { return String(value); } }`,
  );
  return build("target/small.ts", "target/small.wasm");
};

for (const [code, message] of [
  [
    'import { config } from "oprc-sdk"; const value = config("A");',
    /^error: use config\(\) in a method.*small.ts:1\)\n$/,
  ],
  [
    'import { hash } from "node:crypto"; const value = hash("sha1", "a");',
    /use hashes, .* in a method.*small.ts:1/,
  ],
  ["const value = Math.random();", /use Math.random\(\) in a method.*small.ts:1/],
  ["const value = Date.now();", /use Date.now\(\) in a method.*small.ts:1/],
  ["const value = new Date();", /use new Date\(\) in a method.*small.ts:1/],
  ['const value = () => new WebSocket("ws://a");', /uses WebSocket, which is not available/],
  ['import value from "node:fs";', /small.ts imports node:fs, which is not available/],
]) {
  test(`the build rejects: ${code}`, () => assert.rejects(buildWith(code), { stderr: message }));
}

test("a package reads the clock while it loads, but not for the project's top level", async () => {
  const folder = "target/node_modules/stamps";
  mkdirSync(folder, { recursive: true });
  writeFileSync(
    `${folder}/index.js`,
    "const start = new Date(); exports.age = () => Date.now() - start;",
  );
  writeFileSync(`${folder}/index.d.ts`, "export function age(): number;");

  await buildWith('import { age } from "stamps"; const value = [age, new Date(0)];');
  await assert.rejects(buildWith('import { age } from "stamps"; const value = age();'), {
    stderr: /stamps.index.js, which uses Date.now\(\), in a method.*small.ts:1/,
  });
});

test("a class without promises needs no WASI 0.3, and stays small", async () => {
  await buildWith('const value = "async fetch of a URL";');
  const component = readFileSync("target/small.wasm");
  assert.ok(!component.includes("@0.3.0"));
  assert.ok(!component.includes("oprc:primitives"));
  assert.ok(component.length < 2_500_000, `${component.length} bytes`);
});

test("dates add less than 8 MB to a component, and a further locale less than 2 MB", async () => {
  const bytesWith = async (locale) => {
    await buildWith(`const value = () => new Date().toLocaleString("${locale}");`);
    return readFileSync("target/small.wasm").length;
  };
  const english = await bytesWith("en-US");
  assert.ok(english < 2_500_000 + 8_000_000, `${english} bytes`);
  assert.ok((await bytesWith("de-DE")) < english + 2_000_000);
});
