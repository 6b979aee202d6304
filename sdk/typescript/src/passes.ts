// The parts from which `text_codec.ts` compiles a schema.
import { evaluated, numbered } from "./generated.js";
import { DEPTH_MAX, type Members } from "./json.js";
import { NativeDate } from "./native_date.js";
import { isRecordLike } from "./structural.js";

/**
 * Checks a value, and returns it with the parts that JSON lacks converted. It throws for any value
 * that is not a common one of its type.
 */
export interface Pass {
  (value: unknown, depth: number): unknown;
  /** If it converts nothing: returns the code that is true for the variables that it accepts. */
  condition?: Condition;
}

export type Condition = (variable: string) => string;

export interface Member {
  name: string;
  pass: Pass;
  isRequired: boolean;
}

const { getPrototypeOf, keys } = Object;
const OBJECT = Object.prototype;
const ARRAY = Array.prototype;
const DATE = NativeDate.prototype;
const EXACT_MAX = Number.MAX_SAFE_INTEGER;
const UNCOMMON = new Error("the value needs the general codec");

export function giveUp(): never {
  throw UNCOMMON;
}

/** Compiles the body of a pass. It can call `inner[0]` as `pass0`, and so on. */
function generated(body: string[], inner: Pass[] = []): Pass {
  const scope = { getPrototypeOf, keys, isRecordLike, giveUp, OBJECT, ...numbered("pass", inner) };
  return evaluated(`(value, depth) => { ${body.join("\n")} }`, scope);
}

/** Returns the values for which `condition` holds as they are. */
export const accepting = (condition: Condition): Pass =>
  Object.assign(generated([`return ${condition("value")} ? value : giveUp();`]), { condition });

/** Like {@link accepting}, but leaves all other values to a pass. */
export const acceptingOr = (condition: Condition, other: Pass): Pass =>
  generated([`return ${condition("value")} ? value : pass0(value, depth);`], [other]);

/** The numbers that both native functions keep exactly. */
const isNumber: Condition = (it) =>
  `(typeof ${it} === "number" && ${it} <= ${EXACT_MAX} && ${it} >= -${EXACT_MAX} && ` +
  `(${it} !== 0 || 1 / ${it} > 0))`;

export const anything: Pass = accepting(() => "true");
export const string: Pass = accepting((it) => `typeof ${it} === "string"`);
export const boolean: Pass = accepting((it) => `typeof ${it} === "boolean"`);
export const number: Pass = accepting(isNumber);

export function constant(value: boolean | number | string | null): Pass {
  const equals: Condition = (it) => `${it} === ${JSON.stringify(value)}`;
  return accepting(
    typeof value === "number" ? (it) => `(${equals(it)} && ${isNumber(it)})` : equals,
  );
}

/** What `toISOString` writes, as far as the engine's own parser reads it correctly. */
const ISO_TEXT = /^[12]\d\d\d-\d\d-\d\dT[0-2]\d:[0-5]\d:[0-5]\d\.\d\d\dZ$/;

export const dateToText: Pass = (value) =>
  getPrototypeOf(value) === DATE ? (value as Date).toISOString() : giveUp();

/** `other` reads the texts that another writer has spelled. */
export const textToDate =
  (other: Pass): Pass =>
  (text, depth) => {
    if (typeof text !== "string" || !ISO_TEXT.test(text)) return other(text, depth);
    const date = new NativeDate(text);
    // The parser takes February 30 for a day in March.
    return date.getUTCDate() === +text.slice(8, 10) ? date : giveUp();
  };

export function arrayOf(item: Pass): Pass {
  return (value, depth) => {
    if (getPrototypeOf(value) !== ARRAY || ++depth > DEPTH_MAX) giveUp();
    const items = value as unknown[];
    let result = items;
    for (let index = 0, { length } = items; index < length; index++) {
      const given = items[index];
      const converted = item(given, depth);
      if (converted === given) continue;
      if (result === items) result = items.slice();
      result[index] = converted;
    }
    return result;
  };
}

