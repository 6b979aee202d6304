// Works around a fault of componentize-qjs 0.5: its component is invalid if one type of a world
// refers to another one, as a record inside a record does. The types of an interface have no such
// fault.

const COMMENT = /\/\/.*|\/\*[^]*?\*\//g;
/** The world with its body, in which braces are nested twice at most. */
const WORLD = /\bworld\s+guest\s*\{((?:[^{}]|\{(?:[^{}]|\{[^{}]*\})*\})*)\}/;
/** An item of a world. It ends with a semicolon, or with the brace of a type or an interface. */
const ITEM = /\s*(?:use\s[^;]*;|[^{};]+(?:;|\{(?:[^{}]|\{[^{}]*\})*\}))/g;
const TYPE_NAME = /^\s*(?:record|variant|enum|flags|type)\s+([%\w-]+)/;

/**
 * Moves the types that the world `guest` defines into an interface, which the world then uses.
 * Other texts remain as they are.
 */
export function withTypesInInterface(wit: string): string {
  const text = wit.replace(COMMENT, " ");
  const items = text.match(WORLD)?.[1].match(ITEM) ?? [];
  const types = items.filter((item) => TYPE_NAME.test(item));
  if (types.length === 0) return wit;
  const uses = items.filter((item) => /^\s*use\s/.test(item));
  const names = types.map((type) => type.match(TYPE_NAME)![1]);
  const others = items.filter((item) => !types.includes(item));
  const world = `world guest {\nuse guest-world-types.{${names.join(", ")}};${others.join("")}\n}`;
  return text.replace(
    WORLD,
    () => `interface guest-world-types {${[...uses, ...types].join("")}\n}\n${world}`,
  );
}
