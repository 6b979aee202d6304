// A property with one field. It is loaded at its first use, and encoded only after a use.
import type { CountedFields } from "./field_map.js";
import { isSameValue, textOf, valueOf } from "./field_text.js";
import { toBytes } from "./json.js";
import type { TextCodec } from "./text_codec.js";

/** What is cheap to compare: a scalar itself, or the size of a collection. */
function summaryOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.length;
  return value instanceof Map || value instanceof Set ? value.size : undefined;
}

/** A property of the running object. */
export class Property {
  readonly name: string;
  /** The initial value, until the property is used. */
  value: unknown;
  /**
   * - `unused`: the field has not been read.
   * - `parsed`: `#text` is the field, which another writer may have spelled in its own way.
   * - `compared`: any other text than `#text` is a change.
   * - `incomplete`: the same, but the field lacks members, which have got their initial values.
   * - `missing`: the same, but there is no field.
   */
  state: "unused" | "parsed" | "compared" | "incomplete" | "missing" = "unused";
  #type: TextCodec;
  #fields: CountedFields;
  /** Undefined for a property that has never had a value. */
  #text: string | undefined;
  /** That of the value when it was parsed. */
  #summary: unknown;
  /** In a workflow, returns the initial value again. */
  #initial?: () => unknown;

  constructor(name: string, type: TextCodec, fields: CountedFields) {
    this.name = name;
    this.#type = type;
    this.#fields = fields;
  }

  load(): void {
    const stored = this.#fields.getText(this.name);
    if (stored == null) {
      this.#text = this.#encode();
      this.state = "missing";
      return;
    }

    let usesInitial = false;
    this.value = valueOf(this.name, this.#type, stored, () => {
      usesInitial = true;
      return this.value;
    });
    this.#text = stored;
    if (usesInitial) {
      this.#text = this.#encode();
      // A longer text has the initial values of new members.
      this.state = this.#text!.length > stored.length ? "incomplete" : "compared";
    } else {
      this.#summary = summaryOf(this.value);
      this.state = "parsed";
    }
  }

  /** Prepares for `unload`. A method can change the initial value, so this keeps its text. */
  rememberInitial(): void {
    const initial = this.value;
    this.#initial = () => initial;
    if (typeof initial !== "object" || initial === null) return;
    try {
      const text = this.#encode()!;
      this.#initial = () => this.#type.parse(text);
    } catch {
      // A load without a field fails in the same way.
    }
  }

  /** Makes the next use read the field again, which may have been changed or deleted by then. */
  unload(): void {
    if (this.state !== "unused") this.reset(this.#initial?.());
  }

  /** Starts again from an initial value. */
  reset(initial: unknown): void {
    this.value = initial;
    this.#text = undefined;
    this.state = "unused";
  }

  /** Writes the field if the value has changed. */
  saveChange(): void {
    if (this.state === "unused") return;
    const text = this.#encode();
    if (text !== this.#text && !this.#isRespelled(text!)) {
      this.#fields.setText(this.name, text!);
      this.state = "compared";
    }
    this.#text = text;
  }

  hasUnstoredInitial(): boolean {
    return (this.state === "missing" || this.state === "incomplete") && this.#text !== undefined;
  }

  /** Writes the initial values that the field lacks. */
  saveInitial(): void {
    if (!this.hasUnstoredInitial()) return;
    this.#fields.setText(this.name, this.#text!);
    this.state = "compared";
  }

  /** Like `saveInitial`, also in a method that only reads. It does not create the object. */
  keepInitial(): void {
    if (!this.hasUnstoredInitial()) return;
    this.#fields.initialize(this.name, toBytes(this.#text!));
  }

  #isRespelled(text: string): boolean {
    return (
      this.state === "parsed" &&
      summaryOf(this.value) === this.#summary &&
      isSameValue(this.#type, text, this.#text!)
    );
  }

  #encode(): string | undefined {
    if (this.value === undefined && this.#text === undefined) return undefined;
    return textOf(this.name, this.#type, this.value);
  }
}
