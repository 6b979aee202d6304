// One case for each package of the table in docs/build/npm-packages.md. It gets the origin of a
// server.
import { generateKeyPairSync } from "node:crypto";

import { createOpenAI } from "@ai-sdk/openai";
import { createClient } from "@supabase/supabase-js";
import { generateText, streamText } from "ai";
import Ajv from "ajv";
import axios from "axios";
import { addBusinessDays, format, parseISO } from "date-fns";
import createDebug from "debug";
import Decimal from "decimal.js";
import { XMLParser } from "fast-xml-parser";
import iconv from "iconv-lite";
import { EncryptJWT, importPKCS8, importSPKI, jwtDecrypt, jwtVerify, SignJWT } from "jose";
import * as yaml from "js-yaml";
import jwt from "jsonwebtoken";
import _ from "lodash";
import { LRUCache } from "lru-cache";
import { nanoid } from "nanoid";
import OpenAI from "openai";
import pLimit from "p-limit";
import { deflate, inflate } from "pako";
import { parse, serialize } from "parse5";
import qs from "qs";
import { interval, lastValueFrom, scan, take } from "rxjs";
import semver from "semver";
import * as uuid from "uuid";
import WebSocket from "ws";
import * as Y from "yjs";
import { z } from "zod";

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const bytes = (text) => new TextEncoder().encode(text);

/** Returns a new key pair in PEM for an algorithm of RFC 7518. */
const keysFor = (algorithm) =>
  generateKeyPairSync(algorithm.startsWith("E") ? "ec" : "rsa", {
    modulusLength: 2048,
    namedCurve: "P-256",
    publicKeyEncoding: { type: "spki", format: "pem" },
    privateKeyEncoding: { type: "pkcs8", format: "pem" },
  });

