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
import { run } from "./run.js";

setHost({ config, context, events, fields, httpHandler, httpTypes, messages, objects });

/** Returns the function that the component exports for a method of `Class`. */
export function exported(Class, name) {
  if (typeof Class?.prototype?.[name] !== "function") {
    throw new TypeError(`the world exports ${name}, but the class has no such method`);
  }
  return (...args) => run(Class, name, args);
}
