import { TestServer } from "oprc-sdk/testing";
import { beforeAll, expect, test, vi } from "vitest";

import {
  type Board,
  type Club,
  type Jobs,
  type Locker,
  Money,
  type Poster,
  type Rich,
  type Shop,
  type Simple,
  type Stock,
  type User,
} from "../src/index";
// oxlint-disable-next-line import/no-unassigned-import -- its tests share the server of this file
import "./client";
// oxlint-disable-next-line import/no-unassigned-import -- so do these
import "./specimen";
// oxlint-disable-next-line import/no-unassigned-import -- and these
import "./unsaved";

vi.setConfig({ testTimeout: 60_000 });

let server: TestServer;
beforeAll(async () => {
  server = await TestServer.shared();
  server.useClasses({ Money });
}, 300_000);

const shop = (id?: string) => server.object<Shop>("Shop", id);
const stock = (id?: string) => server.object<Stock>("Stock", id);

async function rest(path: string, body?: unknown) {
  const request = {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body),
  };
  return (await fetch(`${server.url}/api/v1/classes/${path}`, body ? request : {})).json();
}

const at = new Date("2026-12-24T18:00:00.123Z");
const simple: Simple = {
  at,
  tags: new Set(["b", "a"]),
  data: Uint8Array.of(0, 255),
  kind: "dark-green",
  pair: [-0, null],
};
const rich: Rich = {
  unitPrice: new Money(-(2n ** 70n)),
  status: "IN_PROGRESS",
  byDay: new Map([
    [2, at],
    [1, at],
  ]),
  either: at,
  anything: { big: 1n, text: at.toISOString(), set: new Set([at]) },
  tree: { name: "a", children: [{ name: "b", children: [] }] },
};

test("bytes are base64 with padding, and nothing else", async () => {
  const echo = (text: string) =>
    rest("Shop/objects/bytes/invoke/echo", [{ $type: "bytes", $value: text }]);
  for (const text of ["", "QQ==", "QUI=", "QUJD", "QUJD".repeat(1000)]) {
    expect(await echo(text)).toEqual({ $type: "bytes", $value: text });
  }
  for (const text of ["QQ", "QUJD    ", "QUI ", "QQ =", "Q===", "QQ==QQ==", "-_-_", "QUJé"]) {
    expect(await echo(text), text).toHaveProperty("$type", "object");
  }
});

test("values keep their types in calls, messages and timers", async () => {
  expect(await shop().relay("called", simple, rich)).toStrictEqual([simple, rich]);
  const sender = shop();
  await sender.post("posted", simple, rich);
  await sender.schedule(at);
  await server.advance(60_000);
  expect(await stock("posted").kept()).toStrictEqual([simple, rich]);
  expect(await sender.swapDue()).toStrictEqual(at);
  for (const value of [null, undefined, at, 2n ** 64n, 1e21, "", [{}]]) {
    expect(await sender.echo(value)).toStrictEqual(value);
  }
});

test("REST has the names and literals of the source", async () => {
  const result = await rest("Shop/objects/a/invoke/sendMessage", {
    from: "a  b",
    arg2: { unitPrice: 1.5 },
  });
  expect(result).toEqual({ fromName: "a b", unitPrice: 1.5, status: "IN_PROGRESS" });
});

test("an argument of another type is rejected with its path", async () => {
  const problem = await rest("Shop/objects/a/invoke/schedule", ["soon"]);
  expect(problem).toMatchObject({
    code: "invalid",
    detail: expect.stringMatching(/due.*date-time/),
  });
});