export const cases = {
  semver: () => semver.maxSatisfying(["1.2.3", "1.10.0", "2.0.0"], "^1.2"),
  debug() {
    const lines = [];
    createDebug.enable("shop");
    for (const name of ["shop", "other"]) {
      Object.assign(createDebug(name), { log: (line) => lines.push(line) })("paid");
    }
    return lines.map((line) => /shop.*paid/.test(line));
  },
  async "lru-cache"() {
    const cache = new LRUCache({ max: 2 }).set("a", 1).set("b", 2).set("c", 3, { ttl: 5 });
    await sleep(30);
    return ["a", "b", "c"].map((key) => cache.get(key));
  },
  ajv() {
    const validate = new Ajv().compile({
      type: "object",
      properties: { count: { type: "integer", minimum: 1 } },
    });
    return [validate({ count: 1 }), validate({ count: 0 }), validate.errors];
  },
  uuid: () => [
    uuid.version(uuid.v4()),
    uuid.version(uuid.v7()),
    uuid.v4() === uuid.v4(),
    uuid.v5("a", uuid.v5.URL),
  ],
  "p-limit"() {
    const limit = pLimit(2);
    return Promise.all(
      [1, 2, 3, 4].map((item) => limit(() => sleep(1).then(() => limit.activeCount <= 2 && item))),
    );
  },
  "iconv-lite": () => [
    ...iconv.encode("Привет", "win1251"),
    iconv.decode(Buffer.from("93fa967b", "hex"), "shift_jis"),
  ],
  "js-yaml": () => yaml.dump(yaml.load("a: &x [1, ü]\nb: *x\nc: |\n  text\n")),
  ws: (api) =>
    new Promise((resolve) =>
      new WebSocket(`${api}/echo`).on("error", ({ message }) => resolve(message)),
    ),
  qs: () => [qs.parse("a[b][]=1&c=%C3%BC"), qs.stringify({ a: { b: [1, 2] } })],
  lodash: () => [
    _.groupBy([1.2, 1.5, 2], Math.floor),
    _.cloneDeep({ at: new Date(0) }),
    _.template("hi <%- name %>")({ name: "<" }),
  ],
  nanoid: () => [/^[\w-]{21}$/.test(nanoid()), nanoid() === nanoid()],
  zod() {
    const Page = z.object({ url: z.url(), icon: z.emoji() });
    return [
      Page.parse({ url: "https://example.com/a", icon: "😀" }),
      Page.safeParse({ url: "a" }).error.issues,
    ];
  },
  axios: async (api) => [
    (await axios.post(`${api}/echo`, { a: 1 }, { params: { b: 2 }, timeout: 20_000 })).data,
    await axios.get(`${api}/status?is=404`).catch(({ response }) => response.status),
  ],
  parse5: () => serialize(parse("<p>a &auml; <b>b<table><td>c")),
  rxjs: () =>
    lastValueFrom(
      interval(1).pipe(
        take(4),
        scan((sum, item) => sum + item),
      ),
    ),
  "fast-xml-parser": () =>
    new XMLParser({ ignoreAttributes: false }).parse('<a id="1"><b>2</b><b>&lt;</b></a>'),
  pako: () => [[...deflate(bytes("abc".repeat(100)))], [...inflate(deflate(bytes("ü")))]],
  "date-fns": () => format(addBusinessDays(parseISO("2026-01-30T10:00:00Z"), 3), "PPPPp"),
  "decimal.js": () => [new Decimal("0.1").plus("0.2"), new Decimal(2).sqrt()],
  async jose() {
    const token = await new SignJWT({ sub: "ann" })
      .setProtectedHeader({ alg: "HS256" })
      .sign(bytes("secret"));
    const { privateKey, publicKey } = keysFor("ES256");
    const signed = await new SignJWT({ sub: "bob" })
      .setProtectedHeader({ alg: "ES256" })
      .sign(await importPKCS8(privateKey, "ES256"));
    const alg = "ECDH-ES+A256KW";
    const sealed = await new EncryptJWT({ sub: "eve" })
      .setProtectedHeader({ alg, enc: "A256GCM" })
      .encrypt(await importSPKI(publicKey, alg));
    return [
      await jwtVerify(signed, await importSPKI(publicKey, "ES256")),
      (await jwtDecrypt(sealed, await importPKCS8(privateKey, alg))).payload,
      token,
      await jwtVerify(token, bytes("secret")),
      await jwtVerify(token, bytes("other")).catch(({ code }) => code),
    ];
  },
  jsonwebtoken() {
    const token = jwt.sign({ sub: "ann", iat: 1 }, "secret");
    const withPairs = ["RS256", "ES256"].map((algorithm) => {
      const { privateKey, publicKey } = keysFor(algorithm);
      const signed = jwt.sign({ sub: "bob", iat: 1 }, privateKey, { algorithm });
      return [jwt.verify(signed, publicKey), _.attempt(jwt.verify, token, publicKey).message];
    });
    return [
      withPairs,
      token,
      jwt.verify(token, "secret"),
      _.attempt(jwt.verify, token, "other").message,
    ];
  },
  async openai(api) {
    const { completions } = new OpenAI({ apiKey: "key", baseURL: `${api}/v1` }).chat;
    const request = { model: "m", messages: [{ role: "user", content: "hi" }] };
    const parts = [await completions.create(request)];
    for await (const part of await completions.create({ ...request, stream: true })) {
      parts.push(part);
    }
    return parts;
  },
  async ai(api) {
    const request = {
      model: createOpenAI({ apiKey: "key", baseURL: `${api}/v1` }).chat("m"),
      prompt: "hi",
    };
    const parts = [(await generateText(request)).text];
    for await (const part of streamText(request).textStream) parts.push(part);
    return parts;
  },
  async "@supabase/supabase-js"(api) {
    const client = createClient(api, "key", { auth: { persistSession: false } });
    const { data } = await client.from("users").select("name").eq("id", 1).throwOnError();
    return data;
  },
  yjs() {
    const [first, second] = [new Y.Doc(), new Y.Doc()];
    first.getText("text").insert(0, "grüß dich");
    Y.applyUpdate(second, Y.encodeStateAsUpdate(first));
    return [second.getText("text"), first.clientID === second.clientID];
  },
};
