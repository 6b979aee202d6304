// Generates values of each supported type. The comparisons run in the component, so they are those
// of the engine that runs a user's methods.
import { config, emit, find, remote } from "oprc-sdk";

enum Level {
  Low = 2,
  High = 10,
}

enum Colour {
  Red = "red",
  Blue = "blue",
}

class Price {
  cents = 0n;
  currency = "EUR";
}

const TIME_MAX = 8.64e15;
/** The characters above U+FFFF come before U+FF5E in UTF-16, and after it in UTF-8. */
const LETTERS = ["", "a", "B", "\0", '"\\', "é", "\uff5e", "😀", "𐀀", "10", "x".repeat(700)];

/** Returns the same values for the same seed. */
function generated(seed: number) {
  let state = (seed % (2 ** 31 - 2)) + 1;
  const below = (bound: number) => (state = (state * 48271) % (2 ** 31 - 1)) % bound;
  const pick = <T>(...choices: T[]) => choices[below(choices.length)];
  const some = <T>(make: () => T) => Array.from({ length: below(4) }, make);

  const text = () => some(() => pick(...LETTERS)).join("");
  const anyNumber = () => (below(2001) - 1000) * 10 ** (below(60) - 30);
  const number = () => pick(0, -0, 0.1 + 0.2, 2 ** 63, 5e-324, -Number.MAX_VALUE, anyNumber());
  const bigint = () => pick(0n, 2n ** 53n, -(2n ** 63n), 10n ** 30n) + BigInt(below(3));
  const anyTime = () => (below(2001) - 1000) * (TIME_MAX / 1000 / 10 ** below(6)) - below(2);
  const ends = [-TIME_MAX, TIME_MAX, Date.UTC(10_000, 0), Date.UTC(-1, 11, 31)];
  const date = () => new Date(Math.max(pick(...ends, 0, anyTime(), anyTime()), -TIME_MAX));
  const bytes = () => Uint8Array.from(some(() => below(256)));
  return {
    flag: pick(true, false),
    amount: number(),
    wide: bigint(),
    text: text(),
    moment: date(),
    level: pick(Level.Low, Level.High),
    colour: pick(Colour.Red, Colour.Blue),
    note: pick(null, text()),
    due: pick(undefined, date()),
    data: bytes(),
    mixed: pick<Date | string>(date(), date().toISOString()),
    halves: some(() => text() + pick("\ud83d", "\ude00")),
    pair: [bigint(), date()] as [bigint, Date],
    labels: new Set(some(text)),
    byTime: new Map(some(() => [date(), bytes()] as const)),
    byName: Object.fromEntries(some(() => [text(), number()])),
    options: { volume: number() },
    price: Object.assign(new Price(), { cents: bigint() }),
    anything: pick<unknown>(date(), bytes(), bigint(), new Set([number()]), { $type: text() }),
  };
}

type Name = keyof ReturnType<typeof generated>;

/** Equal for values with the same content and types. */
function described(value: unknown): string {
  if (Object.is(value, -0)) return "-0";
  if (typeof value !== "object" || value === null) return `${typeof value} ${value}`;
  if (value instanceof Date) return `Date ${value.getTime()}`;
  const parts = Symbol.iterator in value ? [...(value as unknown[])] : Object.entries(value);
  return `${value.constructor.name}(${parts.map(described).join()})`;
}

/** By `<` and `>`. No value comes first. */
function compare(one: unknown, other: unknown): number {
  if (one == null || other == null) return Number(one != null) - Number(other != null);
  return Number(one > other) - Number(one < other);
}

/** The results of {@link compare} for which each operator holds. */
const OPERATORS = { eq: [0], ne: [-1, 1], lt: [-1], lte: [-1, 0], gt: [1], gte: [0, 1] };

export class Specimen {
  flag = true;
  amount = 1.5;
  wide = 7n;
  text = "b";
  moment = new Date(0);
  level = Level.High;
  colour = Colour.Red;
  note: string | null = "none";
  due?: Date;
  data: Uint8Array = new Uint8Array();
  mixed: Date | string = "";
  halves: string[] = [];
  pair?: [bigint, Date];
  labels = new Set<string>();
  byTime = new Map<Date, Uint8Array>();
  byName: Record<string, number> = {};
  options = { volume: 5 };
  price = new Price();
  anything: unknown = null;

  generate(seed: number) {
    Object.assign(this, generated(seed));
  }

  /** Returns the properties that differ from those that were generated with this seed. */
  changed(seed: number) {
    const expected = Object.entries(generated(seed));
    const isSame = (name: string, value: unknown) =>
      described(this[name as Name]) === described(value);
    return expected.flatMap(([name, value]) => (isSame(name, value) ? [] : [name]));
  }

  /** @readonly */
  read(name: Name): unknown {
    return this[name];
  }

  /** Returns the queries whose results differ from what `<` says about these objects. */
  disagreements(name: Name, ids: string[], seed: number) {
    const values = new Map(ids.map((id) => [id, remote<Specimen>("Specimen", id).read(name)]));
    const found = (query: object) => find("Specimen", query).items.map(({ id }) => id);
    const isComplete = (result: string[], expected: string[]) =>
      result.toSorted().join() === expected.toSorted().join();
    const wrong: string[] = [];

    for (const [direction, sign] of Object.entries({ asc: 1, desc: -1 })) {
      const result = found({ order: { [name]: direction } });
      const inOrder = result.map((id) => values.get(id));
      const isSorted = inOrder.slice(1).every((next, at) => sign * compare(inOrder[at], next) <= 0);
      if (!isSorted || !isComplete(result, ids)) wrong.push(`${name} ${direction}: ${result}`);
    }

    const operands = [generated(seed)[name], ...[...values.values()].slice(0, 4)];
    for (const operand of operands.filter((it) => it != null)) {
      for (const [operator, signs] of Object.entries(OPERATORS)) {
        const matches = (value: unknown) =>
          value == null ? operator === "ne" : signs.includes(compare(value, operand));
        const expected = ids.filter((id) => matches(values.get(id)));
        const result = found({ where: { [name]: { [operator]: operand } }, scan: true });
        if (!isComplete(result, expected)) {
          wrong.push(`${name} ${operator} ${described(operand).slice(0, 80)}: ${result}`);
        }
      }
    }
    return wrong;
  }

  /** @readonly */
  idsWith(query: unknown) {
    return find("Specimen", { ...(query as object), scan: true }).items.map(({ id }) => id);
  }

  echo(time: Date) {
    return time;
  }

  /** Passes half of an emoji to the host, and returns the errors. */
  passHalves() {
    const half = "😀".slice(0, 1);
    return [() => config(half), () => emit(half, 1), () => find(half)].map((pass) => {
      try {
        return `${pass()}`;
      } catch (error) {
        return `${error}`;
      }
    });
  }
}