test("queries take values, and are checked against the state", async () => {
  const board = (id?: string) => server.object<Board>("Board", id);
  const large = 2n ** 70n;
  await board("a").plan(["ann"], large, at);
  await board("b").plan(["ann", "bob"], large + 1n, at);
  await board("c").plan(["bob", "ann"], large + 2n, at);
  await board("d").plan(["bob"], large + 3n, at);

  const boards = ["c", "b"].map((id) => ({ id, isDated: true }));
  expect(await board().boardsOf("ann", large + 1n)).toEqual({ total: 2, boards });
  expect(await board().search("BO án")).toEqual([2, "c", "b"]);
  expect(await board().countEqual("due", at.toISOString())).toBe(4);
  await expect(board().countDue("never")).rejects.toThrow(
    '[[class.index]]\nname = "by-due"\nfields = ["due"]',
  );
  await expect(board().countDue("never")).rejects.toMatchObject({ code: "missing-index" });
  await expect(board().countEqual("member", "ann")).rejects.toThrow('no field "member"');
  await expect(board().countEqual("members", "ann")).rejects.toThrow("members is a list");
});

test("a query sees the method's own writes, and returns all matches", async () => {
  const board = () => server.object<Board>("Board");
  expect(await board().join("eve", 70_000)).toEqual({ total: 1, lengths: [70_000] });
  await Promise.all(Array.from({ length: 100 }, () => board().plan(["eve"], 1n, at)));

  const { total, lengths } = await board().join("eve", 1);
  expect([total, lengths.length]).toEqual([102, 102]);
  expect(await board().pageSizes("eve", 40)).toEqual([40, 40, 22]);
  await expect(board().pageSizes("eve", 0)).rejects.toMatchObject({ code: "invalid" });
});

test("queries have alternatives, filters, offsets, includes and aggregates", async () => {
  const board = (id: string) => server.object<Board>("Board", id);
  const large = 2n ** 70n;
  await board("f1").plan(["fay", "gus"], large + 1n, at);
  await board("f2").plan(["gus"], large + 2n, at);
  await board("f3").plan(["fay"], large + 3n, at);
  await board("f4").plan(["fay"], large + 4n, at);
  await board("f3").rename("hidden");

  expect(await board("f1").feed(["fay", "gus"], 1)).toEqual({ total: 3, ids: ["f2", "f1"] });
  const { items } = await board("f1").withSlugs(["hidden", "unused"]);
  expect(items).toEqual([{ id: "f3", version: 2, fields: { slug: "hidden" } }]);

  const linked = await board("f1").link("f1", "f2", ["f4", "none", "f3"]);
  expect(linked).toEqual({ budget: large + 2n, dated: ["f4", "f3"] });
  expect(await board("f1").link("f1", "none", [])).toEqual({ budget: null, dated: [] });

  expect(await board("f1").totals(["f1", "f2", "f3", "f4"], 0.5)).toEqual([
    {
      key: { members: "fay", planned: at },
      count: 3,
      sum: { budget: 3n * large + 8n, seats: 28.5 },
      avg: { seats: 9.5 },
      max: { budget: large + 4n },
    },
  ]);
  await expect(board("f1").totals(["f1", "f3"], 2 ** 53 - 1)).rejects.toThrow("would round");
});

test("an impossible id names no object, and a call of it can be caught", async () => {
  const board = server.object<Board>("Board", "known");
  const functions = server.functions<typeof Board>("Board");
  await board.plan([], 7n, at);
  expect(await board.lookUp("known")).toEqual({ exists: true, budget: 7n });
  expect(await board.lookUp("unknown")).toEqual({ exists: false, budget: null });
  expect(await functions.tryReach("known")).toBe("ok");

  for (const id of ["", "a".repeat(3000), "a\0b"]) {
    expect(await board.lookUp(id)).toEqual({ exists: false, budget: null });
    expect(await functions.tryReach(id)).toBe("invalid");
    await expect(functions.reach(id)).rejects.toMatchObject({ code: "invalid" });
    await expect(board.renameOther(id, "x")).rejects.toMatchObject({ code: "invalid" });
  }
});

