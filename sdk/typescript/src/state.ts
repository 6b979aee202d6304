// The properties of a class as the fields of its objects.
//
// The loops that each call runs use indices, because an iterator is expensive in QuickJS.
import { ValueError } from "./errors.js";
import { forgetExpiries, isChangeOf } from "./expiry.js";
import { FieldList } from "./field_list.js";
import { FieldMap, type CountedFields } from "./field_map.js";
import { loadedFrom } from "./field_text.js";
import { host } from "./host.js";
import type { FieldStore } from "./imports.js";
import { parse, type Members } from "./json.js";
import { Property } from "./property.js";
import { describeState, type Initial } from "./state_description.js";
import { fieldCodec, PLAIN_JSON, type FieldCodec } from "./text_codec.js";
import { ANY, Codec, isThenable, type Schema, type ValueClasses } from "./values.js";

/**
 * The fields of an object as they are stored, for `static upgradeState`. A key is the name of a
 * property, or `stock/apple` for an entry of a map. Values are read as plain JSON, so a `Date` is
 * its text. They can be written in either form. The upgrade fails if the hook deletes a field whose
 * value it has not read, unless a deployment has given it up with `--lose-state`.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- the source no longer has the old types
export type StoredState = FieldMap<any>;

/** A class of the project. */
export interface GuestClass {
  new (): object;
  stateVersion?: number;
  upgradeState?(from: number, state: StoredState): unknown;
}

/** The name of a `FieldMap` in `properties` ends in `/*`, and that of a `FieldList` in `/#`. */
export type StateSchema = Schema & {
  properties: Record<string, Schema>;
  /** The properties whose initial values can differ between calls. */
  computed?: string[];
  /** The members of those initial values that are constant, as paths such as `meta/count`. */
  constantMembers?: string[];
  /** The properties without an initial value. */
  unset?: string[];
  /** Whether the construction may give an initial value to an object that keeps it. */
  mayHaveHelpers?: boolean;
};

type Collection = FieldMap<unknown> | FieldList<unknown>;

/** A property with one field for each entry. */
interface CollectionSlot {
  name: string;
  type: FieldCodec;
  attached: Collection;
}

/** A property with one field, and the accessors that an instance gets for it. */
interface PropertySlot {
  property: Property;
  accessors: PropertyDescriptor;
}

/** The host keeps the state version of an object in this field. */
const VERSION_FIELD = "$state-version";
/**
 * The entries of each map and list that are read after an upgrade. With all of them, even the
 * renaming of one field would take longer the more entries an object has.
 */
const CHECKED_ENTRIES = 100;
const LAST_CHARACTER = "\u{10ffff}";

/** The state of the running method. */
let running: ObjectState | undefined;

/** `state` is undefined in a function, and after the method. */
export function setRunning(state: ObjectState | undefined): void {
  running = state;
  if (state) forgetExpiries();
}

export const runningState = (): ObjectState | undefined => running;

/**
 * A write that exceeds a limit must fail before a call or request, because their effects stand if
 * the method fails.
 */
export const saveBeforeEffect = (): void => running?.save(false);

/** The host adds the turn's uncommitted writes to the result of a query, so it must have them. */
export const saveBeforeQuery: () => void = saveBeforeEffect;

/** Ends a part of a workflow: a step, or the code between two. */
export const finishChanges = (): void => running?.finish();

/** Begins a workflow, which calls `unloadState` after each of its steps. */
export const rememberInitialValues = (): void => running?.rememberInitialValues();

/** Forgets the values that the running method has loaded. They must have been saved. */
export const unloadState = (): void => running?.unload();

/** The method does something that makes its object exist, such as setting a timer. */
export const noteWrite = (): void => running?.noteWrite();

const stateInFunction = (property: string): string =>
  `the method uses the stored property ${property}, but the call names no object; ` +
  "call it on CLASS/ID";

/** A class with the schema of its state. */
export class StateModel {
  readonly Class: GuestClass;
  readonly schema: StateSchema;
  readonly version: number;
  readonly codec: Codec;
  /** The properties that have one field each. */
  readonly valueNames: string[];
  #types: Map<string, FieldCodec>;
  #anyType: FieldCodec;
  #prepared: { fields: FieldStore; state: ObjectState } | undefined;

