import { FieldMap } from "oprc-sdk";

export default class Order {
  total = 0;
  count = "0";
  notes = new FieldMap<string>();

  add(price: number): void {
    this.total += price;
    this.count = String(Number(this.count) + 1);
  }

  summary(): [number, number, string] {
    return [this.total, Number(this.count), ""];
  }
}
