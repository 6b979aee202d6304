// Compares dates, sorting, compression and the stack with Node.js.
import assert from "node:assert/strict";
import { createHash, hash } from "node:crypto";
import { test } from "node:test";
import zlib from "node:zlib";

import { engineCases } from "../src/engine_cases.js";
import { seed } from "./support.js";

let draws = 0;
const below = (limit) => hash("sha256", `${seed} ${draws++}`, "buffer").readUInt32LE() % limit;
const pick = (items) => items[below(items.length)];
const several = (length, make) => Array.from({ length }, make);

/** A date in a format that programs or people write. */
function usualDate() {
  const date = new Date((below(2 ** 32) - 2 ** 30) * 1000 + below(1000));
  const [year, month, day, hour, minute, second, ms] = date.toISOString().split(/\D/);
  const name = date.toLocaleString("en", { month: pick(["short", "long"]) });
  const offset = pick("+-") + pick(["00", "05", "11"]) + pick([":00", "00", ":30", "45"]);
  const time = `${hour}:${minute}${pick(["", `:${second}`, `:${second}.${ms}`, `:${second}.${ms}789`])}`;
  const zone = pick(["", "Z", offset, ` ${offset}`, "+02", ` GMT${offset}`, " UTC", " PDT"]);
  const writtenDay = pick([
    `${year}-${month}-${day}`,
    `${year}/${Number(month)}/${Number(day)}`,
    `${month}/${day}/${year}`,
    `${name} ${day}, ${year}`,
    `Tue, ${day} ${name} ${year}`,
    `${day}-${name}-${year.slice(2)}`,
  ]);
  return pick([
    writtenDay,
    `${writtenDay} ${time}${zone}`,
    `${writtenDay} ${1 + below(12)}:${minute} ${pick(["AM", "pm"])}${pick(["", " EST"])}`,
    `${year}-${month}-${day}T${time}${pick(["", "Z", offset])}`,
    `Wed ${name} ${day} ${time}${zone} ${year}`,
    pick([`${date}`, date.toUTCString(), date.toLocaleString("en"), `${name} ${year}`, year]),
  ]);
}

const DATE_PIECES = [
  ..."0123456789 ,.:/+-TZ()",
  "",
  "",
  "00",
  "24",
  "60",
  " pm",
  " UTC",
  " CET",
  " May",
];

function damagedDate() {
  const text = below(2) === 0 ? usualDate() : damagedDate();
  const at = below(text.length + 1);
  return text.slice(0, at) + pick(DATE_PIECES) + text.slice(at + below(4));
}

/** Their order is the same in the versions of CLDR that Node.js and the host have. */
const ALPHABETS = [
  [..."aAäÄåæeéÉoöøsßzZ", "aa", "ae", "e\u0301"],
  [..."cCčhHiIıİlłnñ", "ch", "ll"],
  [..."aB019 -_.'$", "10", "007"],
  [..."аАеёЁйяαάΩאבابकขเ"],
  [..."あアかが中文人한글🚀😀"],
];
const LOCALES = "en de de-u-co-phonebk sv da es fr-CA pl cs tr ru el th ja ko zh en-u-kn-kf-upper";

function sortJob(locale) {
  const letters = [...pick(ALPHABETS), ...pick(ALPHABETS)];
  const texts = several(60, () => several(below(5), () => pick(letters)).join(""));
  const options = {
    sensitivity: pick([undefined, "base", "accent", "case", "variant"]),
    numeric: pick([undefined, true, false]),
    caseFirst: pick([undefined, "upper", "lower"]),
    ignorePunctuation: pick([undefined, true]),
  };
  return { texts, locale, options };
}

/** The functions of zlib for a format, and its name on the web. */
const FORMATS = [
  ["gzip", "gunzip", "gzip"],
  ["gzip", "unzip", "gzip"],
  ["deflate", "inflate", "deflate"],
  ["deflate", "unzip", "deflate"],
  ["deflateRaw", "inflateRaw", "deflate-raw"],
  ["brotliCompress", "brotliDecompress", "brotli"],
];

