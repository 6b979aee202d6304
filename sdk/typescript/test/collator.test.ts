import assert from "node:assert/strict";
import { test } from "node:test";

const NativeCollator = Intl.Collator;
const { Collator } = await import("../src/intl/collator.js");

test("each text is sorted as by ICU, or rejected", () => {
  const isKnown = (text) => {
    try {
      return new Collator().compare(text, "") > 0;
    } catch (error) {
      assert.match(error.message, /sorting of the character/);
    }
  };
  const characters = Array.from({ length: 0x2200 }, (_, code) => String.fromCharCode(code)).filter(isKnown);
  assert.ok(characters.length > 400);
  const texts = [..."ss SS sS ae AE Ae oe OE äe aé a2 a10 a02 a0 a00 1.10 1.9 Müller Mueller".split(" "), ...characters];
  texts.push(...characters.flatMap((character) => [`a${character}`, `${character}é`, `${character}E`]));
  for (const options of [{}, { numeric: true }, { caseFirst: "upper" }, ...["base", "accent", "case"].map((sensitivity) => ({ sensitivity }))]) {
    const [ours, icu] = [Collator, NativeCollator].map((Class) => new Class("en", options).compare);
    const pairs = texts.sort(icu).slice(1).map((text, index) => [texts[index], text]);
    assert.deepEqual(pairs.filter((pair) => ours(...pair) !== icu(...pair)).join(" "), "", JSON.stringify(options));
  }
});

test("a locale with an order of its own is rejected", () => {
  for (const locale of ["sv", "es-ES", "fr-CA", "de-u-co-phonebk"]) assert.throws(() => "a".localeCompare("b", locale), new RegExp(locale));
});
