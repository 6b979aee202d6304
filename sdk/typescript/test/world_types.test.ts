import assert from "node:assert/strict";
import { test } from "node:test";

import { withTypesInInterface } from "../bin/world_types.js";

test("the types of the world move into an interface", () => {
  const world = `package local:guest;
    world guest {
      use other.{id};
      /// A comment with { and ;
      record %list { id: id }
      type lists = list<%list>;
      import inner: interface { enum own { a } }
      export %record: func() -> lists;
    }`;
  const moved = `package local:guest;
    interface guest-world-types { use other.{id}; record %list { id: id } type lists = list<%list>; }
    world guest {
      use guest-world-types.{%list, lists}; use other.{id};
      import inner: interface { enum own { a } }
      export %record: func() -> lists;
    }`;
  assert.equal(withTypesInInterface(world).replace(/\s+/g, " "), moved.replace(/\s+/g, " "));
});