  constructor(Class: GuestClass, schema: StateSchema, classes?: ValueClasses) {
    this.Class = Class;
    this.schema = schema;
    this.version = Class.stateVersion ?? 1;
    this.codec = new Codec(schema.$defs, classes);
    // Computed here, during the build, because a fresh instance would do it for each call.
    this.#types = new Map(
      Object.entries(schema.properties).map(([name, type]) => [name, fieldCodec(this.codec, type)]),
    );
    this.#anyType = fieldCodec(this.codec, ANY);
    this.valueNames = Object.keys(schema.properties).filter((name) => !name.includes("/"));
    if (!Number.isInteger(this.version) || this.version < 1) {
      throw new TypeError("static stateVersion must be a whole number from 1");
    }
    if (this.version > 1 && typeof Class.upgradeState !== "function") {
      throw new TypeError(
        `the class has the state version ${this.version}, so it needs static upgradeState(from, state)`,
      );
    }
  }

  /** Does ahead of the next call on `fields` what needs no code of the class. */
  prepare(fields: FieldStore): void {
    this.#prepared = { fields, state: new ObjectState(this, fields) };
  }

  /** Returns a new instance of the class, with the stored values of an object. */
  begin(fields: FieldStore): ObjectState {
    const prepared = this.#prepared;
    if (prepared?.fields !== fields) return new ObjectState(this, fields).instantiate();
    this.#prepared = undefined;
    return prepared.state.instantiate();
  }

  /** Converts the values of the entry of the schema with this name. */
  typeOf(name: string): FieldCodec {
    return this.#types.get(name) ?? this.#anyType;
  }

  /**
   * The instance on which a function or an HTTP handler runs. Its stored properties throw: a read
   * would give initial values, and a write would be lost.
   */
  withoutObject(refusal: (property: string) => string = stateInFunction): object {
    const instance = new this.Class();
    for (const entry of Object.keys(this.schema.properties)) {
      const [name] = entry.split("/");
      const fail = () => {
        throw new ValueError(refusal(name));
      };
      Object.defineProperty(instance, name, { get: fail, set: fail });
    }
    return instance;
  }

  /**
   * The answer of `oprc:odgm/stored-state.describe`. With the initial values, a deployment sees
   * which new members have one, and queries see a missing field as a method does.
   */
  describe(): { version: number; schema: string } {
    const instance = orUndefined(() => new this.Class() as Members);
    const initials = new Map<string, Initial>();
    for (const name of this.valueNames) {
      const isConstant = !this.schema.computed?.includes(name);
      // A property such as `name!: string` cannot store that it has no value.
      const hasNoValue = instance
        ? instance[name] === undefined && (isConstant || undefinedText(this, name) === undefined)
        : this.schema.unset?.includes(name);
      if (hasNoValue) continue;
      const sample = orUndefined(() => parse(this.typeOf(name).stringify(instance![name])));
      initials.set(name, { sample, isConstant });
    }
    return { version: this.version, schema: describeState(this.codec, this.schema, initials) };
  }

  /**
   * Runs the upgrade hook if it is due, checks that the class can read the result, and stores the
   * initial values of new properties.
   */
  upgrade(from: number, fields: FieldStore): void {
    if (from < this.version) {
      const stored = new UpgradedFields();
      FieldMap.attach(stored, counting(fields), "", PLAIN_JSON);
      if (isThenable(this.Class.upgradeState!(from, stored))) {
        throw new ValueError("upgradeState cannot be async");
      }
      FieldMap.flush(stored);
      this.#checkUpgraded(fields);
    }
    const state = this.begin(fields);
    state.loadAll();
    state.noteWrite();
    state.save();
    state.saveUndefined();
  }

  /**
   * The hook runs only once, so what it has forgotten must fail now: a field that nothing reads, or
   * entries of the old type.
   */
  #checkUpgraded(fields: FieldStore): void {
    const declares = (name: string) => Object.hasOwn(this.schema.properties, name);
    const keysOf = (prefix: string, start: string, limit: number): string[] =>
      JSON.parse(fields.scanJson(prefix, start, null, false, limit).keys);
    let after = "";
    while ((after = keysOf("", `${after}\0`, 1)[0])) {
      if (declares(after) || after === VERSION_FIELD) continue;
      const prefix = after.slice(0, after.indexOf("/") + 1);
      const name = [`${prefix}*`, `${prefix}#`].find(declares);
      if (!name) {
        throw new ValueError(
          `the class does not declare the field ${after}; convert or delete it in upgradeState`,
        );
      }
      for (const key of keysOf(prefix, "", CHECKED_ENTRIES)) {
        if (name.endsWith("*") || key !== "bounds") {
          loadedFrom(prefix + key, this.typeOf(name), fields.getText(prefix + key)!);
        }
      }
      if (!after.startsWith(prefix + LAST_CHARACTER)) after = prefix + LAST_CHARACTER;
    }
  }
}

/** The fields in the upgrade hook. A field that was missing remains so if the hook copies it. */
class UpgradedFields extends FieldMap<unknown> {
  override set(key: string, value: unknown): this {
    if (value !== undefined) return super.set(key, value);
    this.delete(key);
    return this;
  }
}

/** The JSON text of `undefined` in a property, if its type allows that. */
const undefinedText = (model: StateModel, name: string): string | undefined =>
  orUndefined(() => model.typeOf(name).stringify(undefined));

