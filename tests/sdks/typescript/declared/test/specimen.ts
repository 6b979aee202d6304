// Each generated value comes back equal, and queries compare it as the language does.
import { TestServer } from "oprc-sdk/testing";
import { beforeAll, describe, expect, test } from "vitest";

import type { Specimen } from "../src/index";

const seed = Number(BigInt(process.env.OPRC_TEST_SEED ?? 1) % 1_000_000n);
const seeds = Array.from({ length: 30 }, (_, index) => seed * 1000 + index * 7919);
const ids = ["sparse", ...seeds.map(String)];

describe(`generated values (OPRC_TEST_SEED=${seed})`, () => {
  let server: TestServer;
  const specimen = (id: unknown = "sparse") => server.object<Specimen>("Specimen", `${id}`);

  beforeAll(async () => {
    server = await TestServer.shared();
    for (const one of seeds) await specimen(one).generate(one);
    // As after a deployment that has added the other fields, and a member of `options`.
    const written = await fetch(`${server.url}/api/v1/classes/Specimen/objects/sparse`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ fields: { options: {}, moment: "1970-01-01T01:00:00+01:00" } }),
    });
    expect(written.status).toBe(201);
  }, 300_000);

  test("come back equal", async () => {
    for (const one of seeds) expect(await specimen(one).changed(one)).toEqual([]);
  });

  test.each([
    "flag",
    "amount",
    "wide",
    "text",
    "moment",
    "level",
    "colour",
    "note",
    "due",
  ] as const)("are filtered and ordered as by the operators: %s", async (name) => {
    expect(await specimen("absent").disagreements(name, ids, seed)).toEqual([]);
  });

  test("a missing member has its initial value in a query", async () => {
    const where = { "options#/volume": 5, text: "b" };
    expect(await specimen().idsWith({ where })).toEqual(["sparse"]);
  });

  test.each(["data", "mixed"])("a type without an order has no ranges: %s", async (name) => {
    for (const query of [{ order: { [name]: "asc" } }, { where: { [name]: { lt: "AA==" } } }]) {
      await expect(specimen().idsWith(query)).rejects.toThrow(/order/);
    }
  });

  test("the first and the last time can be passed", async () => {
    for (const time of [new Date(-8.64e15), new Date(8.64e15)]) {
      expect(await specimen().echo(time)).toEqual(time);
    }
  });

  test("half of an emoji is an error that a method can catch", async () => {
    const errors = Array(3).fill(expect.stringMatching(/^TypeError: .*lone surrogate/));
    expect(await specimen().passHalves()).toEqual(errors);
  });
});