test("a found object has the initial values of its missing fields", async () => {
  const board = server.object<Board>("Board", "sparse");
  await board.rename("sparse");
  for (const field of ["seats", "origin"]) {
    const url = `${server.url}/api/v1/classes/Board/objects/sparse/fields/${field}`;
    expect((await fetch(url, { method: "DELETE" })).ok).toBe(true);
  }
  expect(await board.valueOfSlug("sparse", "seats")).toBe(14);
  const origin = await board.valueOfSlug("sparse", "origin");
  expect(origin).toEqual({ serial: expect.any(Number) });
  expect(await board.valueOfSlug("sparse", "origin")).toEqual(origin);
});

test("a method can handle the violation of a unique index", async () => {
  const board = server.object<Board>("Board");
  expect(await board.renameOther("first", "roadmap")).toBe(true);
  expect(await board.renameOther("second", "roadmap")).toBe(false);
  await expect(board.rename("roadmap")).rejects.toMatchObject({ code: "unique-violation" });
});

test("methods can be inherited, and parameters optional", async () => {
  expect([await stock().add(), await stock().add(5)]).toEqual([1, 5]);
  expect([await shop().größe_2(), await shop().größe_2(7, 8)]).toEqual([0, 2]);
  expect([await shop().defaults(), await shop().defaults(null, {})]).toEqual([
    ["default", 1],
    [null, 1],
  ]);
});

const user = (id?: string) => server.object<User>("User", id);

test("an undeclared member reaches no method", async () => {
  const patch = { name: "Bob", role: "admin" };
  expect(await rest("User/objects/a/invoke/update", [patch])).toMatchObject({
    code: "invalid",
    detail: expect.stringContaining("role"),
  });
  for (const profile of [await user().update(patch), await user().promote("promoted")]) {
    expect(profile).toMatchObject({ name: "Bob", role: "member" });
  }
});

test("an undeclared member leaves in no result or error", async () => {
  expect(await rest("User/objects/a/invoke/friends", [])).toEqual([
    { displayName: "Ann" },
    { displayName: "Bob" },
  ]);
  expect((await rest("User/objects/a/invoke/logIn", [])).error).toEqual({
    until: "1970-01-01T00:00:00.000Z",
  });
  await expect(user().logIn()).rejects.toMatchObject({ payload: { until: new Date(0) } });
});

test("null and absent stay apart", async () => {
  expect((await user().update({ avatar: undefined })).avatar).toBe("a.png");
  expect((await user().update({ avatar: null })).avatar).toBeNull();
  expect((await rest("User/objects/a/invoke/update", [{ name: null }])).code).toBe("invalid");
  expect(await rest("Shop/objects/a/invoke/defaults", [null])).toEqual([null, 1]);
  expect(await shop().defaults(undefined, { size: 2 })).toEqual(["default", 2]);
});

test("a method that does not catch the error of its callee fails with it", async () => {
  const caller = user();
  await expect(caller.logInAs("locked")).rejects.toMatchObject({
    code: "function-error",
    payload: { until: "1970-01-01T00:00:00.000Z" },
  });
  expect((await caller.update({})).name).toBe("");
});

test("a method returns 5,000 records with the default limits", async () => {
  expect(await user().rows(5_000)).toHaveLength(5_000);
});

test("a class has its own methods, with their comments and marks", async () => {
  const { methods } = await rest("Stock");
  expect(methods.map((it: { name: string; readonly: boolean }) => [it.name, it.readonly])).toEqual([
    ["add", false],
    ["keep", false],
    ["kept", true],
    ["refuse", false],
  ]);
  expect(JSON.stringify(await rest("Shop"))).toContain("Greets somebody.");
  await expect(shop().addAndFail("undone")).rejects.toThrow("declined");
  expect(await stock("undone").add(0)).toBe(0);
});

test("an error has any payload", async () => {
  for (const payload of ["sold out", { retryAt: at }, 0, null]) {
    await expect(stock().refuse(payload)).rejects.toMatchObject({
      code: "function-error",
      payload,
    });
    expect(await shop().refusal(payload)).toStrictEqual(payload);
  }
});

test("an exception arrives with its message and its stack", async () => {
  await expect(shop().crash()).rejects.toThrow(
    /RangeError: too far.*\n[^]*crash.*src\/index\.ts:\d+/,
  );
});

