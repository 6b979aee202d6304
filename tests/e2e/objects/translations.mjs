// Usage: node translations.mjs LOCALE COUNT
//
// Prints a JSON array with COUNT of the gettext translations that are installed for LOCALE, each
// as a pair of the text and the Thai, Japanese or Chinese words that ICU finds in the text.

import { readFileSync, readdirSync } from "node:fs";

const UNSPACED = /[\p{sc=Thai}\p{sc=Han}\p{sc=Hiragana}\p{sc=Katakana}]/u;

/**
 * Returns the translations in a little-endian MO file. The first entry names the character set.
 * @param {Buffer} file
 * @returns {string[]}
 */
function translations(file) {
  const table = file.readUInt32LE(16);
  const [header, ...entries] = Array.from({ length: file.readUInt32LE(8) }, (_, number) => {
    const start = file.readUInt32LE(table + 8 * number + 4);
    return file.subarray(start, start + file.readUInt32LE(table + 8 * number));
  });
  const decoder = new TextDecoder(/charset=([\w-]+)/.exec(String(header))?.[1]);
  return entries.flatMap((entry) => decoder.decode(entry).split("\0"));
}

const [locale, count] = process.argv.slice(2);
const folder = `/usr/share/locale/${locale}/LC_MESSAGES`;
// The files of iso-codes list names, and have no sentences.
const files = readdirSync(folder).filter((name) => !name.startsWith("iso_"));
const all = files.toSorted().flatMap((name) => translations(readFileSync(`${folder}/${name}`)));
const texts = [...new Set(all)].filter((text) => UNSPACED.test(text));
const step = Math.max(1, Math.floor(texts.length / Number(count)));
const sample = texts.filter((_, number) => number % step === 0).slice(0, Number(count));

const segmenter = new Intl.Segmenter(locale.replace("_", "-"), { granularity: "word" });
const segmented = sample.map((text) => [
  text,
  [...segmenter.segment(text)]
    .filter(({ segment, isWordLike }) => isWordLike && UNSPACED.test(segment))
    .map(({ segment }) => segment),
]);
console.log(JSON.stringify(segmented));
