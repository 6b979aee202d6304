// What a component has of the web platform and of Node.js. It gets only the parts that its code
// mentions.
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

const require = createRequire(import.meta.url);

/** The path of a compiled module of the SDK's folder `src`. */
export const sdkModule = (name: string): string =>
  fileURLToPath(new URL(`../src/${name}.js`, import.meta.url));

/**
 * The modules whose exports become globals, in the order in which they load. A bundle has a module
 * if one of its words matches `words`, or if a later module `needs` these globals. Another word
 * must match `onlyWith`.
 */
const GLOBALS = [
  { module: "runtime/date", words: /^Date$/ },
  { module: "node/process", words: /^process$/ },
  { module: "node/buffer", words: /^Buffer$/ },
  { module: "web/legacy_encodings", words: /^TextDecoder(Stream)?$/ },
  { module: "web/timers", words: /^(set|clear)(Timeout|Interval|Immediate)$/, usesPromises: true },
  { module: "web/events", words: /^(Abort(Controller|Signal)|(Custom)?Event|EventTarget)$/ },
  { module: "web/url", words: /^URL(SearchParams)?$/ },
  { module: "web/url_pattern", words: /^URLPattern$/, needs: ["URL"] },
  { module: "web/clone", words: /^structuredClone$/ },
  {
    module: "node/zlib/streams",
    words: /^(create)?(Brotli(C|Dec)ompress|(De|In)flate(Raw)?|Gunzip|Gzip|Unzip)$/,
    onlyWith: /^"node:zlib"$/,
    needs: ["process", "Buffer", "AbortController"],
    usesPromises: true,
  },
  { module: "web/atomics", words: /^Atomics$/ },
  { module: "web/crypto", words: /^(crypto|Crypto)$/ },
  { module: "web/subtle", words: /^(subtle|SubtleCrypto|CryptoKey)$/, usesPromises: true },
  {
    module: "node/crypto/streams",
    words: /^create(Hash|Hmac|Cipheriv|Decipheriv|Sign|Verify)$/,
    onlyWith: /^(pipe|pipeline|on|once)$/,
    needs: ["process", "Buffer", "AbortController"],
    usesPromises: true,
  },
  {
    module: "web/streams",
    words: /^(Readable(Byte)?|Writable|Transform|Text(De|En)coder)Stream|QueuingStrategy$/,
    needs: ["AbortController"],
    usesPromises: true,
  },
  { module: "web/compression", words: /^(C|Dec)ompressionStream$/, needs: ["ReadableStream"] },
  { module: "web/websocket", words: /^WebSocket$/ },
  { module: "web/files", words: /^(Blob|File|FormData)$/, needs: ["ReadableStream"] },
  { module: "web/fetch", words: /^(fetch|Headers|Request|Response)$/, needs: ["Blob"] },
];
const PROMISE_WORDS = ["async", "await", "Promise", "fromAsync", "nextTick", "queueMicrotask"];

/**
 * Returns the paths of the `modules` with the globals for code that has these words, and whether it
 * `usesPromises`.
 */
export function globalsFor(words: Set<string>): { modules: string[]; usesPromises: boolean } {
  const wanted = [...words];
  const chosen = [];
  for (const part of GLOBALS.toReversed()) {
    if (!wanted.some((word) => part.words.test(word))) continue;
    if (part.onlyWith && !wanted.some((word) => part.onlyWith.test(word))) continue;
    chosen.unshift(part);
    wanted.push(...(part.needs ?? []));
  }
  return {
    modules: chosen.map(({ module }) => sdkModule(module)),
    usesPromises:
      chosen.some((part) => part.usesPromises) || PROMISE_WORDS.some((word) => words.has(word)),
  };
}

/**
 * Throws if the project's code constructs a global that its types have, and perhaps Node.js in a
 * unit test, but a component does not.
 */