/** An initial value can need an object, as `context.self` does. A deployment has none. */
function orUndefined<T>(compute: () => T): T | undefined {
  try {
    return compute();
  } catch {
    return undefined;
  }
}

/** The interface `fields`, with the number of its `writes`. */
function counting(fields: FieldStore): CountedFields {
  const counted: CountedFields = {
    writes: 0,
    getText: fields.getText,
    missing: fields.missing,
    initialize: fields.initialize,
    getJson: fields.getJson,
    scanJson: fields.scanJson,
    collectionSize: fields.collectionSize,
    clearCollection(name) {
      const hadEntries = fields.clearCollection(name);
      if (hadEntries) counted.writes++;
      return hadEntries;
    },
    setText(key, value) {
      fields.setText(key, value);
      counted.writes++;
    },
    delete(key) {
      const existed = fields.delete(key);
      if (existed) counted.writes++;
      return existed;
    },
  };
  return counted;
}

const entriesOf = (collection: Collection) =>
  collection instanceof FieldList ? FieldList.entriesOf(collection) : collection;

/** An instance of a class with the stored values of an object. */
export class ObjectState {
  instance!: Members;
  /** The function of the interface `fields` with which `finish` is to delete the object. */
  deletion?: "clear" | "erase";
  #model: StateModel;
  #fields: CountedFields;
  #computed: string[];
  /** In the order of `valueNames` of the model. */
  #declared: PropertySlot[];
  #properties: Property[] = [];
  #collections: CollectionSlot[] = [];
  #isWritten = false;

  constructor(model: StateModel, fields: FieldStore) {
    this.#model = model;
    this.#fields = counting(fields);
    this.#computed = model.schema.computed ?? [];
    this.#declared = model.valueNames.map((name) => this.#newSlot(name));
  }

