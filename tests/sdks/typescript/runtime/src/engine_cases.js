// Runs in Node.js and in a component. test/engine.js generates the inputs.
import { Readable } from "node:stream";
import { promisify } from "node:util";
import zlib from "node:zlib";

const COUNTRIES = ["Zypern", "Österreich", "Åland", "oman", "Oman", "Ägypten", "Чад"];
const SORTED_IN_BUILD = [
  COUNTRIES.toSorted((a, b) => a.localeCompare(b)),
  COUNTRIES.toSorted(new Intl.Collator("sv", { sensitivity: "base" }).compare),
];

function thrownBy(run) {
  try {
    run();
  } catch (error) {
    return `${error.name}: ${error.message}`;
  }
}

const STREAMS = {
  brotliCompress: zlib.createBrotliCompress,
  brotliDecompress: zlib.createBrotliDecompress,
  deflate: zlib.createDeflate,
  deflateRaw: zlib.createDeflateRaw,
  gunzip: zlib.createGunzip,
  gzip: zlib.createGzip,
  inflate: zlib.createInflate,
  inflateRaw: zlib.createInflateRaw,
  unzip: zlib.createUnzip,
};

/** The ways to convert pieces of data. `name` is a function of zlib, `format` one of the web. */
const CONVERTERS = {
  sync: (pieces, { name, options }) => zlib[`${name}Sync`](Buffer.concat(pieces), options),
  callback: (pieces, { name, options }) => promisify(zlib[name])(Buffer.concat(pieces), options),
  async stream(pieces, { name, options }) {
    return Buffer.concat(await Readable.from(pieces).pipe(STREAMS[name](options)).toArray());
  },
  async web(pieces, { format, compresses }) {
    const codec = compresses ? new CompressionStream(format) : new DecompressionStream(format);
    const output = new Response(ReadableStream.from(pieces).pipeThrough(codec));
    return Buffer.from(await output.arrayBuffer());
  },
};

const count = (levels) => (levels === 0 ? 0 : 1 + count(levels - 1));
const countByMap = (levels) => (levels === 0 ? 0 : 1 + [levels - 1].map((it) => countByMap(it))[0]);

function* endlessGenerator() {
  yield* endlessGenerator();
}

export const engineCases = {
  dates: (texts) => texts.map((text) => [new Date(text).getTime(), Date.parse(text)]),

  dateClass() {
    class Day extends Date {}
    const text = "2026-03-04 12:00:00-05:00";
    return [
      [new Day(text), new Day(0) instanceof Day, new Date().constructor === Date, typeof Date()],
      [new Date([text]), new Date(new Date(5)), new Date({ valueOf: () => 7 }), new Date(null)],
      [new Date(2026, 2, 4), new Date(undefined), Date.name, Date.length],
    ];
  },

  /** The sorted texts, and how each compares with the next. */
  sort({ texts, locale, options }) {
    const sorted = texts.toSorted(new Intl.Collator(locale, options).compare);
    return sorted.map((text, at) => [text, text.localeCompare(sorted[at + 1], locale, options)]);
  },

  sortedInBuild: () => SORTED_IN_BUILD,

  collatorOptions: () => [
    ["en", "da", "th", "DE-u-kn"].map((locale) => Intl.Collator(locale).resolvedOptions()),
    [["en_US"], [""], ["en", { sensitivity: "none" }]].map(
      (args) => thrownBy(() => new Intl.Collator(...args)).split(":")[0],
    ),
  ],

  async convert(job) {
    const pieces = job.pieces.map((piece) => Buffer.from(piece, "base64"));
    try {
      return { output: (await CONVERTERS[job.way](pieces, job)).toString("base64") };
    } catch (error) {
      return { error: error.code ?? error.name };
    }
  },

  async zlibMembers() {
    const gzip = new zlib.Gzip({ level: zlib.constants.Z_BEST_SPEED });
    gzip.write("flushed");
    await new Promise((resolve) => gzip.flush(resolve));
    // Node.js returns one chunk at a time.
    const chunks = [];
    while (gzip.readableLength > 0) chunks.push(gzip.read());
    const members = Buffer.concat([zlib.gzipSync("one"), zlib.gzipSync("two")]);
    return [
      `${zlib.gunzipSync(Buffer.concat(chunks), { finishFlush: zlib.constants.Z_SYNC_FLUSH })}`,
      `${zlib.gunzipSync(members)}`,
      [gzip.bytesWritten, zlib.crc32("ü"), zlib.crc32(Uint8Array.of(1, 255), zlib.crc32("a"))],
      thrownBy(() => zlib.gzipSync("", { level: 10 })).split(":")[0],
    ];
  },

  stack() {
    const cyclic = {
      get self() {
        return this.self;
      },
    };
    let nested = [];
    for (let level = 0; level < 50_000; level++) nested = [nested];
    const overflows = [
      () => count(Infinity),
      () => countByMap(Infinity),
      () => cyclic.self,
      () => [...endlessGenerator()],
      () => nested.flat(Infinity),
      () => structuredClone(nested),
      // Node.js needs its stack only for a reviver
      () => JSON.parse("[".repeat(100_000) + "]".repeat(100_000), (_, value) => value),
    ];
    return [overflows.map(thrownBy), count(2_500), countByMap(700)];
  },

  missingFunctions() {
    const list = [1];
    const { absent } = list;
    return [
      () => list.absent(),
      () => "ü€😀" + list.absent(list.length, (item) => item.other()),
      () => absent(1),
      () => process.absent({ list }),
    ].map(thrownBy);
  },
};
