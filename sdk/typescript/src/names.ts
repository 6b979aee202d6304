// The names of the source as names of WIT, which are words of ASCII letters and digits with hyphens
// between them.

/** `unit-price` as `unitPrice`. QuickJS gives exports and members these names. */
export const camel = (name: string): string =>
  name.toLowerCase().replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());

/**
 * `sendMessage` and `send_message` as `send-message`. A letter beyond ASCII becomes its code, as in
 * `gr-uf6-udf-e` for `größe`.
 */
export function kebab(name: string): string {
  const words = name
    .replace(/([a-z\d])([A-Z])/g, "$1-$2")
    .replace(/([A-Z])([A-Z][a-z]{2})/g, "$1-$2")
    .replace(/[^\0-\x7f]/g, (letter) => `-u${letter.charCodeAt(0).toString(16)}-`)
    .toLowerCase()
    .match(/[a-z\d]+/g);
  // a word cannot begin with a digit
  const joined = (words ?? []).join("-").replace(/-(?=\d)/g, "");
  return /^[a-z]/.test(joined) ? joined : `x${joined}`;
}

/** What the server compares if no name matches exactly. Names with the same letters clash. */
export const letters = (name: string): string => kebab(name).replaceAll("-", "");

const unspelled = (name: string) => name.replace(/[-_]/g, "").toLowerCase();

/**
 * The only key of `object` that differs from `name` at most by case, `-` and `_`, such as
 * `unitPrice` for `unit_price`.
 */
export function spellingIn(object: object | null | undefined, name: string): string | undefined {
  const wanted = unspelled(name);
  const keys = Object.keys(object ?? {}).filter((key) => unspelled(key) === wanted);
  return keys.length === 1 ? keys[0] : undefined;
}
