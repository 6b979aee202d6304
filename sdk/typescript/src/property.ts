// A property with one field. It is loaded at its first use, and encoded only after a use.
import type { CountedFields } from "./field_map.js";
import { loadedFrom, textOf } from "./field_text.js";
import { toBytes } from "./json.js";
import type { Loaded } from "./snapshots.js";
import type { FieldCodec } from "./text_codec.js";

/** A property of the running object. */
export class Property {
  readonly name: string;
  /** The initial value, until the property is used. */
  value: unknown;
  /**
   * - `unused`: the field has not been read.
   * - `parsed`: `#loaded` tells a change. Another writer may have spelled `#text` in its own way.
   * - `compared`: any other text than `#text` is a change.
   * - `incomplete`: the same, but the field lacks members, which have got their initial values.
   * - `missing`: the same, but there is no field.
   */
  state: "unused" | "parsed" | "compared" | "incomplete" | "missing" = "unused";
  #type: FieldCodec;
  #fields: CountedFields;
  /** Undefined for a property that has never had a value. */
  #text: string | undefined;
  #loaded: Loaded | undefined;
  /** In a workflow, returns the initial value again. */
  #initial?: () => unknown;

  constructor(name: string, type: FieldCodec, fields: CountedFields) {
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
    this.#loaded = loadedFrom(this.name, this.#type, stored, () => {
      usesInitial = true;
      return this.value;
    });
    this.value = this.#loaded.value;
    this.#text = stored;
    if (usesInitial) {
      this.#text = this.#encode();
      // A longer text has the initial values of new members.
      this.state = this.#text!.length > stored.length ? "incomplete" : "compared";
    } else this.state = "parsed";
  }

  /** Assigns an object without parsing the stored one, if that is possible. */
  replace(value: unknown): boolean {
    if (this.state !== "unused" || typeof value !== "object" || value === null) return false;
    const stored = this.#fields.getText(this.name);
    if (stored == null) return false;
    this.value = value;
    this.#text = stored;
    this.state = "compared";
    return true;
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
    if (this.state === "parsed") {
      if (this.#loaded!.comparer.isSame(this.value, this.#loaded!.snapshot)) return;
      this.state = "compared";
    }
    const text = this.#encode();
    if (text !== this.#text) {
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

  #encode(): string | undefined {
    if (this.value === undefined && this.#text === undefined) return undefined;
    return textOf(this.name, this.#type, this.value);
  }
}
