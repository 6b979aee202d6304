// Only the compiler checks this file: the types that queries infer, and the mistakes that it finds.
import {
  aggregate,
  count,
  FieldMap,
  find,
  findById,
  type Found,
  type Query,
} from "../src/index.js";

type Status = "open" | "paid";

class User {
  name = "";
  joined = new Date(0);
}

class Order {
  status: Status = "open";
  buyer = "";
  watchers = new Set<string>();
  helpers: string[] | null = null;
  total = 0n;
  weight = 0;
  due?: Date;
  address?: { city: string; zone: { fee: bigint }; courier: string };
  stock = new FieldMap<number>();
}

type Same<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;

/** `typeOf(value).is<T>()` compiles only if the value has exactly the type `T`. */
declare function typeOf<Actual>(value: Actual): {
  is<Expected>(...mismatch: Same<Actual, Expected> extends true ? [] : [never]): void;
};

export function selectedAndIncludedFields(): void {
  const [order] = find(Order, {
    fields: ["total", "due"],
    include: {
      buyer: { class: User, fields: ["joined"] },
      watchers: { class: User, fields: ["name"] },
      helpers: { class: "Account", fields: ["level"] },
      "address#/courier": { class: User, fields: ["name"] },
    },
  }).items;
  typeOf(order.fields).is<{ total: bigint; due?: Date }>();
  typeOf(order.included.buyer).is<Found<{ joined: Date }> | null>();
  typeOf(order.included.watchers).is<Found<{ name: string }>[]>();
  typeOf(order.included.helpers).is<Found<{ level: unknown }>[] | null>();
  typeOf(order.included["address#/courier"]).is<Found<{ name: string }> | null>();

  typeOf(find(Order, { fields: ["buyer"] }).items[0]).is<Found<{ buyer: string }>>();
  typeOf(findById(User, "ann", { fields: ["name"] })).is<Found<{ name: string }> | undefined>();
  const include = { buyer: { class: User, fields: ["name"] } } as const;
  typeOf(findById(Order, "o", { include })?.included.buyer?.fields.name).is<string | undefined>();
  const named = find<Order, typeof include>("Order", { include }).items[0];
  typeOf(named.included.buyer).is<Found<{ name: string }> | null>();
  typeOf(find<Order>("Order", { include }).items[0].included.buyer?.id).is<string | undefined>();
}

export function sharedQuery(): void {
  const query = {
    where: { status: { in: ["open", "paid"] } },
    order: { due: "desc" },
    fields: ["total"],
    include: { buyer: { class: User, fields: ["name"] } },
    offset: 20,
  } satisfies Query<Order>;
  typeOf(count(Order, query)).is<number>();
  // A method can return this page, so its type must not promise a member `included`.
  const annotated: Query<Order, "total"> = { fields: ["total"] };
  typeOf(find(Order, annotated).items[0]).is<Found<{ total: bigint }>>();
  // @ts-expect-error the same for a class that is named
  void find<Order>("Order", annotated).items[0].included;
  typeOf(aggregate(Order, query, { sum: ["total"] })[0].sum.total).is<bigint>();
  typeOf(find(Order, query).items[0].included.buyer).is<Found<{ name: string }> | null>();
}

export function aggregates(): void {
  const [group] = aggregate(
    Order,
    {},
    {
      groupBy: ["status", "watchers", "due", "address#/city"],
      sum: ["total", "weight", "address#/zone/fee", "stock/apple"],
      avg: ["total"],
      max: ["due"],
      order: { "sum(total)": "desc", status: "asc" },
    },
  );
  typeOf(group.key).is<{
    status: Status;
    watchers: string;
    due: Date | null;
    "address#/city": string | null;
  }>();
  typeOf(group.sum).is<{
    total: bigint;
    weight: number;
    "address#/zone/fee": bigint;
    "stock/apple": number;
  }>();
  typeOf(group.avg.total).is<number | null>();
  typeOf(group.max.due).is<Date | null>();
  // @ts-expect-error no minimum was requested
  void group.min;

  const exact = aggregate(Order, {}, { sum: ["weight"], avg: ["weight"], exact: true });
  typeOf(exact.length).is<1>();
  typeOf(exact[0].sum.weight).is<string>();
  typeOf(exact[0].avg.weight).is<string | null>();
  typeOf(aggregate("Order", {}, { sum: ["fee"] })[0].sum.fee).is<number | bigint | string>();
  typeOf(aggregate<Order>("Order", {}, { groupBy: ["status"] })[0].key.status).is<Status>();
}

export function mistakes(): void {
  // @ts-expect-error a case that the type lacks
  find(Order, { where: { status: { in: ["opne"] } } });
  // @ts-expect-error a string has no elements
  find(Order, { where: { buyer: { hasAny: ["a"] } } });
  // @ts-expect-error a misspelt field in a nested filter
  find(Order, { filter: { $or: [{ $not: { totl: 1n } }] } });
  // @ts-expect-error alternatives belong in the filter
  find(Order, { where: { $or: [] } });
  // @ts-expect-error a string is no list of ids
  find(Order, { ids: "o1" });
  // @ts-expect-error a misspelt field of the included class
  find(Order, { include: { buyer: { class: User, fields: ["nmae"] } } });
  // @ts-expect-error a date is no id
  find(Order, { include: { buyer: { class: User }, due: { class: User } } });
  // @ts-expect-error nothing was included
  void find(Order, {}).items[0].included;
  // @ts-expect-error a string has no sum
  aggregate(Order, {}, { sum: ["buyer"] });
  // @ts-expect-error a misspelt member of the aggregation
  aggregate(Order, {}, { sum: ["total"], groupby: ["status"] });
}