test("a timer for a method that cannot be called fails when it is set", async () => {
  await expect(shop().scheduleHidden()).rejects.toThrow("Shop.hidden cannot be called");
});

test("a trigger passes its change", async () => {
  await stock("watched").add(3);
  await server.waitUntilIdle();
  expect(await shop("watched").list()).toEqual(["create count 3"]);
});

const jobs = (id?: string) => server.object<Jobs>("Jobs", id);

test("the results and errors in replies keep their types", async () => {
  await jobs("replies").start(simple, rich);
  await server.waitUntilIdle();
  const { count, copied, outcomes } = await jobs("replies").read();
  expect([count, copied]).toStrictEqual([2, [simple, rich]]);
  expect(outcomes).toContainEqual({ key: "add", ok: true });
  expect(outcomes).toContainEqual(
    expect.objectContaining({
      key: "empty",
      ok: false,
      code: "function-error",
      error: { at: new Date(0) },
    }),
  );
  const events = server.events("Jobs", "replies");
  expect((await events.next()).value).toEqual({
    topic: "owner",
    payload: "replies",
    task: { key: "copy", attempt: 1 },
  });
  await events.return();
});

test("bytes pass through a task and a workflow, also if they look like JSON", async () => {
  for (const bytes of [Uint8Array.of(0, 255), new TextEncoder().encode('"AAAA"')]) {
    expect(await (await jobs().bytes(bytes)).result()).toEqual(bytes);
  }
  await expect((await jobs().bytes(new Uint8Array())).result()).rejects.toMatchObject({
    payload: { at: new Date(0) },
  });
});

test("the values of steps and signals keep their types in a replay", async () => {
  const object = jobs();
  const value = { $type: "error", $value: [simple, 2n ** 70n] };
  const workflow = await object.replayed(value);
  await object.send("go", value);
  await server.waitUntilIdle();
  expect(await workflow.state()).toBe("running");
  await server.advance(86_400_000);
  expect(await workflow.result()).toEqual([value, undefined, value, value]);
  expect((await object.read()).count).toBe(1);
});

test("a workflow waits only when all its branches do", async () => {
  const object = jobs();
  const workflow = await object.branches();
  for (const name of ["far", "near"]) await object.send(name, null);
  expect(await workflow.result()).toEqual(["far", "near"]);
});

test("a cancelled workflow compensates without awaiting all its failed steps", async () => {
  const object = jobs();
  const workflow = await object.compensated();
  await server.waitUntilIdle();
  await workflow.cancel();
  expect([await workflow.result(), (await object.read()).count]).toEqual(["cancelled", 1]);
});

/** Sends each signal, with its name as the value, once the workflow waits. */
async function sendInTurn(object: ReturnType<typeof jobs>, ...names: string[]) {
  for (const name of names) {
    await server.waitUntilIdle();
    await object.send(name, name);
  }
}

test("no variable refers to the state after a step", async () => {
  const object = jobs();
  const workflow = await object.detached();
  await sendInTurn(object, "go");
  expect(await workflow.result()).toEqual({
    hasFirst: false,
    tags: ["a", "c"],
    apple: { count: 0 },
  });
});

test.each(["any", "chain", "nested", "failed all", "kept"])(
  "a loser takes no signal: %s",
  async (how) => {
    const object = jobs();
    const workflow = await object.raced(how);
    await sendInTurn(object, "skip", "answer");
    expect(await workflow.result()).toBe("answer");
  },
);

test.each(["helper", "callback"])(
  "a loser that could take a signal is an error: %s",
  async (how) => {
    const object = jobs();
    const workflow = await object.raced(how);
    await sendInTurn(object, "skip");
    await expect(workflow.result()).rejects.toThrow("flow.race");
  },
);

test("a signal that a lost Promise.all has taken is not awaited again", async () => {
  const object = jobs();
  const workflow = await object.raced("half of all");
  await sendInTurn(object, "answer", "skip");
  await expect(workflow.result()).rejects.toThrow("a Promise.all has taken");
});

