// Reads the JSON Schemas of a method. `defs` is its `$defs`: the named types.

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
  const all = anyOf.flatMap((schema) => (schema.anyOf ? alternatives(schema) : [schema]));
  const formats = all.filter(({ type }) => type === "integer").map(({ format }) => format);
  return all.filter(
    ({ type, format }) => !(type === "string" && format && formats.includes(format)),
  );
}

/** A short text for a type, such as `Card[] | null`. */
export function typeName(schema) {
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
  const tag = members.find(([, member]) => constants(member)?.length === 1);
  const shown = tag
    ? [`${tag[0]}: ${typeName(tag[1])}`]
    : Object.keys(properties).slice(0, SHOWN_MEMBERS_MAX);
  return `{${shown.join(", ")}${shown.length < members.length ? ", …" : ""}}`;
}
