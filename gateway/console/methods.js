// Forms that call the methods of a class.

import { ApiError, get, parse, path } from "./api.js";
import { badge, block, button, failure, h, json, link, problem } from "./dom.js";
import { InvalidInput, jsonInput, parameterInputs } from "./form.js";
import { may, mayCall, missingScope } from "./permissions.js";
import { typeName } from "./schema.js";
import { submitOnce, writeIdempotent } from "./write.js";

/**
 * A form for each method of a class document. `object` returns the id of the object to call, or an
 * empty text to call functions. `called` runs after each call that succeeded. `exists` returns
 * whether the page has shown that the object exists; a call then does not create the object again.
 */
export function methodForms(document, object, called, exists = () => false) {
  const forms = document.methods.map((method) => {
    const badges = [
      method.readonly && badge("read-only"),
      method.atomic && badge("atomic"),
      method.external && badge("external"),
      method.only === "function" && !method.external && !method.task && badge("function"),
      method.task && badge("task"),
      method.workflow && badge("workflow"),
    ];
    const summary = h("summary", {}, h("code", {}, signature(method.schema)), " ", badges);
    const inputs = method.external
      ? jsonInput("Arguments", "JSON, by name or as an array", "{}")
      : parameterInputs(method.schema);
    const read = () => ({
      method: method.name,
      body: method.external || method.schema.params.length ? inputs.read() : undefined,
      // The call of a workflow cannot have a precondition.
      mustExist: !method.workflow && !method.readonly && exists(),
    });
    // A function runs without an object, also on the page of an object.
    const target = method.external || method.only === "function" ? () => "" : object;
    const form = method.task
      ? h("p", { class: "doc empty" }, "Only a method of this class can start a task.")
      : mayCall(document, method.name)
        ? callForm(document.class, target, called, inputs.element, read)
        : missingScope(document, "write", "call this method");
    return h(
      "details",
      { name: "method", class: "method" },
      summary,
      method.doc && h("p", { class: "doc" }, method.doc),
      outcomes(method.schema),
      form,
    );
  });
  return h(
    "div",
    { class: "methods" },
    forms,
    document.generic && may(document, "call") && anyMethod(document.class, object, called, exists),
  );
}

/** The signature of a method's schema, with the names that it has in the source. */
function signature({ name, params, untyped, result: returned }) {
  const parameter = (param) =>
    `${param.name}${param.required ? "" : "?"}: ${typeName(param.schema)}`;
  return [
    h("strong", {}, name),
    `(${untyped ? "..." : params.map(parameter).join(", ")})`,
    returned && ` → ${typeName(returned)}`,
  ];
}

/** What the signature does not say about the result and the error. */
function outcomes({ result: returned, error }) {
  const note = (verb, schema) => {
    const description = schema.description && `: ${schema.description}`;
    return h("p", { class: "doc" }, verb, " ", h("code", {}, typeName(schema)), description);
  };
  return [
    returned?.description && note("Returns", returned),
    error && typeName(error) !== "JSON" && note("Can fail with", error),
  ];
}

/** A component with a generic handler accepts every method name, with any JSON. */
function anyMethod(name, object, called, exists) {
  const method = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  const body = jsonInput("Payload", "JSON", "null");
  const read = () => ({ method: method.value, body: body.read(), mustExist: exists() });
  const inputs = [h("label", {}, h("span", {}, "Method"), method), body.element];
  return h(
    "details",
    { class: "method" },
    h("summary", {}, "Any method"),
    callForm(name, object, called, inputs, read),
  );
}

function callForm(name, object, called, inputs, read) {
  const answer = h("div", { "aria-live": "polite" });
  const call = async () => {
    try {
      const { method, body, mustExist } = read();
      const id = object();
      const target = id ? ["objects", id, "invoke", method] : ["functions", method];
      const url = path(["classes", name, ...target]);
      answer.replaceChildren(h("p", { class: "empty" }, "Calling…"));
      const started = performance.now();
      const response = await writeIdempotent("POST", url, { body, mustExist: id && mustExist });
      const footer = details(response, performance.now() - started);
      answer.replaceChildren(
        response.status === 202
          ? await workflowState(name, id, response.headers.get("location"), footer)
          : panel("good", await result(response), footer),
      );
      called(id);
    } catch (error) {
      if (!(error instanceof InvalidInput)) answer.replaceChildren(failure(error));
    }
  };
  const submit = h("button", { class: "primary" }, "Call");
  return h("form", { onsubmit: submitOnce(call) }, inputs, submit, answer);
}

const panel = (tone, ...content) => h("div", { class: `answer ${tone}` }, content);

/**
 * A panel with the outcome of the workflow whose call is at `location`. While the workflow has no
 * outcome, the panel has its state and a link to its steps.
 */
async function workflowState(name, id, location, footer) {
  const check = button("Check for its result", async () =>
    element.replaceWith(await workflowState(name, id, location, footer)),
  );
  const unfinished = (tone, text, workflow, error) => {
    const steps =
      workflow && link("Timeline", "classes", name, "objects", id, "workflows", workflow);
    const row = h("div", { class: "row" }, text, steps, check);
    return panel(tone, row, error && problem(error), footer);
  };
  const shown = ({ state, workflow, problem: cause, result: value }) => {
    const error = cause && new ApiError(cause.status, cause);
    if (state === "paused") return unfinished("bad", "The workflow is paused.", workflow, error);
    if (state !== "done" && state !== "failed") {
      return error
        ? unfinished("warning", "The workflow retries after a failure.", workflow, error)
        : unfinished("", "The workflow runs.", workflow);
    }
    if (error) return failure(error);
    return panel("good", value === undefined ? h("p", {}, "No result") : json(value), footer);
  };
  // The workflow has started even if this read fails, so the user must not call it again.
  const element = await get(`${location}?wait=300ms`).then(shown, (error) =>
    unfinished("warning", "The workflow has started, but its state is unknown.", null, error),
  );
  return element;
}

/** The result of a call, which is JSON, bytes or nothing. */
async function result(response) {
  if (response.status === 204) return h("p", {}, "No result");
  const text = await response.text();
  return response.headers.get("content-type") === "application/json"
    ? json(parse(text))
    : block(text);
}

function details(response, ms) {
  const version = response.headers.get("oprc-class-version");
  return h(
    "small",
    {},
    `${ms.toFixed(0)} ms${version ? `, version ${version} of the class` : ""}`,
    response.headers.has("idempotency-replayed") && ", the stored result of an earlier attempt",
  );
}
