// What end users can reach in a class.

import { h, table } from "./dom.js";

const AUDIENCES = {
  anyone: "Anyone, without a token",
  users: "All signed-in users",
  "authorized-visitors": "Anyone, if authorize agrees",
  "authorized-users": "Users, if authorize agrees",
  "scope-call": "Only the scope call",
};

/** The entry points and hints of a class, or of the preview of a deployment. */
export function entryPoints({ class: name, exposure }) {
  if (!exposure) return [];
  const rows = exposure.entry_points.map(({ audience, kind, names }) => [
    AUDIENCES[audience] ?? audience,
    kind,
    h("code", {}, names.join(", ")),
  ]);
  return [
    rows.length
      ? table(`Entry points of ${name}`, ["Open to", "Kind", "Names"], rows)
      : h("p", {}, "Nothing is public: end users and the scope call reach no method."),
    ...exposure.hints.map((hint) => h("p", { class: "answer warning" }, hint)),
  ];
}
