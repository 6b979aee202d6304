import assert from "node:assert/strict";
import { test } from "node:test";

const NativeCollator = Intl.Collator;
const { Collator } = await import("../src/intl/collator.js");

test("each text is sorted as by ICU, or rejected", () => {
  const isKnown = (text: string) => {
    try {
      return new Collator().compare(text, "") > 0;
    } catch (error) {
      assert.match((error as Error).message, /sorting of the character/);
      return false;
    }
  };
  const characters = Array.from({ length: 0x2200 }, (_, code) => String.fromCharCode(code)).filter(
    isKnown,
  );
  assert.ok(characters.length > 400);
  const texts = [
    ..."ss SS sS ae AE Ae oe OE äe aé a2 a10 a02 a0 a00 1.10 1.9 Müller Mueller".split(" "),
    ...characters,
  ];
  texts.push(
    ...characters.flatMap((character) => [`a${character}`, `${character}é`, `${character}E`]),
  );
  const variants: Intl.CollatorOptions[] = [
    {},
    { numeric: true },
    { caseFirst: "upper" },
    { sensitivity: "base" },
    { sensitivity: "accent" },
    { sensitivity: "case" },
  ];
  for (const options of variants) {
    const [ours, icu] = [Collator, NativeCollator].map((Class) => new Class("en", options).compare);
    const pairs = texts
      .sort(icu)
      .slice(1)
      .map((text, index) => [texts[index], text] as const);
    assert.deepEqual(
      pairs.filter((pair) => ours(...pair) !== icu(...pair)).join(" "),
      "",
      JSON.stringify(options),
    );
  }
});

test("a locale with an order of its own is rejected", () => {
  for (const locale of ["sv", "es-ES", "fr-CA", "de-u-co-phonebk"]) {
    assert.throws(() => "a".localeCompare("b", locale), new RegExp(locale));
  }
});