  /** Runs the constructor of the class. That needs a call, because it can use the time or an id. */
  instantiate(): this {
    const { Class, valueNames } = this.#model;
    this.instance = new Class() as Members;

    const keys = Object.keys(this.instance);
    for (let index = 0; index < valueNames.length; index++) {
      this.#add(valueNames[index], this.#declared[index]);
    }
    for (let index = 0; index < keys.length; index++) {
      if (!valueNames.includes(keys[index])) this.#add(keys[index]);
    }

    if (this.#model.schema.mayHaveHelpers) {
      for (const property of this.#properties) property.watchInitial();
    }

    // a misspelled property would not be stored
    Object.preventExtensions(this.instance);
    return this;
  }

  /** Throws if the class cannot read the field of a property. */
  loadAll(): void {
    for (const property of this.#properties) this.#use(property);
  }

  /**
   * Stores the initial values that have turned out to be `undefined`, after `loadAll`. The host
   * cannot tell that a missing field with a computed initial value has none.
   */
  saveUndefined(): void {
    const { valueNames, schema } = this.#model;
    for (const property of this.#properties) {
      const { name } = property;
      if (property.state !== "missing" || !valueNames.includes(name)) continue;
      const text = schema.unset?.includes(name) ? undefined : undefinedText(this.#model, name);
      if (text !== undefined) this.#fields.setText(name, text);
    }
  }

  noteWrite(): void {
    this.#isWritten = true;
  }

  /**
   * Stores what has changed. Once the method has written anything, it also stores the initial
   * values, so that queries find them. `isLast` says that the method or step has ended.
   */
  save(isLast = true): void {
    if (this.#collections.length > 0) this.#saveCollections(isLast);
    // Changes come before initial values, because the host names the first write that it refuses.
    let mayLackInitial = false;
    for (let index = 0; index < this.#properties.length; index++) {
      const property = this.#properties[index];
      // after `delete this.name`
      if (!Object.hasOwn(this.instance, property.name)) this.#use(property).value = undefined;
      property.saveChange();
      if (property.isReplaced) property.saveReplacement();
      mayLackInitial ||= property.state === "unused" || property.hasUnstoredInitial();
    }
    if (!mayLackInitial || (!this.#isWritten && this.#fields.writes === 0)) return;

    this.#loadMissing(this.#properties);
    this.#properties.forEach((property) => property.saveInitial());
  }

  /** Stores the changes of a method or step, or deletes the object if it has asked for that. */
  finish(): void {
    if (!this.deletion) return this.save();
    host("fields")[this.deletion]();
    this.deletion = undefined;

    // A workflow goes on, and must neither see nor store the deleted values.
    const initial = new this.#model.Class() as Members;
    for (const property of this.#properties) property.reset(initial[property.name]);
    for (const { name, attached } of this.#collections) this.instance[name] = attached;
    this.unload();
  }

  rememberInitialValues(): void {
    for (const property of this.#properties) property.rememberInitial();
  }

  /** Whether the class stores a property or a collection under this name. */
  declares(name: string): boolean {
    return [...this.#properties, ...this.#collections].some((member) => member.name === name);
  }

  /** Forgets the loaded values after a `save`. The next one has no work until they are used. */
  unload(): void {
    for (const property of this.#properties) {
      // `save` would load a deleted property again.
      if (Object.hasOwn(this.instance, property.name)) property.unload();
    }
    for (const { attached } of this.#collections) FieldMap.unload(entriesOf(attached));
    this.#isWritten = false;
    this.#fields.writes = 0;
    forgetExpiries();
  }

  /** Connects a member of the new instance to its fields. */
  #add(name: string, slot?: PropertySlot): void {
    const value = this.instance[name];
    if (typeof value === "function") {
      // A method that is written as an arrow function. Another one would not be stored.
      Object.defineProperty(this.instance, name, { writable: false });
    } else if (typeof value === "object" && value instanceof FieldMap) {
      this.#addCollection(name, this.#model.typeOf(`${name}/*`));
    } else if (typeof value === "object" && value instanceof FieldList) {
      this.#addCollection(name, this.#model.typeOf(`${name}/#`));
    } else {
      const { property, accessors } = slot ?? this.#newSlot(name);
      property.value = value;
      this.#properties.push(property);
      Object.defineProperty(this.instance, name, accessors);
    }
  }

  #newSlot(name: string): PropertySlot {
    const property = new Property(name, this.#model.typeOf(name), this.#fields);
    const accessors = {
      get: () => (property.state === "unused" ? this.#use(property) : property).value,
      set: (value: unknown) => {
        property.isReplaced ||= property.state === "unused" || !isChangeOf(property.value, value);
        if (property.replace(value)) return;
        this.#use(property).value = value;
        // An assignment to a property without a field is a write, also one of its initial value.
        if (property.state === "missing") this.noteWrite();
      },
      enumerable: true,
      configurable: true,
    };
    return { property, accessors };
  }

  #use(property: Property): Property {
    if (property.state === "unused") {
      property.load();
      if (this.#computed.includes(property.name)) this.#keepComputed(property);
    }
    return property;
  }

  /** Computed initial values are stored together, because one can be derived from another. */
  #keepComputed(used: Property): void {
    if (!used.hasUnstoredInitial()) return;
    const computed = this.#properties.filter(({ name }) => this.#computed.includes(name));
    for (const property of [used, ...this.#loadMissing(computed)]) property.keepInitial();
  }

  /** Loads and returns the unused properties that have no field. The others are not transferred. */
  #loadMissing(properties: Property[]): Property[] {
    const unused = properties.filter(({ state }) => state === "unused");
    if (unused.length === 0) return unused;
    const names = this.#fields.missing(unused.map(({ name }) => name));
    if (names.length === 0) return [];
    const missing = unused.filter(({ name }) => names.includes(name));
    for (const property of missing) property.load();
    return missing;
  }

  #addCollection(name: string, type: FieldCodec): void {
    const attached = this.instance[name] as Collection;
    if (entriesOf(attached).size > 0) {
      throw new ValueError(`${name} must begin empty; add its entries in a method`);
    }
    FieldMap.attach(entriesOf(attached), this.#fields, `${name}/`, type);
    this.#collections.push({ name, type, attached });
  }

  #saveCollections(isLast: boolean): void {
    const replaced = this.#collections.filter(
      ({ name, attached }) => this.instance[name] !== attached,
    );
    for (const { name, attached } of replaced) {
      const assigned = this.instance[name];
      if (assigned?.constructor !== attached.constructor) {
        throw new ValueError(`cannot store ${name}: it must remain a map or list of fields`);
      }
      const twin = this.#collections.find(
        (other) => other.name !== name && this.instance[other.name] === assigned,
      );
      if (twin) {
        throw new ValueError(
          `cannot store ${name}: it is the same collection as ${twin.name}; copy the entries`,
        );
      }
    }
    // All leave their fields first, because one may move to those of another:
    // `this.archive = this.basket`.
    for (const { attached } of replaced) {
      const hasMoved = replaced.some(({ name }) => this.instance[name] === attached);
      // Code that still runs may have it in a variable.
      if (hasMoved || !isLast) FieldMap.detach(entriesOf(attached));
      else FieldMap.discard(entriesOf(attached));
    }
    for (const slot of replaced) {
      slot.attached = this.instance[slot.name] as Collection;
      FieldMap.attach(entriesOf(slot.attached), this.#fields, `${slot.name}/`, slot.type);
    }
    const flush = isLast ? FieldMap.flush : FieldMap.flushRecent;
    for (const { attached } of this.#collections) flush(entriesOf(attached));
  }
}
