export class Money {
  constructor(public cents: bigint) {}
}

type Tree = { name: string; children: Tree[] };
export type Simple = {
  at: Date;
  tags: Set<string>;
  data: Uint8Array;
  kind: "a" | "dark-green";
  pair: [number, string | null];
  note?: string;
};
export type Rich = {
  unitPrice: Money;
  status: "IN_PROGRESS" | "DONE";
  byDay: Map<number, Date>;
  either: string | Date;
  anything: unknown;
  tree: Tree;
};
