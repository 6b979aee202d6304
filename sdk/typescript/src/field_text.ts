// The JSON texts of fields.
import { ValueError, within } from "./errors.js";
import type { TextCodec } from "./text_codec.js";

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

/** The value of a field's JSON text. */
export function valueOf(
  field: string,
  type: TextCodec,
  text: string,
  initial?: () => unknown,
): unknown {
  try {
    return type.parse(text, initial);
  } catch (error) {
    const { message } = error as Error;
    const path = message.match(/^[.[]/) ? message : `: ${message}`;
    throw new ValueError(
      `cannot read the field ${field}${path}; it has ${text.slice(0, SHOWN_MAX)}`,
    );
  }
}

/**
 * Whether `text` is what `type` writes for the value of `stored`. Another writer may have spelled
 * that value differently, and reading alone must write nothing.
 */
export const isSameValue = (type: TextCodec, text: string, stored: string): boolean =>
  text === stored || text === type.stringify(type.parse(stored));
