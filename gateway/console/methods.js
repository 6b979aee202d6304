// Forms that call the methods of a class.

import { parse, path, send } from './api.js';
import { badge, block, exclusively, failure, h, json } from './dom.js';
import { InvalidInput, input, jsonInput } from './form.js';
import { abbreviateJson, parseType } from './types.js';

/**
 * A form for each method of a class document. `object` returns the id of the object to call, or an empty text to call functions.
 * `called` runs after each call that succeeded.
 */
export function methodForms(document, object, called) {
  const forms = document.methods.map((method) => {
    const badges = [method.readonly && badge('read-only'), method.atomic && badge('atomic')];
    const summary = h('summary', {}, h('code', {}, signature(method)), ' ', badges);
    const inputs = method.params.map(({ name, type }) => ({ name, ...input(parseType(type), name) }));
    const read = () => ({
      method: method.name,
      body: inputs.length ? Object.fromEntries(inputs.map(({ name, read }) => [name, read()])) : undefined,
    });
    const form = callForm(document.class, object, called, inputs.map(({ element }) => element), read);
    return h('details', { name: 'method', class: 'method' }, summary, method.doc && h('p', { class: 'doc' }, method.doc), form);
  });
  return h('div', { class: 'methods' }, forms, document.generic && anyMethod(document.class, object, called));
}

/** The signature, with `…` for the members of types. */
function signature({ name, params, result }) {
  const short = (type) => abbreviateJson(type).replace(/\{.*\}/s, '{…}');
  const parameters = params.map((param) => `${param.name}: ${short(param.type)}`).join(', ');
  return [h('strong', {}, name), `(${parameters})${result ? ` → ${short(result)}` : ''}`];
}

/** A component with a generic handler accepts every method name, with any JSON. */
function anyMethod(name, object, called) {
  const method = h('input', { required: true, autocomplete: 'off', spellcheck: 'false' });
  const body = jsonInput('Payload', 'JSON', 'null');
  const read = () => ({ method: method.value, body: body.read() });
  const inputs = [h('label', {}, h('span', {}, 'Method'), method), body.element];
  return h('details', { class: 'method' }, h('summary', {}, 'Any method'), callForm(name, object, called, inputs, read));
}

function callForm(name, object, called, inputs, read) {
  const submit = h('button', { class: 'primary' }, 'Call');
  const answer = h('div', { 'aria-live': 'polite' });
  const call = async () => {
    try {
      const { method, body } = read();
      const id = object();
      const target = id ? ['objects', id, 'invoke', method] : ['functions', method];
      const started = performance.now();
      const response = await send('POST', path(['classes', name, ...target]), { body });
      const ms = performance.now() - started;
      answer.replaceChildren(h('div', { class: 'answer good' }, await result(response), details(response, ms)));
      called(id);
    } catch (error) {
      if (!(error instanceof InvalidInput)) answer.replaceChildren(failure(error));
    }
  };
  const onsubmit = (event) => {
    event.preventDefault();
    exclusively(submit, call);
  };
  return h('form', { onsubmit }, inputs, submit, answer);
}

/** The result of a call, which is JSON, bytes or nothing. */
async function result(response) {
  if (response.status === 204) return h('p', {}, 'No result');
  const text = await response.text();
  return response.headers.get('content-type') === 'application/json' ? json(parse(text)) : block(text);
}

function details(response, ms) {
  const version = response.headers.get('oprc-class-version');
  return h('small', {}, `${ms.toFixed(0)} ms${version ? `, version ${version} of the class` : ''}`);
}
