import { complete, failIfUnhandled, whenIdle } from "oprc-sdk:mode";
import * as context from "oprc:odgm/context@0.1.2";
import * as fields from "oprc:odgm/fields@0.1.2";
import * as config from "wasi:config/store@0.2.0-rc.1";

import { setDeclaration } from "../calls.js";
import { Declaration, type Declared } from "../declaration.js";
import { phase, setHost } from "../host.js";
import { setModels } from "../query_request.js";
import { exportOf, upgrade } from "../run.js";
import type { ValueClasses } from "../values.js";
import { fail } from "./failure.js";
import { locate } from "./stack.js";
import { StateModel, type GuestClass } from "../state.js";

// The build adds the other interfaces if the project uses them.
setHost({
  config,
  context,
  fields,
  runtime: { complete, fail, failIfUnhandled, locate, whenIdle },
});

/**
 * The classes of stored values, by their names in the schema. The build adds each one where it is
 * declared.
 */
export const classes: ValueClasses = {};

/**
 * Returns the exports of the component: `method` makes that of a method, and `state` is
 * `oprc:odgm/stored-state`. `constructors` has the classes by their names, and `declared` is what
 * the build has read from their source.
 */
export function connect(constructors: Record<string, GuestClass>, declared: Declared) {
  const declaration = new Declaration(declared, classes);
  declaration.compileCallees();
  setDeclaration(declaration, constructors);
  const names = Object.keys(constructors);
  const models = new Map(
    names.map((name) => [
      name,
      new StateModel(constructors[name], declared.classes[name].state, classes),
    ]),
  );
  setModels(models);
  for (const model of models.values()) model.prepare(fields);
  // the only class of a component can be deployed under any name
  const declaredName = (name: string) => (names.length === 1 ? names[0] : name);
  const modelOf = (name: string) => models.get(declaredName(name))!;
  postponeCollection();
  // all modules have loaded, so whatever runs from now on is a part of a call
  phase.isBuild = false;
  return {
    modelOf,
    method(className: string, name: string) {
      const marks = declared.classes[className].methods[name];
      return exportOf(models.get(className)!, name, declaration.exported(className, name), marks);
    },
    /** Returns the object whose `fetch` serves a class. `application` is the default export. */
    handlerOwner(name: string, application?: object) {
      const { handler } = declared.classes[declaredName(name)];
      if (handler === "application") return application;
      if (handler === "class") return modelOf(name).Class;
      return modelOf(name).withoutObject(
        (property) =>
          `fetch uses the stored property ${property}, but an HTTP handler has no object; ` +
          `call a method of one with remote<${declaredName(name)}>("${name}", id)`,
      );
    },
    state: {
      describe: (name: string) => modelOf(name).describe(),
      upgrade: (from: number) => upgrade(modelOf(context.self()!.class), from),
    },
  };
}

/**
 * QuickJS looks for cycles whenever its heap has grown by half since the last time, and then writes
 * to every object of the snapshot. Depending on where the build has ended, each call would do that.
 * After this, a call can allocate 2 MiB first.
 */
function postponeCollection(): void {
  const room: unknown[] = [new ArrayBuffer(2 << 20)];
  room.push({}); // the engine looks at its heap when it creates an object
}
