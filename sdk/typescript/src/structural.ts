// Structural typing of passed values: an object has each type whose members it has, so it can have
// more than its type declares, and can have several types of a union.
import { UnrepresentableValue } from "./errors.js";
import { isPlainObject, type Members } from "./json.js";

/** What the schema of an object says about its members. */
interface ObjectType {
  properties?: Members;
  required?: string[];
  additionalProperties?: unknown;
  class?: string;
}

/** Whether a value is a plain object or an instance, but no array, `Date`, `Map` or the like. */
export const isRecordLike = (value: unknown): value is Members =>
  isPlainObject(value) ||
  value instanceof Error ||
  Object.prototype.toString.call(value) === "[object Object]";

/** A getter of a class counts, but not what each object inherits, such as `constructor`. */
const hasMember = (object: Members, name: string) =>
  Object.hasOwn(object, name) || (name in object && !(name in Object.prototype));

/** The members of an object that its type declares. */
export function declaredMembers<T>(
  { properties, additionalProperties }: ObjectType,
  object: Record<string, T>,
): Record<string, T> {
  if (!properties) return object;
  const declared = Object.keys(properties).filter((name) => hasMember(object, name));
  const names = additionalProperties ? [...declared, ...Object.keys(object)] : declared;
  return Object.fromEntries(names.map((name) => [name, object[name]]));
}

/**
 * Of the types that an object can have, its own class, or else those whose required members it has;
 * all if there are none.
 */
export function preferAssignable<T extends ObjectType>(types: T[], object: unknown): T[] {
  if (types.length < 2 || !isRecordLike(object)) return types;
  const ownClass = types.find((type) => type.class);
  if (ownClass) return [ownClass];
  const assignable = types.filter(({ required = [] }) =>
    required.every((name) => hasMember(object, name)),
  );
  return assignable.length > 0 ? assignable : types;
}

/**
 * Returns the type that keeps most of a value, and what `convert` makes of it. In
 * `{ id } | { id, name }`, the first would lose `name`. Throws the first error if no type fits.
 */
export function fullestResult<T, R>(types: T[], convert: (type: T) => R): [T, R] {
  let fullest: [T, R] | undefined;
  let firstError: unknown;
  for (const type of types) {
    try {
      const result = convert(type);
      if (!fullest || countParts(result) > countParts(fullest[1])) fullest = [type, result];
    } catch (error) {
      // Otherwise a smaller type would win, and the member would be lost without an error.
      if (error instanceof UnrepresentableValue) throw error;
      firstError ??= error;
    }
  }
  if (!fullest) throw firstError;
  return fullest;
}

function countParts(value: unknown): number {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return 1;
  const parts: unknown[] =
    value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return parts.reduce<number>((count, part) => count + countParts(part), 1);
}
