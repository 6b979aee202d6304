// A property with one field. It is loaded at its first use, and encoded only after a use.
import { ValueError } from "./errors.js";
import { removeOldExpiry } from "./expiry.js";
import type { CountedFields } from "./field_map.js";
import { loadedFrom, textOf } from "./field_text.js";
import { isPlainObject, parse, toBytes } from "./json.js";
import type { Loaded } from "./snapshots.js";
import type { FieldCodec } from "./text_codec.js";

/** Whether a record in `json` has a member that the same record in `stored` lacks. */
const hasNewMember = (json: unknown, stored: unknown): boolean =>
  isPlainObject(json) &&
  isPlainObject(stored) &&
  Object.keys(json).some(
    (name) => !Object.hasOwn(stored, name) || hasNewMember(json[name], stored[name]),
  );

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
  /** The method has assigned a new value, which does not get the expiry of the stored one. */
  isReplaced = false;
  #type: FieldCodec;
  #fields: CountedFields;
  /** Undefined for a property that has never had a value. */
  #text: string | undefined;
  #loaded: Loaded | undefined;
  /** In a workflow, returns the initial value again. */
  #initial?: () => unknown;
  /**
   * The initial value, if a helper may have kept it, with its last text. While it `isShared` with
   * `value`, its changes are stored.
   */
  #watched?: { value: object; text: string | undefined; isShared: boolean };

  constructor(name: string, type: FieldCodec, fields: CountedFields) {
    this.name = name;
    this.#type = type;
    this.#fields = fields;
  }

  /** Makes a change of the initial value fail if it would not be stored. */
  watchInitial(): void {
    const { value } = this;
    if (typeof value !== "object" || value === null) return;
    this.#watched = { value, text: this.#textIfValid(value), isShared: false };
  }

  load(): void {
    const stored = this.#fields.getText(this.name);
    if (stored == null) {
      if (this.#watched) this.#checkWatched(this.#watched.value === this.value);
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
      if (this.#watched) this.#checkWatched(true);
      this.#text = this.#encode();
      const text = this.#text!;
      // A longer text has the initial values of new members. Spaces or escapes can hide that.
      const isIncomplete =
        text.length > stored.length ||
        (text !== stored && hasNewMember(parse(text), parse(stored)));
      this.state = isIncomplete ? "incomplete" : "compared";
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
    if (this.#watched) this.#checkWatched(false);
    this.value = initial;
    this.#text = undefined;
    this.state = "unused";
    this.isReplaced = false;
  }

  /** Writes the field if the value has changed. */
  saveChange(): void {
    if (this.#watched && !this.#watched.isShared) this.#checkWatched(false);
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

  /** Follows `saveChange`, so that the host names the write if it refuses both. */
  saveReplacement(): void {
    this.isReplaced = false;
    if (this.state !== "missing") removeOldExpiry(this.name);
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

  /** Throws if the initial value has had a change that is lost. `isShared` applies from now on. */
  #checkWatched(isShared: boolean): void {
    const watched = this.#watched!;
    const text = this.#textIfValid(watched.value);
    if (text !== watched.text && !watched.isShared) {
      throw new ValueError(
        `cannot store a change of ${this.name}: a helper has kept its initial value since the ` +
          "construction; create the helper in a getter or a method",
      );
    }
    watched.text = text;
    watched.isShared = isShared;
  }

  #textIfValid(value: object): string | undefined {
    try {
      return this.#type.stringify(value);
    } catch {
      // An attempt to store it reports the reason.
      return undefined;
    }
  }

  #encode(): string | undefined {
    if (this.value === undefined && this.#text === undefined) return undefined;
    return textOf(this.name, this.#type, this.value);
  }
}
