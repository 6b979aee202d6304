/** A class with any methods, for tests that pass values which a declared type would reject. */
export type Untyped = Record<string, (...args: unknown[]) => unknown>;
