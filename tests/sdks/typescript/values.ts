import type * as world from "local:guest/guest";
import type { Point, Sample } from "local:guest/guest";
import { type Exports, FieldList, FieldMap, message, MethodError, remote, socket } from "oprc-sdk";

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

export default class Values implements Methods {
  last?: Sample;
  byKey = new FieldMap<Sample>();
  history = new FieldList<Sample>();
  count = 0;
  product = 0;
  points = new FieldMap<Point>();
  receipt?: Receipt;
  serial = String(Math.random());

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

  receive(connection: string, text: string): void {
    socket.send(connection, new TextEncoder().encode(text));
    socket.send(connection, text);
  }
}

type Methods = Exports<typeof world>;
