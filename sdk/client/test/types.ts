// What the compiler must accept and reject. Nothing here runs.
import type { Client, Workflow } from "../src/index.js";
import { useLive } from "../src/react.js";

type Json = null | string | Json[] | { [name: string]: Json };

declare class Money {
  cents: bigint;
  format(): string;
}

declare class Shop {
  stock: number;
  authorize(): boolean;
  prices(since?: Date): Promise<Map<string, [Money, Date]>>;
  pay(amount: Money, ...notes: string[]): void;
  echo(json: Json): Json;
  ship(flow: { id: string; continueAsNew(): never }, to: string): Promise<number>;
  static mine(): string[];
  static fetch(request: Request): Response;
}

export async function check(app: Client<{ Shop: typeof Shop; LIMIT: 7 }>) {
  const shop = app.Shop("a");
  const [price, at] = (await shop.prices()).get("apple")!;
  await shop.pay(price, at.toISOString(), "thanks");
  (await shop.echo([{ a: null }])) satisfies Json;
  (await shop.ship("Oslo")) satisfies Workflow<number>;
  useLive(app.Shop.mine).data satisfies string[] | undefined;

  // @ts-expect-error An instance arrives without its methods.
  price.format();
  // @ts-expect-error Only the server calls it.
  shop.authorize();
  // @ts-expect-error The HTTP handler is no function.
  void app.Shop.fetch;
  // @ts-expect-error State is reached through methods.
  void shop.stock;
  // @ts-expect-error It is no class.
  void app.LIMIT;
  // @ts-expect-error The argument has another type.
  useLive(shop.prices, "today");
}
