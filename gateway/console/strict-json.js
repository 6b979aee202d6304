// @ts-check
// Parses the JSON that a user has entered. `JSON.parse` keeps only the last member of a name.

import { parse } from "./api.js";

/** In valid JSON: a string, with the colon that makes it a name, or a brace. */
const TOKEN = /("(?:[^"\\]|\\.)*")(\s*:)?|[{}]/g;

/**
 * Returns the value of a JSON text. Throws if it is malformed, or if an object has a name twice.
 * @param {string} text
 * @returns {unknown}
 */
export function parseStrictly(text) {
  const value = parse(text);
  /** @type {Set<string>[]} The names in each object that is open. */
  const objects = [];
  for (const [token, string, colon] of text.matchAll(TOKEN)) {
    if (token === "{") objects.push(new Set());
    if (token === "}") objects.pop();
    if (!colon) continue;
    const names = objects[objects.length - 1];
    const name = JSON.parse(string);
    if (names.has(name)) throw new Error(`The key ${string} occurs twice.`);
    names.add(name);
  }
  return value;
}
