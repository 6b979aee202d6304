// Forms that call the methods of a class.

import { ApiError, get, parse, path, send } from "./api.js";
import { badge, block, button, exclusively, failure, h, json, link } from "./dom.js";
import { InvalidInput, jsonInput, parameterInputs } from "./form.js";
import { typeName } from "./schema.js";

/**
 * A form for each method of a class document. `object` returns the id of the object to call, or an
 * empty text to call functions. `called` runs after each call that succeeded.
 */
export function methodForms(document, object, called) {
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
    });
    // A function runs without an object, also on the page of an object.
    const target = method.external || method.only === "function" ? () => "" : object;
    const form = method.task
      ? h("p", { class: "doc empty" }, "Only a method of this class can start a task.")
      : callForm(document.class, target, called, inputs.element, read);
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
    document.generic && anyMethod(document.class, object, called),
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
    error && note("Can fail with", error),
  ];
}

/** A component with a generic handler accepts every method name, with any JSON. */
function anyMethod(name, object, called) {
  const method = h("input", { required: true, autocomplete: "off", spellcheck: "false" });
  const body = jsonInput("Payload", "JSON", "null");
  const read = () => ({ method: method.value, body: body.read() });
  const inputs = [h("label", {}, h("span", {}, "Method"), method), body.element];
  return h(
    "details",
    { class: "method" },
    h("summary", {}, "Any method"),
    callForm(name, object, called, inputs, read),
  );
}

function callForm(name, object, called, inputs, read) {
  const submit = h("button", { class: "primary" }, "Call");
  const answer = h("div", { "aria-live": "polite" });
  const call = async () => {
    try {
      const { method, body } = read();
      const id = object();
      const target = id ? ["objects", id, "invoke", method] : ["functions", method];
      const started = performance.now();
      const response = await send("POST", path(["classes", name, ...target]), { body });
      const ms = performance.now() - started;
      const content =
        response.status === 202
          ? await workflowState(name, id, response.headers.get("location"))
          : await result(response);
      answer.replaceChildren(h("div", { class: "answer good" }, content, details(response, ms)));
      called(id);
    } catch (error) {
      if (!(error instanceof InvalidInput)) answer.replaceChildren(failure(error));
    }
  };
  const onsubmit = (event) => {
    event.preventDefault();
    exclusively(submit, call);
  };
  return h("form", { onsubmit }, inputs, submit, answer);
}

/**
 * The outcome of the workflow whose call is at `location`, or a link to its steps while it has
 * none. Throws its failure.
 */
async function workflowState(name, id, location) {
  const { workflow, problem, result: value } = await get(`${location}?wait=300ms`);
  if (!workflow && problem) throw new ApiError(problem.status, problem);
  if (!workflow) return value === undefined ? h("p", {}, "No result") : json(value);
  const element = h(
    "div",
    { class: "row" },
    "The workflow runs.",
    link("Timeline", "classes", name, "objects", id, "workflows", workflow),
    button("Check for its result", () =>
      workflowState(name, id, location).then(
        (next) => element.replaceWith(next),
        (error) => element.parentElement.replaceWith(failure(error)),
      ),
    ),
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
  return h("small", {}, `${ms.toFixed(0)} ms${version ? `, version ${version} of the class` : ""}`);
}
