// The JSON texts of fields.
import { ValueError, within } from "./errors.js";
import type { Loaded } from "./snapshots.js";
import type { FieldCodec, TextCodec } from "./text_codec.js";

/** The characters of a stored value that an error shows. */
const SHOWN_MAX = 200;

/** The JSON text of a field's value. */
export function textOf(field: string, type: TextCodec, value: unknown): string {
  try {
    return type.stringify(value);
  } catch (error) {
    throw within(`cannot store the field ${field}`, error);
  }
}

/** The value of a field's JSON text, with its snapshot. */
export function loadedFrom(
  field: string,
  type: FieldCodec,
  text: string,
  initial?: () => unknown,
): Loaded {
  try {
    return type.load(text, initial);
  } catch (error) {
    throw unreadable(field, text, error);
  }
}

/** The error for a field whose text could not be parsed. */
export function unreadable(field: string, text: string, error: unknown): ValueError {
  const { message } = error as Error;
  const path = message.match(/^[.[]/) ? message : `: ${message}`;
  return new ValueError(
    `cannot read the field ${field}${path}; it has ${text.slice(0, SHOWN_MAX)}`,
  );
}
