// `Date` with the parser of date_parser.ts. That of QuickJS reads some common formats as another
// time. The top level of the project's modules cannot read the clock, which has the build's time.
import { NativeDate } from "../native_date.js";
import { parseDate } from "./date_parser.js";
import { requireCallInOwnCode } from "./own_code.js";

const parseNatively = NativeDate.parse;
const readClock = NativeDate.now;

/** The usual forms of ISO 8601. With a "T", QuickJS reads them correctly, and much faster. */
const USUAL =
  /^[12]\d{3}-(?:0[1-9]|1[0-2])-(?:0[1-9]|[12]\d|3[01])(?:[T ](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{3,9})?(?:Z|[+-][01]\d:[0-5]\d)?)?$/;

const parse = (text: string) =>
  USUAL.test(text) ? parseNatively(text.replace(" ", "T")) : parseDate(text);

/** `ToPrimitive` of ECMA-262, without a preferred type. A date stays as it is. */
function primitiveOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null || value instanceof NativeDate) return value;
  const object = Object(value);
  if (object[Symbol.toPrimitive]) return object[Symbol.toPrimitive]("default");
  const inner = object.valueOf();
  return Object(inner) === inner ? object.toString() : inner;
}

export function Date(...args: unknown[]): unknown {
  if (!new.target || args.length === 0) requireCallInOwnCode("new Date()");
  if (!new.target) return NativeDate();
  if (args.length === 1) {
    const value = primitiveOf(args[0]);
    args[0] = typeof value === "string" ? parse(value) : value;
  }
  return Reflect.construct(NativeDate, args, new.target);
}

NativeDate.now = function now() {
  requireCallInOwnCode("Date.now()");
  return readClock();
};
NativeDate.parse = (text) => parse(`${text}`);
NativeDate.prototype.constructor = Date;
Object.defineProperties(Date, Object.getOwnPropertyDescriptors(NativeDate));