/** Bytes with and without repetitions. The host works in steps of 32 KiB. */
function someData() {
  const size = pick([0, 1, below(1000), 32_768, 65_536, below(150_000)]);
  const noise = createHash("shake128", { outputLength: pick([1, 300, 150_000]) });
  return Buffer.alloc(size, noise.update(`${below(2 ** 32)}`).digest());
}

function piecesOf(data) {
  const cuts = [0, ...several(below(4), () => below(data.length + 1))].sort((a, b) => a - b);
  return cuts.map((cut, index) => data.subarray(cut, cuts[index + 1]).toString("base64"));
}

/** Adds the tests, for a server with src/platform.ts. */
export function testEngine(server) {
  const run = async (name, input = null) =>
    JSON.parse(await server.object("Cases").engine(name, JSON.stringify(input)));
  const inNode = async (name, input) => JSON.parse(JSON.stringify(await engineCases[name](input)));

  for (const name of [
    "collatorOptions",
    "dateClass",
    "missingFunctions",
    "sortedInBuild",
    "stack",
    "zlibMembers",
  ]) {
    test(`as in Node.js: ${name}`, async () =>
      assert.deepEqual(await run(name), await inNode(name)));
  }

  async function differingDates(texts) {
    const actual = await run("dates", texts);
    const expected = await inNode("dates", texts);
    const results = texts.map((text, at) => ({ text, actual: actual[at], expected: expected[at] }));
    return results.filter((result) => `${result.actual}` !== `${result.expected}`);
  }

  test(`a usual date has the time that it has in Node.js (seed ${seed})`, async () => {
    assert.deepEqual(await differingDates(several(1500, usualDate)), []);
  });

  test(`a damaged date has the time that it has in Node.js, or none (seed ${seed})`, async () => {
    // Node.js drops the leading zeros of a fraction with more than nine digits.
    const texts = several(1500, damagedDate).filter((text) => !/\.0\d{9}/.test(text));
    const differing = await differingDates(texts);
    assert.deepEqual(
      differing.filter(({ actual }) => actual.some((time) => time !== null)),
      [],
    );
  });

  test(`texts have the order that they have in Node.js (seed ${seed})`, async () => {
    for (const job of LOCALES.split(" ").flatMap((locale) => several(4, () => sortJob(locale)))) {
      assert.deepEqual(
        { job, order: await run("sort", job) },
        { job, order: await inNode("sort", job) },
      );
    }
  });

  for (const [compress, decompress, format] of FORMATS) {
    test(`${compress} and ${decompress} work with those of Node.js (seed ${seed})`, async () => {
      for (const way of ["sync", "callback", "stream", "web"]) {
        const convert = (name, input, options) =>
          run("convert", {
            way,
            name,
            format,
            options,
            compresses: name === compress,
            pieces: piecesOf(input),
          });
        const data = someData();
        const options = {
          level: below(10),
          params: { [zlib.constants.BROTLI_PARAM_QUALITY]: below(10) },
        };

        const ours = await convert(compress, data, options);
        assert.equal(ours.error, undefined, way);
        assert.ok(zlib[`${decompress}Sync`](Buffer.from(ours.output, "base64")).equals(data), way);

        const theirs = zlib[`${compress}Sync`](data, options);
        assert.deepEqual(
          await convert(decompress, theirs),
          { output: data.toString("base64") },
          way,
        );

        const truncated = theirs.subarray(0, below(theirs.length));
        const error = way === "web" ? "TypeError" : "Z_DATA_ERROR";
        assert.deepEqual(await convert(decompress, truncated), { error }, way);
      }
    });
  }

  test("maxOutputLength ends a decompression", async () => {
    const pieces = piecesOf(zlib.gzipSync(Buffer.alloc(1_000_000)));
    const job = { way: "sync", name: "gunzip", pieces, options: { maxOutputLength: 1000 } };
    assert.deepEqual(await run("convert", job), { error: "ERR_BUFFER_TOO_LARGE" });
  });
}
