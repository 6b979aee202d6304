import { FieldMap, type StoredState } from "oprc-sdk";

export default class Order {
  static stateVersion = 2;

  static upgradeState(from: number, state: StoredState): void {
    if (from < 2) {
      state.set("amount", state.get("total"));
      state.delete("total");
      state.set("count", Number(state.get("count")));
      for (const [key, note] of state.entries("notes/")) state.set(key, [note]);
    }
  }

  amount = 0;
  count = 0;
  currency = "EUR";
  notes = new FieldMap<string[]>();

  add(price: number): void {
    this.amount += price;
    this.count += 1;
  }

  summary(): [number, number, string] {
    return [this.amount, this.count, this.currency];
  }
}
