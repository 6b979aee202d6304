// A component in the text format that wasm-tools prints, with its core items as a graph.
//
// Each core item gets an identifier in place of its index, such as `$func12`. So these items can be
// changed in any order. `print` writes each one before its first use, and omits the unused ones.

/** The sort and the index of the core item that a text defines. */
const DEFINITION = /^((?:\(alias core export .*)?\(core (\w+)) \(;(\d+);\)/;
const ALIAS = /^\(alias core export (\$\w+) "(.*)" \(core (\w+)/;
/** An identifier, or a string, in which `$` has no meaning. */
const TOKEN = /"[^"]*"|\$\w+/g;

const unexpectedComponent = (pattern: string | RegExp) =>
  new Error(
    `cannot link the component, which lacks ${pattern}; use the version of componentize-qjs ` +
      "that oprc-sdk requires, or build with OPRC_ENGINE_TUNING=0",
  );

/** Returns the first group of the match. Throws if there is none. */
export function found(text: string, pattern: RegExp): string {
  const match = pattern.exec(text);
  if (!match) throw unexpectedComponent(pattern);
  return match[1];
}

/** Replaces the indices with which an item refers to core items. */
function withIdentifiers(item: string): string {
  if (item.startsWith("(core instance ")) {
    return item
      .replace(/\(instantiate (\d+)/, "(instantiate $$module$1")
      .replace(/\((func|global|instance|memory|table) (\d+)\)/g, "($1 $$$1$2)");
  }
  return item
    .replace(/^\(alias core export (\d+)/, "(alias core export $$instance$1")
    .replace(/\((core func|realloc|post-return|callback) (\d+)\)/g, "($1 $$func$2)")
    .replace(/\(memory (\d+)\)/, "(memory $$memory$1)");
}

export class ComponentText {
  /** The items other than core items, in their order. */
  items: string[] = [];
  #definitions = new Map<string, string>();
  #redirections = new Map<string, string>();

  constructor(text: string) {
    const body = text.trimEnd().slice(0, -1);
    for (const printed of body.split(/\n {2}(?=\()/).slice(1)) {
      const item = withIdentifiers(printed);
      const [, , sort, index] = DEFINITION.exec(item) ?? [];
      if (sort) this.#definitions.set(`$${sort}${index}`, item.replace(DEFINITION, "$1 $$$2$3"));
      else this.items.push(item);
    }
  }

  definition(id: string): string {
    return this.#definitions.get(id)!;
  }

  /** The identifier of the instance of the module with this index. */
  instanceOf(module: number): string {
    const all = [...this.#definitions.values()].join("\n");
    return found(all, new RegExp(`(\\$\\w+) \\(instantiate \\$module${module}\\b`));
  }

  /** The items that stand for exports of a core instance. */
  aliasesOf(instance: string): { id: string; name: string; sort: string }[] {
    return [...this.#definitions].flatMap(([id, definition]) => {
      const [, owner, name, sort] = ALIAS.exec(definition) ?? [];
      return owner === instance ? { id, name, sort } : [];
    });
  }

  /** Changes a part of the definition of a core item. Throws if it has no such part. */
  replace(id: string, part: string | RegExp, replacement: string): void {
    let isFound = false;
    const changed = this.definition(id).replace(part, () => {
      isFound = true;
      return replacement;
    });
    if (!isFound) throw unexpectedComponent(part);
    this.#definitions.set(id, changed);
  }

  /** Makes each use of the item `id` a use of `target`. */
  redirect(id: string, target: string): void {
    this.#redirections.set(id, target);
  }

  /** Returns the text. It begins with the core items `first`. */
  print(first: string[]): string {
    const unwritten = new Map(this.#definitions);
    const lines: string[] = [];
    const write = (item: string) => lines.push(item.replace(TOKEN, use));
    const use = (token: string): string => {
      const id = this.#redirections.get(token) ?? token;
      const definition = unwritten.get(id);
      unwritten.delete(id);
      if (definition) write(definition);
      return id;
    };

    first.forEach(use);
    this.items.forEach(write);
    return ["(component", ...lines, ")"].join("\n");
  }
}
