// The class of tests/bench/state. lib.rs describes its methods.
interface Row {
  id: number;
  text: string;
}

const TEXT = "x".repeat(80);

export class Rows {
  count = 0;
  rows: Row[] = [];

  increment(): number {
    return ++this.count;
  }

  fill(count: number): void {
    this.rows = Array.from({ length: count }, (_, id) => ({ id, text: TEXT }));
  }

  append(): void {
    if (this.rows.length >= 1020) this.rows.length = 1000;
    this.rows.push({ id: this.rows.length, text: TEXT });
  }

  all(): Row[] {
    return this.rows;
  }
}
