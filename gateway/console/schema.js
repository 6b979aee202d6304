// Reads the JSON Schemas of a method or of a state. `defs` is its `$defs`: the named types.

/**
 * The same schema with one spelling for a union. That of a state comes from the component as it is,
 * so it can also use `true`, `oneOf`, `allOf` and a list of types.
 */
export function uniform(schema) {
  if (typeof schema !== "object") return {};
  const { oneOf, allOf, ...own } = schema;
  if (oneOf) return { ...own, anyOf: oneOf };
  if (allOf) return allOf.length === 1 ? uniform({ ...allOf[0], ...own }) : {};
  if (!Array.isArray(own.type) || own.enum) return own;

  const { type: types, description, ...shared } = own;
  const anyOf = types.map((type) => (type === "null" ? { type } : { ...shared, type }));
  return { description, anyOf };
}

/** The type of the values other than null, with names resolved; `{}` if there are several. */
export function presentType(given, defs, depth = 0) {
  const schema = uniform(given);
  // A type can be an alias of itself.
  if (depth > ALIASES_MAX) return {};
  if (schema.$ref) return presentType(referred(schema, defs), defs, depth + 1);
  if (!schema.anyOf) return schema;

  const cases = alternatives(schema).filter(({ type }) => type !== "null");
  if (cases.length === 1) return presentType(cases[0], defs, depth + 1);
  return cases.every(constants) ? { enum: cases.flatMap(constants) } : {};
}
const ALIASES_MAX = 8;

/** The fields that a class declares. It may declare none. */
export class DeclaredState {
  /** The keys of the fields, without the entries of maps and lists. */
  keys;
  /** The names of the maps and lists, whose entries are separate fields. */
  collections;
  defs;
  /** The state version; undefined without a declared state. */
  version;
  #schemas;

  constructor({ state_schema: state, state_version: version }) {
    this.version = version;
    this.#schemas = new Map(Object.entries(state?.properties ?? {}));
    this.defs = state?.$defs ?? {};
    const all = [...this.#schemas.keys()];
    this.keys = all.filter((key) => !/\/[*#]$/.test(key));
    this.collections = all.filter((key) => !this.keys.includes(key)).map((key) => key.slice(0, -2));
  }

  /** The name of the map or list that has an entry with this key, if there is one. */
  collectionOf(key) {
    return this.collections.find((name) => key.startsWith(`${name}/`));
  }

  /** The schema of the field with this key; undefined if it has none. */
  schemaOf(key) {
    const collection = this.collectionOf(key);
    if (!collection) return this.#schemas.get(key);
    const isBounds = key === `${collection}/bounds`;
    return (
      this.#schemas.get(`${collection}/*`) ??
      (isBounds ? undefined : this.#schemas.get(`${collection}/#`))
    );
  }

  /** See `presentType`. */
  typeOf(key) {
    return presentType(this.schemaOf(key), this.defs);
  }
}

/** The name of the type that a schema refers to, if it does. */
export const referredName = (schema) => schema.$ref?.slice("#/$defs/".length);

/** The named type that a schema refers to, with the description and default of this use. */
export function referred(schema, defs) {
  const { $ref: _, ...own } = schema;
  return { ...defs[referredName(schema)], ...own };
}

/** The values of a schema that lists all of them. */
export function constants(schema) {
  if (schema.type === "null") return [null];
  return "const" in schema ? [schema.const] : schema.enum;
}

/**
 * The cases of an `anyOf`. An integer can also be sent as a string with the same format, for
 * clients that would round it. The console does not, so that case is left out.
 */
export function alternatives({ anyOf }) {
  const all = anyOf
    .map(uniform)
    .flatMap((schema) => (schema.anyOf ? alternatives(schema) : [schema]));
  const formats = all.filter(({ type }) => type === "integer").map(({ format }) => format);
  return all.filter(
    ({ type, format }) => !(type === "string" && format && formats.includes(format)),
  );
}

/** A short text for a type, such as `Card[] | null`. */
export function typeName(given) {
  const schema = uniform(given);
  if (schema.$ref) return referredName(schema);
  if (schema.anyOf) return [...new Set(alternatives(schema).map(typeName))].join(" | ");
  if (constants(schema)) {
    return constants(schema)
      .map((value) => JSON.stringify(value))
      .join(" | ");
  }
  if (schema.contentEncoding) return "bytes";
  if (schema.type === "array") return arrayName(schema);
  if (schema.type === "object") return objectName(schema);
  return schema.format ?? schema.type ?? "JSON";
}

function arrayName({ format, prefixItems, items = {} }) {
  if (format === "map") return "map";
  if (prefixItems) return `[${prefixItems.map(typeName).join(", ")}]`;
  const item = typeName(items);
  return item.includes(" | ") ? `(${item})[]` : `${item}[]`;
}

/** The number of members by which an object without a name is shown. */
const SHOWN_MEMBERS_MAX = 3;

function objectName({ title, properties = {}, additionalProperties }) {
  const name = title ?? properties.$type?.const;
  if (name) return name;

  const members = Object.entries(properties);
  if (!members.length) return additionalProperties === false ? "{}" : "map";
  // A constant member tells the cases of a union apart.
  const tag = members.find(([, member]) => constants(uniform(member))?.length === 1);
  const shown = tag
    ? [`${tag[0]}: ${typeName(tag[1])}`]
    : Object.keys(properties).slice(0, SHOWN_MEMBERS_MAX);
  return `{${shown.join(", ")}${shown.length < members.length ? ", …" : ""}}`;
}
