import { FieldList, FieldMap, message, MethodError, remote, socket } from "oprc-sdk";

type Colour = "red" | "dark-green";
type Right = "read" | "run-as-other";
type Point = { x: number; line1: string };

interface Sample {
  on: boolean;
  unsigned: [number, number, number, bigint];
  signed: [number, number, number, bigint];
  single: number;
  double: number;
  letter: string;
  text: string;
  data: Uint8Array;
  counts: number[];
  maybeWide: bigint | null;
  colour: Colour;
  rights: Right[];
  shapes: ("nothing" | { circle: number } | { polygon: Point[] } | { picture: Uint8Array })[];
}

type Echo<T> = (value: T) => T;
type Corner = { x: number; y: number };
type Person = {
  firstName: string;
  age?: number;
  home: Corner;
  picture: Uint8Array;
  tags: string[];
};
type Result<T, E> = { ok: T } | { err: E };

/** The methods of tests/guests/types. */
interface Types {
  echoBool: Echo<boolean>;
  echoU8: Echo<number>;
  echoU16: Echo<number>;
  echoU32: Echo<number>;
  echoU64: Echo<bigint>;
  echoS8: Echo<number>;
  echoS16: Echo<number>;
  echoS32: Echo<number>;
  echoS64: Echo<bigint>;
  echoF32: Echo<number>;
  echoF64: Echo<number>;
  echoChar: Echo<string>;
  echoString: Echo<string>;
  echoBytes: Echo<Uint8Array>;
  echoList: Echo<number[]>;
  echoLists: Echo<string[][]>;
  echoByteLists: Echo<Uint8Array[]>;
  echoOption: Echo<number | undefined>;
  echoOptionOption: Echo<{ some: number | null } | null>;
  echoTuple: Echo<[number, string, boolean]>;
  echoResult(value: Result<number, string>): [Result<number, string>];
  echoBareResult(value: Result<null, null>): [Result<null, null>];
  echoResults: Echo<Result<number, Colour>[]>;
  echoPoint: Echo<Corner>;
  echoPerson: Echo<Person>;
  echoShape: Echo<"nothing" | { circle: number } | { polygon: Corner[] }>;
  echoColour: Echo<Colour>;
  echoRights: Echo<Set<Right>>;
  echoPeople: Echo<Person[]>;
}

const PERSON: Person = {
  firstName: "a",
  home: { x: 1, y: 2 },
  picture: Uint8Array.of(255),
  tags: [],
};
const ARGUMENTS: { [Name in keyof Types]: Parameters<Types[Name]>[0] } = {
  echoBool: true,
  echoU8: 255,
  echoU16: 65_535,
  echoU32: 2 ** 32 - 1,
  echoU64: 2n ** 64n - 1n,
  echoS8: -128,
  echoS16: -32_768,
  echoS32: -(2 ** 31),
  echoS64: -5n,
  echoF32: 0.5,
  echoF64: 2 ** 63,
  echoChar: "😀",
  echoString: "ä\0",
  echoBytes: Uint8Array.of(34, 255),
  echoList: [1, 2],
  echoLists: [["a"], []],
  echoByteLists: [Uint8Array.of(0)],
  echoOption: undefined,
  echoOptionOption: { some: null },
  echoTuple: [1, "a", true],
  echoResult: { err: "no" },
  echoBareResult: { ok: null },
  echoResults: [{ ok: 1 }, { err: "dark-green" }],
  echoPoint: { x: -1, y: 1 },
  echoPerson: PERSON,
  echoShape: { polygon: [{ x: 0, y: 0 }] },
  echoColour: "dark-green",
  echoRights: new Set(["read", "run-as-other"]),
  echoPeople: [{ ...PERSON, age: 3 }],
};

/** The values of tests/sdks/stored_forms.json. */
const FORMS = {
  flag: true,
  wide: 2n ** 64n - 1n,
  fraction: 0.1 + 0.2,
  words: 'ä😀"\n\0',
  blob: Uint8Array.of(0, 255),
  items: [1, null],
  pair: ["a", false] as [string, boolean],
  labels: new Set(["a", "b"]),
  corner: { x: 1, y: -2 },
  named: new Map(Object.entries({ a: 1, b: 2 })),
  numbered: new Map([[7, "a"]]),
  moment: new Date("2026-12-24T18:00:00Z"),
  tagged: Uint8Array.of(0, 255) as unknown,
};

/** A text that is the same for equal values of the same types. */
function described(value: unknown): string {
  if (typeof value !== "object" || value === null) return `${typeof value} ${value}`;
  if (value instanceof Date) return value.toISOString();
  const parts =
    Symbol.iterator in value ? [...(value as Iterable<unknown>)] : Object.entries(value).toSorted();
  return `${value.constructor.name}(${parts.map(described).join()})`;
}

class Money {
  constructor(public cents: bigint) {}

  isPositive(): boolean {
    return this.cents > 0n;
  }
}

type Receipt = {
  at: Date;
  total: Money;
  tags: Set<string>;
  lines: Map<number, Uint8Array>;
  note: string | Date | undefined;
};

