import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Window } from "happy-dom";
import { createElement, StrictMode, useEffect, type FunctionComponent } from "react";
import { createRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

import { createClient } from "../src/index.js";
import { useConnection, useLive, usePendingCalls, useStatus } from "../src/react.js";
import { eventually, setUp, type Room } from "./gateway.js";

Object.assign(globalThis, { window: new Window() });

function mount<P extends object>(context: TestContext, Page: FunctionComponent<P>, first: P) {
  const element = window.document.createElement("div");
  const root = createRoot(element);
  const render = (props: P) =>
    root.render(createElement(StrictMode, {}, createElement(Page, props)));
  context.after(() => root.unmount());
  render(first);
  return { render, shows: (text: string) => eventually(() => element.textContent === text) };
}

test("useLive never shows the data of other arguments, or after a refusal", async (t) => {
  const { gateway, app } = await setUp(t);
  const rendered = new Set<string>();
  function Page({ tag }: { tag: string }) {
    const { data, error } = useLive(tag && app.Room("a").view, { tag });
    const text = `${tag}:${data ?? ""}:${error?.code ?? ""}`;
    rendered.add(text);
    return text;
  }

  const page = mount(t, Page, { tag: "" });
  await page.shows("::");
  page.render({ tag: "a" });
  (await gateway.next("live")).event("result", { result: "A" });
  await page.shows("a:A:");

  page.render({ tag: "b" });
  await gateway.next("unsubscribe");
  const stream = await gateway.next("live");
  stream.event("result", { result: "B" });
  await page.shows("b:B:");
  stream.fail("denied");
  await page.shows("b::denied");
  assert.deepEqual([...rendered], ["::", "a::", "a:A:", "b::", "b:B:", "b::denied"]);
  assert.ok(!gateway.has("live"));
});

test("useConnection has one connection, and an effect can send at once", async (t) => {
  const { gateway, app } = await setUp(t);
  function Page() {
    const { isOpen, send } = useConnection(app.Room("a"));
    useEffect(() => send("hello"), [send]);
    return `${isOpen} ${useStatus(app)}`;
  }

  const page = mount(t, Page, {});
  const stream = await gateway.next("connect");
  stream.event("open", { connection: "1" });
  await page.shows("true connected");
  await gateway.next("send");
  assert.ok(!gateway.has("connect") && !gateway.has("send"));
  stream.disconnect();
  await page.shows("false connected");
});

test("usePendingCalls shows a call while it runs and after it has failed", async (t) => {
  const { gateway, app, answer } = await setUp(t, { keepFailedCalls: true });
  let retry: (() => void) | undefined;
  function Page() {
    const calls = usePendingCalls(app);
    retry = calls[0]?.retry;
    return calls.map(({ method, error }) => `${method} ${error?.code ?? "runs"}`).join() || "saved";
  }

  const page = mount(t, Page, {});
  await page.shows("saved");
  const call = app.Room("a").post("x");
  await page.shows("post runs");
  (await gateway.next("call")).fail("internal");
  await page.shows("post internal");
  retry!();
  await page.shows("post runs");
  await answer(call);
  await page.shows("saved");
});

test("a server renders without a URL or a token", (t) => {
  const token = t.mock.fn(() => "ann");
  const app = createClient<{ Room: typeof Room }>({ token });
  const room = app.Room("a");
  const Page = () =>
    [
      useLive(room.view).isLoading,
      useConnection(room).isOpen,
      useStatus(app),
      usePendingCalls(app).length,
    ].join(" ");
  assert.equal(renderToString(createElement(Page)), "true false idle 0");
  assert.equal(token.mock.callCount(), 0);
});