/** An object with any names. `rest` is for the members that are not `declared`. */
export function objectOf(declared: Member[], rest: Pass): Pass {
  const members = new Map(declared.map((member) => [member.name, member]));
  const required = declared.filter(({ isRequired }) => isRequired).length;

  return (value, depth) => {
    if (getPrototypeOf(value) !== OBJECT || ++depth > DEPTH_MAX) giveUp();
    const object = value as Members;
    const names = keys(object);
    let result = object;
    let missing = required;
    for (let index = names.length; index-- > 0;) {
      const name = names[index];
      const given = object[name];
      const member = members.get(name);
      if (member?.isRequired) missing--;
      else if (given === undefined) {
        // `JSON.stringify` leaves it out, which is right for an optional member.
        if (!member) giveUp();
        continue;
      }

      const converted = (member ? member.pass : rest)(given, depth);
      if (converted === given) continue;
      if (result === object) result = { ...object };
      result[name] = converted;
    }
    return missing === 0 ? result : giveUp();
  };
}

/**
 * An object with no other than these members. `isOurs` says that no other code has it, so it need
 * not be copied for a conversion.
 */
export function recordOf(members: Member[], isOurs: boolean): Pass {
  const checks = members.map(({ name, pass, isRequired }, index) => {
    const key = JSON.stringify(name);
    const check = pass.condition
      ? `if (!(${pass.condition("given")})) giveUp();`
      : `if ((converted = pass${index}(given, depth)) !== given) {
          ${isOurs ? "" : "if (result === value) result = { ...value };"}
          result[${key}] = converted;
        }`;
    return isRequired
      ? `given = value[${key}]; ${pass.condition ? "" : `if (given === undefined) giveUp();`} ${check}`
      : `if ((given = value[${key}]) !== undefined) { count++; ${check} }
        else if (${key} in value) count++;`;
  });
  return generated(
    [
      `if (getPrototypeOf(value) !== OBJECT || ++depth > ${DEPTH_MAX}) giveUp();`,
      `var given, converted, result = value;`,
      `var count = ${members.filter(({ isRequired }) => isRequired).length};`,
      ...checks,
      `return keys(value).length === count ? result : giveUp();`,
    ],
    members.map(({ pass }) => pass),
  );
}

/** Copies these members of an object or instance. */
export function selectionOf(members: Member[]): Pass {
  const copies = members.map(({ name, pass }, index) => ({
    key: JSON.stringify(name),
    converted: pass.condition
      ? `${pass.condition("given")} ? given : giveUp()`
      : `given === undefined ? giveUp() : pass${index}(given, depth)`,
  }));
  // A literal is the fastest copy, but cannot lack a member.
  const optional = members.findIndex(({ isRequired }) => !isRequired);
  const literal = copies
    .slice(0, optional < 0 ? undefined : optional)
    .map(({ key, converted }) => `${key}: (given = value[${key}], ${converted})`);
  const assignments = copies.slice(literal.length).map(({ key, converted }, index) => {
    const assignment = `result[${key}] = ${converted};`;
    return members[literal.length + index].isRequired
      ? `given = value[${key}]; ${assignment}`
      : `if ((given = value[${key}]) !== undefined) ${assignment}`;
  });
  return generated(
    [
      `if (getPrototypeOf(value) !== OBJECT && !isRecordLike(value)) giveUp();`,
      `if (++depth > ${DEPTH_MAX}) giveUp();`,
      `var given, result = { ${literal.join(", ")} };`,
      ...assignments,
      `return result;`,
    ],
    members.map(({ pass }) => pass),
  );
}

/** Any JSON that the native functions keep exactly. */
export function jsonPass({ allowsTags }: { allowsTags: boolean }): Pass {
  const pass: Pass = (value, depth) => {
    if (typeof value === "string" || typeof value === "boolean" || value === null) return value;
    if (typeof value !== "object") return number(value, depth);
    if (Array.isArray(value)) return array(value, depth);
    return allowsTags || !("$type" in value) ? object(value, depth) : giveUp();
  };
  const array = arrayOf(pass);
  const object = objectOf([], pass);
  return pass;
}
