import { getStderr } from "wasi:cli/stderr@0.2.12";
import { getStdout } from "wasi:cli/stdout@0.2.12";

import { phase } from "../host.js";
import { toBytes } from "../json.js";
import { nameCallee, traceOf } from "./stack.js";

/** WASI accepts 4,096 bytes in one write. */
const WRITE_BYTES = 4096;

const writer = (open: () => wit.OutputStream) => (text: string | Uint8Array) => {
  // a snapshot cannot contain the handle of a stream
  if (phase.isBuild) return true;
  const stream = open();
  const bytes = typeof text === "string" ? toBytes(text) : text;
  for (let start = 0; start < bytes.length; start += WRITE_BYTES) {
    stream.blockingWriteAndFlush(bytes.subarray(start, start + WRITE_BYTES));
  }
  stream[Symbol.dispose]();
  return true;
};

export const stdout = { write: writer(getStdout) };
export const stderr = { write: writer(getStderr) };

export function inspect(value: unknown): string {
  if (typeof value !== "object") return typeof value === "bigint" ? `${value}n` : String(value);
  nameCallee(value);
  if (value instanceof Error) return `${value}\n${traceOf(value)}`;
  const parents: { member: object; shown: object }[] = [];
  return JSON.stringify(value, function (this: unknown, _key, member: unknown) {
    if (typeof member === "bigint") return `${member}n`;
    if (typeof member !== "object" || member === null) return member;
    if (member instanceof Error || member instanceof RegExp) return String(member);
    parents.length = parents.findLastIndex(({ shown }) => shown === this) + 1;
    if (parents.some((parent) => parent.member === member)) return "[circular]";
    const shown = member instanceof Map || member instanceof Set ? [...member] : member;
    parents.push({ member, shown });
    return shown;
  });
}

function line(first: unknown = "", ...rest: unknown[]): string {
  const fill = (mark: string) =>
    mark === "%%"
      ? "%"
      : rest.length === 0
        ? mark
        : mark === "%c"
          ? (rest.shift(), "")
          : inspect(rest.shift());
  const head =
    typeof first === "string" && rest.length > 0
      ? first.replace(/%[%cdfijoOs]/g, fill)
      : inspect(first);
  return `${[head, ...rest.map(inspect)].join(" ")}\n`;
}

const log = (...values: unknown[]) => void stdout.write(line(...values));
const error = (...values: unknown[]) => void stderr.write(line(...values));
const counts = new Map<string, number>();
const starts = new Map<string, number>();
const timeLog = (label = "default") =>
  log(`${label}: ${Date.now() - (starts.get(label) ?? NaN)} ms`);

export const console = {
  ...Object.fromEntries(
    ["log", "info", "debug", "dir", "table", "group", "groupCollapsed"].map((name) => [name, log]),
  ),
  error,
  warn: error,
  trace: (...values: unknown[]) => error(...values, `\n${traceOf(new Error())}`),
  assert: (isTrue: unknown, ...values: unknown[]) =>
    void (isTrue || error("Assertion failed", ...values)),
  groupEnd() {},
  count: (label = "default") =>
    log(`${label}: ${counts.set(label, (counts.get(label) ?? 0) + 1).get(label)}`),
  countReset: (label = "default") => void counts.delete(label),
  time: (label = "default") => void starts.set(label, Date.now()),
  timeLog,
  timeEnd: timeLog,
};
