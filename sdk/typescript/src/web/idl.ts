// The conversions and conventions of Web IDL that the classes of Fetch and of the File API share.

export const isObject = (value: unknown): value is object => Object(value) === value;

/** Converts a value to a `USVString`, which has no lone surrogates. */
export const wellFormed = (value: unknown): string => `${value}`.toWellFormed();

/** Returns the options of a call. `null` and `undefined` stand for none. */
export function dictionary<T extends object>(options: T | null | undefined): Partial<T> {
  if (options === undefined || options === null) return {};
  if (!isObject(options)) throw new TypeError("the options must be an object");
  return options;
}

/**
 * Gives a class its name in `Object.prototype.toString`, and makes its members enumerable. Packages
 * recognize the platform's objects by the former, and copy them with `for...in`.
 */
export function defineInterface({ prototype }: { prototype: object }, name: string): void {
  for (const key of Object.getOwnPropertyNames(prototype)) {
    if (key !== "constructor") Object.defineProperty(prototype, key, { enumerable: true });
  }
  Object.defineProperty(prototype, Symbol.toStringTag, { value: name, configurable: true });
}

/** Iterates over a list that can be changed or replaced between two steps. */
export function* liveItems<T, U>(list: () => T[], select: (item: T) => U): Generator<U, void> {
  for (let index = 0; index < list().length; index++) yield select(list()[index]);
}