export function rejectMissingGlobals(ownCode: string, code: string): void {
  for (const [, name] of ownCode.matchAll(
    /\bnew (BroadcastChannel|EventSource|MessageChannel|WebSocket|Worker|XMLHttpRequest)\(/g,
  )) {
    // the bundler renames a declaration if other code uses a global of this name
    const isDeclared = new RegExp(`\\b(class|function) ${name}\\b|\\b${name}( =|,|\\)| })`).test(
      code,
    );
    if (!isDeclared) throw new Error(`the project uses ${name}, which is not available in oprc`);
  }
}

/** Packages that hash passwords in JavaScript, which takes an interpreter many seconds. */
const SLOW_HASHES =
  /node_modules.(bcrypt(?:js|-ts|-edge)|scrypt-js|@noble.hashes.(?:esm.)?(?:argon2|scrypt))\b/;

/** Warns if one of the modules at these paths will exceed the default limit of processor time. */
export function warnOfSlowHashes(paths: string[]): void {
  const name = SLOW_HASHES.exec(paths.join("\n"))?.[1];
  if (!name) return;
  console.warn(
    `warning: ${name} needs many seconds for each password. Use scrypt of node:crypto, which ` +
      "runs as machine code. Check existing hashes in a task, which has more time.",
  );
}

/**
 * Packages that provide `fetch` over `node:http` or `XMLHttpRequest`, and the CommonJS code that
 * replaces them.
 */
export const FETCH_PACKAGES = ["cross-fetch", "isomorphic-fetch", "node-fetch"];
export const FETCH_MODULE =
  "module.exports = Object.assign((...args) => fetch(...args), { default: fetch, fetch, Blob, File, FormData, Headers, Request, Response });";

const own = (name: string): string => `require(${JSON.stringify(sdkModule(name))})`;

/** Those of QuickJS. */
const BUFFER_LIMITS = "{ MAX_LENGTH: 2 ** 31 - 1, MAX_STRING_LENGTH: 2 ** 30 - 1 }";

/** An expression for each module of Node.js that a component has. */
const NODE_MODULES: Record<string, string> = {
  assert: 'require("assert/build/assert.js")',
  "assert/strict": 'require("node:assert").strict',
  async_hooks: '{ AsyncResource: require("unenv/node/async_hooks").AsyncResource }',
  buffer: `{ ...require("buffer/index.js"), ...${own("node/buffer")}, atob, btoa, constants: ${BUFFER_LIMITS} }`,
  console: "console",
  crypto: `${own("node/crypto")}.default`,
  diagnostics_channel: `{ ...${own("node/diagnostics_channel")} }`,
  dns: `${own("node/net/dns")}.default`,
  "dns/promises": 'require("node:dns").promises',
  events: `Object.assign(require("events/events.js"), ${own("node/events")})`,
  net: `${own("node/net/net")}.default`,
  os: `${own("node/os")}.default`,
  path: 'require("path-browserify")',
  "path/posix": 'require("path-browserify")',
  perf_hooks: "{ performance }",
  process: "process",
  querystring: 'require("unenv/node/querystring").default',
  stream: 'require("readable-stream").Stream',
  "stream/promises": 'require("node:stream").promises',
  "stream/web": `{ ...${own("web/streams")}, ReadableStream }`,
  string_decoder: 'require("string_decoder/lib/string_decoder.js")',
  timers: "{ setTimeout, setInterval, setImmediate, clearTimeout, clearInterval, clearImmediate }",
  "timers/promises": `{ ...${own("node/timers_promises")} }`,
  tls: `${own("node/net/tls")}.default`,
  tty: "{ isatty: () => false }",
  url: 'require("unenv/node/url").default',
  util: `${own("node/util")}.default`,
  "util/types": 'require("node:util").types',
  zlib: `${own("node/zlib/index")}.default`,
};

export const hasNodeModule = (name: string): boolean => Object.hasOwn(NODE_MODULES, name);

/**
 * The CommonJS code of a module of Node.js. It has all functions and objects of the real one; those
 * that are missing throw.
 */
export function nodeModule(name: string): string {
  const real = Object.entries(Object.getOwnPropertyDescriptors(require(`node:${name}`))).filter(
    ([, { enumerable }]) => enumerable,
  );
  // as one text, so that the names do not count as words of the bundle
  const names = (isWanted: (member: PropertyDescriptor) => boolean) => {
    const keys = real.filter(([, member]) => isWanted(member)).map(([key]) => key);
    return `${JSON.stringify(keys.join(" "))}.match(/\\S+/g) ?? []`;
  };
  const functions = names(({ value }) => typeof value === "function");
  const objects = names(({ value, get }) => get !== undefined || typeof value === "object");
  // packages look at the members of these two to find out where they run
  if (name === "process" || name === "console") return `module.exports = ${NODE_MODULES[name]};`;
  const module = NODE_MODULES[name] ?? "{}";
  return `module.exports = ${own("runtime/missing")}.completed("node:${name}", ${module}, ${functions}, ${objects});`;
}