test("a Promise.any of failed steps fails its workflow like the first of them", async () => {
  const workflow = await jobs().anyOfFailed();
  await expect(workflow.result()).rejects.toThrow("the step `a` failed");
});

test("a step that loses one race still decides another", async () => {
  const object = jobs();
  const workflow = await object.sharedDeadline();
  await sendInTurn(object, "a", "deadline");
  expect(await workflow.result()).toEqual(["a", "deadline"]);
});

test.each([
  ["in a compensation", "finished"],
  ["after one that threw", "cancelled"],
  ["after one that failed", "cancelled"],
])("after a cancellation, a child that began %s is %s", async (how, end) => {
  const workflow = await jobs(how).undo(how);
  await server.waitUntilIdle();
  await workflow.cancel();
  await sendInTurn(jobs(`${how} child`), "go");
  expect(await workflow.result().catch(String)).toContain(end);
});

test.each(["all", "in turn", "race"])("a step can be left over: %s", async (how) => {
  expect(await (await jobs().leftOver(how)).result()).toBe("handled");
});

test.each([
  ["forEach", "without waiting for its step `never`"],
  ["map", "without waiting for its step `never`"],
  ["void", "without waiting for its step `never`"],
  ["compensation", "without waiting for its step `never`"],
  ["branch", "unhandled rejection"],
])("work that nothing can await is an error, also after a failure: %s", async (how, error) => {
  const object = jobs();
  const workflow = await object.leftOver(how);
  await sendInTurn(object, "go");
  await expect(workflow.result()).rejects.toThrow(error);
});

test.each([
  ["entry", "this.stock (src/jobs.ts:"],
  ["timer", "use flow.sleep"],
  ["value", "the step pattern: ValueError"],
  ["async", "a step cannot be async"],
])("a workflow cannot catch its misuse: %s", async (how, error) => {
  await expect((await jobs().misuse(how)).result()).rejects.toThrow(error);
});

const DENIED = { code: "denied" };

/** A new club of Ann: as she and as an operator see it. */
async function foundClub() {
  const id = crypto.randomUUID();
  const club = server.as("ann").object<Club>("Club", id);
  await club.setUp();
  return { id, club, operated: server.object<Club>("Club", id) };
}

test("a user reaches the public methods of the objects that admit her", async () => {
  const { id, club, operated } = await foundClub();
  expect(await club.view()).toEqual({ notes: ["first"], online: [] });
  await expect(club.has("ann")).rejects.toMatchObject(DENIED);
  expect(await operated.has("ann")).toBe(true);

  const foreign = server.as("bob").object<Club>("Club", id);
  await expect(foreign.view()).rejects.toMatchObject(DENIED);
  await expect(foreign.setUp()).rejects.toMatchObject(DENIED);
  await expect(server.as("ann").object<Stock>("Stock").add()).rejects.toMatchObject(DENIED);
  await expect(server.as("ann").events("Club", id).next()).rejects.toThrow("denied");
});

test("a user gets the result of her workflow", async () => {
  const { club } = await foundClub();
  expect(await (await club.greet()).result()).toBe("welcome, ann");
});

test("the mark of a static function says whether users reach it", async () => {
  const ann = server.as({ sub: "ann", email: "ann@example.com" }).functions<typeof Club>("Club");
  expect(await ann.me()).toEqual({ id: "ann", email: "ann@example.com" });
  await expect(ann.motto()).rejects.toMatchObject(DENIED);

  await expect(server.functions<typeof Club>("Club").me()).rejects.toThrow('server.as("ann")');
});

test("a visitor reaches what is marked for visitors, if `authorize` agrees", async () => {
  const poster = (id: string) => server.asVisitor().object<Poster>("Poster", id);
  expect(await poster("a").read()).toBe("tonight");
  await expect(poster("a").sign()).rejects.toMatchObject({ code: "unauthenticated" });
  await expect(poster("draft").read()).rejects.toMatchObject(DENIED);
});

