// WIT types, as the API writes them: `record { by: u64, note: option<string> }`.

/** Writes `json` for the record that stands for any JSON value. */
export const abbreviateJson = (text) => text.replaceAll("record { json-text: string }", "json");

/**
 * Parses a type into `{kind, types}` for `list<u8>`, or `{kind, members}` for `record { by: u64 }`.
 * Members are `{name, type}`. A missing type is null.
 */
export function parseType(text) {
  const tokens = abbreviateJson(text).match(/[\w-]+|[<>{}():,]/g) ?? [];
  const separated = (close, item) => {
    const items = [];
    while (tokens.length && tokens[0] !== close) {
      items.push(item());
      if (tokens[0] === ",") tokens.shift();
    }
    tokens.shift();
    return items;
  };
  const member = () => {
    const name = tokens.shift();
    if (tokens[0] !== ":" && tokens[0] !== "(") return { name, type: null };
    const isCase = tokens.shift() === "(";
    const type = parse();
    if (isCase) tokens.shift();
    return { name, type };
  };
  const parse = () => {
    const kind = tokens.shift();
    if (kind === "_") return null;
    const open = tokens[0];
    if (open !== "<" && open !== "{") return { kind, types: [] };
    tokens.shift();
    return open === "<"
      ? { kind, types: separated(">", parse) }
      : { kind, members: separated("}", member) };
  };
  return parse();
}

const integer = (bits, signed) => {
  const end = 2n ** BigInt(signed ? bits - 1 : bits);
  return { min: signed ? -end : 0n, max: end - 1n };
};

/** The smallest and the largest value of each integer type. */
export const INTEGERS = Object.fromEntries(
  [8, 16, 32, 64].flatMap((bits) => [
    [`u${bits}`, integer(bits, false)],
    [`s${bits}`, integer(bits, true)],
  ]),
);
