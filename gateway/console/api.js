// Requests to the public REST interface, and its event streams.

import { consoleHint } from "./hints.js";

const KEY = "oprc-key";
/** Pause before a lost gateway or event stream is tried again. */
const RECONNECT_MS = 1000;

/** The API key or JWT of the user. Only this tab has it, until it is closed. */
export const key = {
  get: () => sessionStorage.getItem(KEY),
  set: (token) => sessionStorage.setItem(KEY, token),
  remove: () => sessionStorage.removeItem(KEY),
};

/** A request that failed. `problem` is the problem document of the gateway. */
export class ApiError extends Error {
  constructor(status, problem, headers = new Headers()) {
    super(problem.detail ?? problem.title ?? `The gateway answered with status ${status}.`);
    this.status = status;
    this.problem = problem;
    this.hint = consoleHint(problem);
    this.headers = headers;
  }
}

/** A request got no response. It may have had its effect. */
export class NoResponse extends Error {
  constructor() {
    super("The gateway does not respond.");
  }
}

/** A file that the user has chosen has changed or is gone. No request was sent. */
export class UnreadableFile extends Error {
  constructor(name, cause) {
    super(`The file ${name} has changed; choose it again.`, { cause });
  }
}

/**
 * Gets the event `lost` when a request gets no response, and `found` when the gateway is ready
 * again. Gets `rejected`, with the token and the error, when the gateway responds with status 401.
 */
export const connection = new EventTarget();
let isLost = false;

const pause = () => new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));

async function reconnect() {
  if (isLost) return;
  isLost = true;
  connection.dispatchEvent(new Event("lost"));
  do await pause();
  while (
    !(await fetch("/readyz", { cache: "no-store" }).then(
      ({ ok }) => ok,
      () => false,
    ))
  );
  isLost = false;
  connection.dispatchEvent(new Event("found"));
}

/**
 * A path below `/api/v1`. The names become segments. `query` can contain empty values, which are
 * left out, and arrays for repeated parameters.
 */
export function path(names, query = {}) {
  // The browser would resolve these, and send the request to another resource.
  if (names.some((name) => name === "." || name === "..")) {
    throw new Error("The console cannot use the names . and ..");
  }
  const all = Object.entries(query).flatMap(([name, values]) =>
    [values].flat().map((value) => [name, value]),
  );
  const given = all.filter(([, value]) => value != null && value !== "");
  const search = new URLSearchParams(given).toString();
  // Proxies would resolve the dots in a name such as `../a`.
  const segment = (name) =>
    encodeURIComponent(String(name).replace(/(?<=^|[/\\])\.\.(?=$|[/\\;])/g, "..\x7f"));
  return `/api/v1/${names.map(segment).join("/")}${search && "?"}${search}`;
}

/** Parses JSON. A number that JavaScript would change, such as a large `u64`, keeps its text. */
export function parse(text) {
  const exact = (_, value, { source }) =>
    typeof value === "number" && String(value) !== source ? JSON.rawJSON(source) : value;
  return JSON.parse(text, exact);
}

/**
 * Sends a request. `body` is a form, or becomes JSON. Returns the response when all of it has
 * arrived, or throws an `ApiError`, `NoResponse` or `UnreadableFile`. A request that changes
 * something goes through write.js.
 * @param {string} method
 * @param {string} url
 * @param {{ body?: unknown, headers?: Record<string, string>, signal?: AbortSignal }} [options]
 */
export async function send(method, url, { body, headers, signal } = {}) {
  const content = body instanceof FormData ? await withFilesRead(body) : body;
  const response = await open(method, url, { body: content, headers, signal });
  await response.clone().arrayBuffer().catch(lost(signal));
  return response;
}

/** A copy of a form with its files in memory. `fetch` fails alike for a file and the network. */
async function withFilesRead(form) {
  const copy = new FormData();
  for (const [name, value] of form) {
    if (value instanceof File) {
      const bytes = await value.arrayBuffer().catch((error) => {
        throw new UnreadableFile(value.name, error);
      });
      copy.append(name, new File([bytes], value.name, { type: value.type }));
    } else {
      copy.append(name, value);
    }
  }
  return copy;
}

/** Returns a handler for the failure of a connection. */
const lost = (signal) => (error) => {
  if (signal?.aborted) throw error;
  reconnect();
  throw new NoResponse();
};

/** Like `send`, but returns a successful response as soon as its headers have arrived. */
async function open(method, url, { body, headers, signal }) {
  // Under `oprc dev`, other pages without a token are visitors.
  const all = { ...headers, "oprc-console": "1" };
  const token = key.get();
  if (token) all.authorization = `Bearer ${token}`;
  const isJson = body !== undefined && !(body instanceof FormData);
  if (isJson) all["content-type"] = "application/json";
  const request = new Request(url, {
    method,
    headers: all,
    signal,
    cache: "no-store",
    body: isJson ? JSON.stringify(body) : body,
  });
  const response = await fetch(request).catch(lost(signal));
  if (response.ok) return response;
  const text = await response.text().catch(lost(signal));
  let problem = {};
  try {
    problem = parse(text);
  } catch {
    // a proxy between browser and gateway answered
  }
  const error = new ApiError(response.status, problem, response.headers);
  if (error.status === 401) {
    connection.dispatchEvent(new CustomEvent("rejected", { detail: { token, error } }));
  }
  throw error;
}

/** Reads a JSON document. */
export const get = async (url, signal) => parse(await (await send("GET", url, { signal })).text());

/**
 * Reads an event stream until `signal` aborts it, and opens it again after failures. `url` gets the
 * id of the last event, if there was one. `onEvent` gets the name of each event and its data, and
 * `open` at the beginning of each stream.
 */
export async function follow(url, onEvent, signal) {
  let last;
  while (!signal.aborted) {
    try {
      const response = await open("GET", url(last), {
        headers: { accept: "text/event-stream, application/problem+json" },
        signal,
      });
      for await (const { id, name, data } of blocks(response.body)) {
        last = id ?? last;
        if (data) onEvent(name, parse(data));
        else if (name === "open") onEvent(name);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (error instanceof ApiError && error.status < 500 && error.status !== 429) throw error;
    }
    await pause();
  }
}

/**
 * The blocks of an event stream. The first one has no event, but the time after which to reconnect.
 * The gateway writes at most one line of data to each, and ends lines with `\n`.
 */
async function* blocks(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let read = await reader.read(); !read.done; read = await reader.read()) {
    const complete = (rest + read.value).split("\n\n");
    rest = complete.pop();
    for (const block of complete) {
      const lines = block.split("\n").map((line) => line.split(/: ?(.*)/s));
      const { id, retry, event = retry ? "open" : "message", data } = Object.fromEntries(lines);
      yield { id, name: event, data };
    }
  }
}
