// Each case has the same result in Node.js and in a component. It gets the origins of two servers.
import assert from "node:assert";
import {
  createHash,
  createHmac,
  pbkdf2Sync,
  randomBytes,
  randomInt,
  timingSafeEqual,
} from "node:crypto";
import { EventEmitter, once } from "node:events";
import path from "node:path";
import querystring from "node:querystring";
import Stream, { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "node:url";
import { format, inspect, promisify } from "node:util";
import { gunzipSync, gzipSync } from "node:zlib";

import { fetchCases } from "./fetch_cases.js";

const bytes = (text) => new TextEncoder().encode(text);
const hex = (buffer) => Buffer.from(buffer).toString("hex");
const json = async (...args) => (await fetch(...args)).json();
const errorOf = (work) =>
  Promise.resolve()
    .then(work)
    .then(
      () => "no error",
      (error) => error.name,
    );

export const cases = {
  ...fetchCases,
  "import() of a missing module"() {
    const name = ["no", "such", "module"].join("-");
    // Packages hide an import from bundlers like this.
    const hidden = new Function("name", "return import(name)");
    const attempts = [import(name), hidden(name), import("no-such-module")];
    const outcome = ({ code, message }) => [code, message.includes(name)];
    return Promise.all(attempts.map((attempt) => attempt.catch(outcome)));
  },
  async timers() {
    const order = [];
    setTimeout(() => order.push("never"), 3_600_000).unref();
    clearTimeout(setTimeout(() => order.push("cleared"), 1));
    setTimeout(
      (name) => (order.push(name), queueMicrotask(() => order.push("its job"))),
      0,
      "first",
    );
    setTimeout(() => order.push("second"), 0);
    for (let count = 0; count < 50; count++) await null;
    order.push("jobs");
    const [time, monotonic] = [Date.now(), performance.now()];
    await sleep(30);
    await new Promise((resolve) => {
      const interval = setInterval(
        () => order.push("tick") > 6 && resolve(clearInterval(interval)),
        1,
      );
    });
    return [order, Date.now() - time >= 29, performance.now() - monotonic >= 29];
  },
  async "rejections that are handled later"() {
    const reject = async () => assert.fail();
    const [first, second] = [reject(), reject()];
    const third = reject();
    reject().catch(() => {});
    return [
      (await Promise.allSettled([first, second])).length,
      await errorOf(async () => await third),
    ];
  },
  url: () => [
    new URL("../ä b?x=1+2#h", "https://BÜCHER.example:443/a/b/"),
    ["http", "other"].map((scheme) => new URL(`${scheme}://a/?ü😀\ud800 "'<>%41\x7f\x01{`)),
    URL.canParse("a"),
    `${new URLSearchParams({ a: "ü &" })}`,
  ],
  async clone() {
    const value = {
      map: new Map([[1n, new Set([/a/g])]]),
      date: new Date(5),
      view: new Uint8Array([1, 2, 3]).subarray(1),
    };
    value.self = value;
    const copy = structuredClone(value);
    return [
      inspect(copy, { depth: 5 }),
      copy.map !== value.map,
      await errorOf(() => structuredClone(() => {})),
    ];
  },
  async encoding() {
    const inputs = [
      "efbbbf41efbbbf",
      "c3a9f09f9880",
      "e28241",
      "eda080",
      "f09f98",
      "c0afff",
      "f4908080",
      "e080",
    ];
    const decoded = inputs.map((input) => {
      const [all, decoder] = [Buffer.from(input, "hex"), new TextDecoder()];
      return [
        decoder.decode(all),
        [...all].map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true })).join("") +
          decoder.decode(),
      ];
    });
    const fatal = await errorOf(() =>
      new TextDecoder("utf-8", { fatal: true }).decode(Uint8Array.of(255)),
    );
    return [
      decoded,
      fatal,
      new TextDecoder("utf-16le").decode(Uint8Array.of(172, 32)),
      new TextEncoder().encodeInto("aé😀", new Uint8Array(5)),
    ];
  },
  async streams() {
    const steps = [
      new TextEncoderStream(),
      new CompressionStream("gzip"),
      new DecompressionStream("gzip"),
    ];
    const text = await new Response(
      steps.reduce(
        (stream, step) => stream.pipeThrough(step),
        ReadableStream.from(["a\ud83d", "\ude00"]),
      ),
    ).text();
    const cut = new Blob([gzipSync("abc").subarray(0, 15)])
      .stream()
      .pipeThrough(new DecompressionStream("gzip"));
    return [text, (await errorOf(() => new Response(cut).text())) === "no error"];
  },
  events() {
    const [target, controller, seen] = [new EventTarget(), new AbortController(), []];
    target.addEventListener("a", ({ detail }) => seen.push(detail), {
      signal: AbortSignal.any([controller.signal]),
    });
    controller.signal.onabort = () => seen.push(controller.signal.reason.name);
    for (const detail of [1, 2]) {
      if (target.dispatchEvent(new CustomEvent("a", { detail }))) controller.abort();
    }
    return seen;
  },
  "listeners that run once, after a listener has removed itself"() {
    const [target, seen] = [new EventTarget(), []];
    const first = () => (seen.push("first"), target.removeEventListener("a", first));
    target.addEventListener("a", first);
    for (const name of ["once", "always", "last"]) {
      target.addEventListener("a", () => seen.push(name), { once: name !== "always" });
    }
    target.dispatchEvent(new Event("a"));
    target.dispatchEvent(new Event("a"));
    return seen;
  },
  async subtle() {
    const { subtle } = crypto;
    const [data, iv] = [bytes("data"), new Uint8Array(16)];
    const options = {
      hash: "SHA-256",
      salt: data,
      info: data,
      iterations: 3,
      iv,
      counter: iv,
      length: 128,
      additionalData: data,
    };
    const derive = async (name, target, ...usages) => {
      const base = await subtle.importKey("raw", data, name, false, ["deriveKey"]);
      return subtle.deriveKey(
        { name, ...options },
        base,
        { name: target, ...options },
        true,
        usages,
      );
    };
    const key = await derive("HKDF", "HMAC", "sign", "verify");
    const signature = await subtle.sign("HMAC", key, data);
    const results = [
      hex(await subtle.digest("SHA-512", data)),
      hex(signature),
      await subtle.exportKey("jwk", key),
    ];
    for (const signed of [data, iv]) {
      results.push(await subtle.verify("HMAC", key, signature, signed));
    }
    for (const name of ["AES-GCM", "AES-CBC", "AES-CTR"]) {
      const args = [{ name, ...options }, await derive("PBKDF2", name, "encrypt", "decrypt")];
      const sealed = await subtle.encrypt(...args, data);
      results.push(
        hex(sealed),
        hex(await subtle.decrypt(...args, sealed)),
        await errorOf(() => subtle.decrypt(...args, iv)),
      );
    }
    return results;
  },
  async "request bodies"(api) {
    const bodies = [
      "ü",
      bytes("x".repeat(200_000)),
      new URLSearchParams("a=1"),
      new Blob(["b"], { type: "a/b" }),
      ReadableStream.from([bytes("s")]),
    ];
    const sent = await Promise.all(
      bodies.map((body) =>
        json(new Request(`${api}/echo?ä#b`, { method: "put", body, duplex: "half" })),
      ),
    );
    const form = new FormData();
    form.append("a", "1");
    form.append("file", new File(["content"], "a.txt"));
    const { type, body } = await json(`${api}/echo`, { method: "POST", body: form });
    return [sent, body.replaceAll(type.split("=")[1], "").trim()];
  },
  async responses(api) {
    const [empty, packed] = [await fetch(`${api}/status?is=204`), await fetch(`${api}/gzip`)];
    const texts = [
      await packed.clone().text(),
      await packed.text(),
      await errorOf(() => packed.text()),
    ];
    return [
      empty.body,
      empty.headers.getSetCookie(),
      texts,
      await errorOf(async () => (await fetch(`${api}/broken`)).text()),
    ];
  },
  async "more unread responses than connections"(api) {
    let count = 0;
    while (count < 40 && (await fetch(`${api}/echo`)).ok) count++;
    return count;
  },
  async redirects(api, other) {
    const options = { method: "POST", body: "b", headers: { authorization: "secret" } };
    const followed = await Promise.all(
      ["302&to=/echo", `307&to=${other}/echo`].map((query) =>
        json(`${api}/status?is=${query}`, options),
      ),
    );
    return [
      followed,
      (await fetch(`${api}/status?is=302`, { redirect: "manual" })).status,
      await errorOf(() => fetch(`${api}/status?is=302`)),
    ];
  },
  async "a part arrives before the next one is sent"(api) {
    const parts = [];
    for await (const part of (await fetch(`${api}/held`)).body.pipeThrough(
      new TextDecoderStream(),
    )) {
      if (parts.push(part) === 1) await fetch(`${api}/release`);
    }
    return parts;
  },
  async "an abort closes the connection"(api) {
    const controller = new AbortController();
    const response = await fetch(`${api}/held`, { signal: controller.signal });
    setTimeout(() => controller.abort(), 20);
    const timeout = () => fetch(`${api}/silent`, { signal: AbortSignal.timeout(20) });
    return [
      await errorOf(() => response.text()),
      await (await fetch(`${api}/closed`)).text(),
      await errorOf(timeout),
    ];
  },
  async "the wait for an event ends with an error or a signal"() {
    const emitter = new EventEmitter();
    process.nextTick(() => emitter.emit("error", new RangeError("failed")));
    return [
      await once(emitter, "a").catch(({ name }) => name),
      await errorOf(() => once(emitter, "a", { signal: AbortSignal.abort() })),
      await errorOf(() => once(emitter, "a", { signal: AbortSignal.timeout(1) })),
      emitter.eventNames(),
    ];
  },
  async "modules of Node.js"() {
    const emitter = new EventEmitter();
    process.nextTick(() => emitter.emit("a", 1));
    return [
      await once(emitter, "a"),
      Object.getPrototypeOf(Readable) === Stream,
      await Readable.from([1, 2])
        .map((item) => item * 2)
        .toArray(),
      [
        createHash("md5").update("ü").digest("hex"),
        createHmac("sha256", "k").update("ff", "hex").digest("base64url"),
      ],
      [
        hex(pbkdf2Sync("a", "b", 2, 8, "sha1")),
        (await promisify(randomBytes)(9)).length,
        randomInt(4, 5),
        timingSafeEqual(bytes("a"), bytes("b")),
      ],
      [
        path.join("a", "../b"),
        querystring.parse("a=1&a=%C3%BC"),
        parse("http://a:1/b?c").path,
        format("%s %j", 1, [2], new Set([3])),
      ],
      [
        `${gunzipSync(gzipSync("ü"))}`,
        await errorOf(() => gunzipSync(gzipSync("abc").subarray(0, 15))),
      ],
      [Buffer.from("_-8", "base64url"), await errorOf(() => assert.deepStrictEqual([1], ["1"]))],
    ];
  },
  "fetch of Brotli": async (api) => (await fetch(`${api}/brotli`)).text(),
  dates() {
    const summer = new Date("2040-07-01T22:05:09Z");
    return [
      new Date(0).toLocaleString("en-US", { timeZone: "Asia/Tokyo" }),
      summer.toLocaleString("de-DE", { timeZone: "Europe/Berlin" }),
      summer.toLocaleDateString(),
      summer.toLocaleDateString("de-DE", {
        weekday: "long",
        year: "numeric",
        month: "long",
        day: "numeric",
      }),
      summer.toLocaleTimeString("en-US", { timeZone: "America/New_York", timeZoneName: "short" }),
      new Intl.DateTimeFormat("en-US", {
        dateStyle: "full",
        timeStyle: "short",
        timeZone: "Asia/Kolkata",
      }).format(summer),
    ];
  },
  "dates, whose patterns and zones are loaded when a format needs them"() {
    const winter = new Date("2030-01-15T20:05:09.250Z");
    const formats = [
      ["en-CA", { timeZone: "Pacific/Auckland" }],
      ["en-US", { month: "long", day: "numeric", timeZone: "us/pacific" }],
      ["en-US", { hour: "numeric", minute: "2-digit", timeZone: "Etc/GMT+5" }],
      ["en-US", { timeStyle: "long", hour12: false, timeZone: "America/Chicago" }],
      ["en-US", { minute: "2-digit", second: "2-digit", fractionalSecondDigits: 2 }],
      ["en-US", { hour: "numeric", dayPeriod: "long" }],
      ["de-DE", { timeZone: "Europe/Berlin", timeZoneName: "long" }],
      ["de-DE", { dateStyle: "medium", timeStyle: "short", timeZone: "Australia/Lord_Howe" }],
      ["de-DE", { weekday: "short", year: "numeric", month: "short", day: "numeric" }],
    ].map((args) => new Intl.DateTimeFormat(...args));
    // All exist before one is used, so none may depend on what was loaded last.
    return formats.map((it) => it.format(winter));
  },
  "numbers and words": () => [
    (1234567.891).toLocaleString("de-DE", { style: "currency", currency: "EUR" }),
    [1234.5, 10n ** 20n].toLocaleString("de-DE"),
    Intl.NumberFormat("en", { notation: "compact" }).format(1_250_000),
    new Intl.RelativeTimeFormat("de-DE", { numeric: "auto" }).format(-1, "day"),
    new Intl.ListFormat("en").format(["a", "b", "c"]),
    new Intl.PluralRules("en", { type: "ordinal" }).select(22),
    ["b", "Z", "ä", "A", "a"].sort((a, b) => a.localeCompare(b)),
  ],
};
