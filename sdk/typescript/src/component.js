import * as context from "oprc:odgm/context@0.1.0";
import * as events from "oprc:odgm/events@0.1.0";
import * as fields from "oprc:odgm/fields@0.1.0";
import * as messages from "oprc:odgm/messages@0.1.0";
import * as objects from "oprc:odgm/objects@0.1.0";
import * as config from "wasi:config/store@0.2.0-rc.1";
import * as httpHandler from "wasi:http/outgoing-handler@0.2.12";
import * as httpTypes from "wasi:http/types@0.2.12";

import "./globals.js";
import { setHost } from "./host.js";
import { run, upgrade } from "./run.js";
import { StateModel } from "./state.js";

setHost({ config, context, events, fields, httpHandler, httpTypes, messages, objects });

/** The classes of stored values, by their names in the schema. The build adds each one where it is declared. */
export const classes = {};

/** Returns the exports of the component for a class: `method` makes that of a method, and `state` is `oprc:odgm/stored-state`. */
export function connect(Class, schema) {
  const model = new StateModel(Class, schema, classes);
  return {
    method(name) {
      if (typeof Class.prototype[name] !== "function") {
        throw new TypeError(`the world exports ${name}, but the class has no such method`);
      }
      return (...args) => run(model, name, args);
    },
    state: { describe: () => model.describe(), upgrade: (from) => upgrade(model, from) },
  };
}
