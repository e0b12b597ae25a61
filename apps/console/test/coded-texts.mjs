// Usage: node coded-texts.mjs REPOSITORY. Tests the translations of the node's coded messages, without a browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { codedMessages, rustFiles } from "./rust-strings.mjs";

const { outputFiles } = buildSync({
  entryPoints: [fileURLToPath(new URL("../src/coded/translate.ts", import.meta.url))],
  bundle: true,
  format: "esm",
  write: false,
});
const { FORMATS, TRANSLATIONS, translate } = await import(
  `data:text/javascript;base64,${Buffer.from(outputFiles[0].contents).toString("base64")}`
);

const messages = ["libs", "policy", "signer", "node", "support", "tools", "apps/node", "apps/helper"]
  .flatMap(rustFiles)
  .filter((path) => path.includes("/src/"))
  .flatMap(codedMessages);
const english = new Map(messages);

const SLOT = /\{(\w+)(?::([^{}]*))?\}/g;

const valueNames = (text) => new Set([...text.matchAll(SLOT)].map(([, name]) => name));

test("every code has a translation, and every translation a code", () => {
  assert.deepEqual(
    messages.filter(([code]) => !TRANSLATIONS[code]),
    [],
    "add these to src/text/coded",
  );
  assert.deepEqual(
    Object.keys(TRANSLATIONS).filter((code) => !english.has(code)),
    [],
    "nodes do not write these",
  );
});

test("a code stands for one message", () => {
  for (const [code, format] of messages) assert.equal(english.get(code), format, code);
});

test("a translation shows exactly the values of its message, in known formats", () => {
  for (const [code, chinese] of Object.entries(TRANSLATIONS)) {
    assert.deepEqual(valueNames(chinese), valueNames(english.get(code) ?? ""), code);
    for (const [, , format = "plain"] of chinese.matchAll(SLOT)) assert(FORMATS.includes(format), code);
    for (const quoted of chinese.match(/`[^`]*`/g) ?? []) assert.equal(valueNames(quoted).size, 0, code);
  }
});

const plain = (text) => ({ code: "", english: text, values: [] });
const coded = (code, values = {}) => ({ code, english: `English of ${code}`, values: Object.entries(values) });
const list = (...items) => ({ ...coded("list"), values: items.map((item) => ["", item]) });

/** The translation as one string, with each value's format. */
const chinese = (text) =>
  translate(text, "english")
    .map((part) => (typeof part === "string" ? part : `<${part.format} ${part.text}>`))
    .join("");

test("nested messages and lists are translated", () => {
  const named = coded("change.named_entry", { address: plain("A"), name: plain("Acme (UK), Ltd") });
  const shown = list(named, plain("B"), coded("change.more"));
  assert.equal(
    chinese(coded("change.entries", { count: plain("5"), verb: coded("change.removed"), shown })),
    "移除 <plain 5> 项：<code A>（<name Acme (UK), Ltd>）、<code B>、……",
  );
});

test("a message with an unknown code or other values stays in English", () => {
  for (const value of [
    coded("new"),
    coded("constructor"),
    coded("psbt.input"),
    coded("psbt.musig", { new: plain("1") }),
  ])
    assert.equal(chinese(coded("ChainError.Psbt", { value })), `PSBT：<english ${value.english}>`);
});

test("a payee's name is never taken for the node's words", () => {
  for (const name of ["a permit is added", "rule.permit_added", "{address} `a` $&", "甲”；乙 不再有名称"])
    assert.equal(
      chinese(coded("payee.named", { address: plain("A"), name: plain(name) })),
      `<code A> 命名为“<name ${name}>”`,
    );
});
