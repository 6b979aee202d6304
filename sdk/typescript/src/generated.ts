// Functions that the build generates for the types of a project.
//
// In QuickJS, a loop over the members of an object with a call for each costs several times as much
// as straight code. So each type of object gets functions of its own.

type Factory = (...scope: unknown[]) => unknown;

/** Many methods use the same types, so their functions share the compiled code. */
const factories = new Map<string, Factory>();

/** Returns the value of an expression, which can use the members of `scope` as variables. */
export function evaluated<T>(expression: string, scope: Record<string, unknown>): T {
  const source = `"use strict"; return ${expression};`;
  const key = `${Object.keys(scope)} ${source}`;
  if (!factories.has(key)) {
    factories.set(key, new Function(...Object.keys(scope), source) as Factory);
  }
  return factories.get(key)!(...Object.values(scope)) as T;
}

/** A scope with the variables `name0`, `name1` and so on. */
export const numbered = (name: string, values: unknown[]): Record<string, unknown> =>
  Object.fromEntries(values.map((value, index) => [name + index, value]));

/** Whether generated code can read a member of this name: not all objects inherit it. */
export const isOwnName = (name: string): boolean => !(name in Object.prototype);