test("a function calls an object with the rights of its caller", async () => {
  const { id } = await foundClub();
  const peek = (client: typeof server) => client.functions<typeof Club>("Club").peek(id);
  expect(await peek(server.as("ann"))).toEqual(["first"]);
  await expect(peek(server.as("bob"))).rejects.toMatchObject(DENIED);
  await expect(peek(server.asVisitor())).rejects.toMatchObject({ code: "unauthenticated" });
});

test("authorize decides about a public method that a function calls for a user", async () => {
  const { id } = await foundClub();
  const glance = (name: string) => server.as(name).functions<typeof Club>("Club").glance(id);
  expect(await glance("ann")).toEqual(["first"]);
  await expect(glance("bob")).rejects.toMatchObject(DENIED);
});

test("a test sees the exception that is hidden from its user", async () => {
  const crashed = server.as("ann").functions<typeof Club>("Club").crash();
  await expect(crashed).rejects.toThrow(/hidden from the user: .*too far[^]*src\/club\.ts:\d+/);
});

test("a mistake in a query is hidden from the user", async () => {
  await expect(server.as("ann").functions<typeof Club>("Club").miscount()).rejects.toMatchObject({
    code: "invalid",
    message: expect.stringMatching(/\(id [^]*hidden from the user: the query is invalid: .*secret/),
  });
});

test.each(["change", "insert", "delete", "truthy", "throw"] as const)(
  "an inherited rule admits only with true, and changes nothing: %s",
  async (rule) => {
    const locker = server.as("ann").object<Locker>("Locker", rule);
    await locker.open();
    const refused = server.as({ sub: "bob", rule }).object<Locker>("Locker", rule);
    await expect(refused.open()).rejects.toMatchObject(DENIED);
    expect(await locker.open()).toEqual(["ann", "ann"]);
  },
);

test("a rule can ask another object", async () => {
  const { id } = await foundClub();
  const open = (sub: string) => server.as({ sub, rule: "ask" }).object<Locker>("Locker", id).open();
  expect(await open("ann")).toEqual(["ann"]);
  await expect(open("bob")).rejects.toMatchObject(DENIED);
});

test("the platform runs private methods, and not even an operator can", async () => {
  const { id, club } = await foundClub();
  await club.plan();
  await server.waitUntilIdle();
  await server.advance(60_000);
  expect(await rest(`Club/objects/${id}/invoke/note`, ["forged"])).toMatchObject(DENIED);
  expect((await club.view()).notes).toEqual([
    "first",
    "message",
    "reply",
    "timer",
    "trigger",
    "watched",
  ]);
});

test.each([false, true])("nothing brings a deleted object back (erase: %s)", async (erase) => {
  const { id, club } = await foundClub();
  await expect(club.dissolve(erase, true)).rejects.toThrow("no majority");
  expect(await club.dissolve(erase)).toEqual(["ann"]);
  expect(await rest(`Club/objects/${id}`)).toMatchObject({ code: "not-found" });
});

test("after a step has deleted the object, its workflow sees initial values", async () => {
  const { id, operated } = await foundClub();
  expect(await (await operated.dissolveInStep()).result()).toEqual([]);
  // The deletion waits for the end of the workflow.
  await expect
    .poll(() => rest(`Club/objects/${id}`), { timeout: 50_000 })
    .toMatchObject({ code: "not-found" });
});

test("a test sets secrets and settings", async () => {
  await server.setSecret("Jobs", "KEY", "hidden");
  await server.setConfig("Jobs", "CURRENCY", "EUR");
  expect(await server.object<Jobs>("Jobs").settings()).toEqual(["hidden", "EUR"]);
  expect(await (await fetch(`${server.url}/api/v1/classes/Jobs/secrets`)).text()).toContain("KEY");
  await expect(server.setSecret("Jbos", "KEY", "hidden")).rejects.toThrow(/secrets of Jbos/);
});