export default class Values {
  last?: Sample;
  byKey = new FieldMap<Sample>();
  history = new FieldList<Sample>();
  count = 0;
  product = 0;
  points = new FieldMap<Point>();
  receipt?: Receipt;
  serial = String(Math.random());

  flag?: boolean;
  wide?: bigint;
  fraction?: number;
  words?: string;
  blob?: Uint8Array;
  items?: (number | null)[];
  pair?: [string, boolean];
  labels?: Set<string>;
  corner?: Corner;
  named?: Map<string, number>;
  numbered?: Map<number, string>;
  moment?: Date;
  tagged?: unknown;
  stock = new FieldMap<number>();
  queue = new FieldList<string>();

  echo(value: Sample): Sample {
    return value;
  }

  relay(id: string, value: Sample): Sample {
    return remote<Values>("Values", id).echo(value);
  }

  keep(value: Sample): void {
    this.last = value;
    this.byKey.set("last", value);
    this.history.push(value);
  }

  kept(): Sample[] {
    return [this.last, this.byKey.get("last"), this.history.at(-1)].filter(
      (value) => value !== undefined,
    );
  }

  post(id: string, value: Sample): void {
    message<Values>("Values", id).keep(value);
  }

  readSerial(): string {
    return this.serial;
  }

  register(): string {
    const serial = this.readSerial();
    this.count = 1;
    return serial;
  }

  relaySerial(id: string): string {
    return remote<Values>("Values", id).readSerial();
  }

  echoBytes(data: Uint8Array): Uint8Array {
    return data;
  }

  relayBytes(id: string, data: Uint8Array): Uint8Array {
    return remote<Values>("Values", id).echoBytes(data);
  }

  refuse(reason: string): void {
    throw new MethodError(reason);
  }

  relayRefusal(id: string, reason: string): void {
    this.count = 1;
    remote<Values>("Values", id).refuse(reason);
  }

  async add(by: number): Promise<number> {
    this.count += await Promise.resolve(by);
    return this.count;
  }

  multiply(amount: number, factor: number): void {
    this.product = amount * factor;
  }

  moveRight(key: string): number {
    if (!this.points.has(key)) this.points.set(key, { x: 0, line1: "" });
    return ++this.points.get(key)!.x;
  }

  reset(): void {
    this.points = new FieldMap();
  }

  fill(from: number, count: number): void {
    for (let number = from; number < from + count; number++) {
      const key = `k${String(number).padStart(5, "0")}`;
      this.stock.set(key, 1);
      this.queue.push(key);
    }
  }

  pages(key: string): string[] {
    const after = this.stock.entries({ start: key, limit: 2 });
    const before = this.stock.entries({ end: key, reverse: true, limit: 2 });
    const keys = [...after, ...before].map(([found]) => found);
    return [String(this.stock.size), String(this.queue.length), ...keys, ...this.queue.slice(-2)];
  }

  restart(key: string): string[] {
    this.stock = new FieldMap();
    this.stock.set(key, 1);
    this.queue.clear();
    this.queue.push(key);
    return this.pages(key);
  }

  pay(): void {
    const at = new Date("2026-12-24T18:00:00Z");
    this.receipt = {
      at,
      total: new Money(2n ** 64n),
      tags: new Set(["gift"]),
      lines: new Map([[7, Uint8Array.of(255)]]),
      note: at,
    };
  }

  isPaid(): boolean {
    if (!this.receipt) return false;
    const { at, total, tags, lines, note } = this.receipt;
    const isMoney = total.isPositive() && total.cents === 2n ** 64n;
    return (
      isMoney &&
      at.getUTCHours() === 18 &&
      tags.has("gift") &&
      lines.get(7)?.[0] === 255 &&
      note instanceof Date
    );
  }

  storeForms(): void {
    Object.assign(this, FORMS);
    this.stock.set("apple", 3).set("a/b", 4);
    this.queue.push("last");
    this.queue.unshift("first");
  }

  hasForms(): boolean {
    const names = Object.keys(FORMS) as (keyof typeof FORMS)[];
    return (
      names.every((name) => described(this[name]) === described(FORMS[name])) &&
      [...this.stock].join() === "a/b,4,apple,3" &&
      [...this.queue].join() === "first,last"
    );
  }

  echoedTypes(): string[] {
    const types = remote<Types>("Types", "t");
    return (Object.keys(ARGUMENTS) as (keyof Types)[]).filter((name) => {
      const argument = ARGUMENTS[name];
      const result = (types[name] as Echo<unknown>)(argument);
      const isInTuple = name === "echoResult" || name === "echoBareResult";
      return described(result) === described(isInTuple ? [argument] : argument);
    });
  }

  joined(left: string, right: string): string {
    type Joiner = { join(times: number, right: string, left: string): string };
    return remote<Joiner>("Types", "t").join(2, right, left);
  }

  receive(connection: string, text: string): void {
    socket.send(connection, new TextEncoder().encode(text));
    socket.send(connection, text);
  }
}
