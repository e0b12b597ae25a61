// Tests the translation of the decoders' words in approval texts against the Rust sources.
// approval-texts.mjs imports it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import { literals, rustFiles } from "./rust-strings.mjs";

const { outputFiles } = buildSync({
  entryPoints: [fileURLToPath(new URL("../src/approvals/messages.ts", import.meta.url))],
  bundle: true,
  format: "esm",
  write: false,
});
const { MESSAGE_RULES, messages, translateMessages } = await import(
  `data:text/javascript;base64,${Buffer.from(outputFiles[0].contents).toString("base64")}`
);

const SOURCES = [...rustFiles("libs/chains/src"), "policy/src/bundle/abi.rs", "policy/src/bundle/abi/kind.rs"];

/** Files with a few such messages among many others. Only the translations are checked against them. */
const OTHER_SOURCES = ["policy/src/bundle/contracts.rs"];

/** Files that only clients run, that hold only names and signed formats, or that approval-texts.mjs covers. */
const WITHOUT_MESSAGES = [
  /src\/(evm\/json|json|tron\/json|tron\/file|reserves|bitcoin\/bip137|address)\b/,
  /src\/(solana\/names|trial|typed_data\/(permits|authorizations|safe)|bitcoin\/account|bitcoin\/remark)\.rs/,
];

/** The beginnings of strings that have no shape of their own. */
const WITHOUT_SHAPE = readFileSync(new URL("decoder-exceptions.txt", import.meta.url), "utf8")
  .split("\n")
  .filter((line) => line && !line.startsWith("#"))
  .map((line) => JSON.parse(line));

/** Patterns that join several strings of the sources. Each of their runs of fixed words must still be there. */
const JOINED = /^\{clause\}\. |TRC-10 token \{text\}|^call of contract/;

const withoutSlots = (text) => text.replace(/\{[^{}]*\}/g, "{}");

const shapes = Object.values(messages.rules).flat();
const written = [...SOURCES, ...OTHER_SOURCES].flatMap(literals).map(withoutSlots);

/** The Chinese wording, with a client's text in «» and remaining English in ‹›. */
function chinese(text) {
  const marked = ({ kind, text }) => (kind === "message" ? `‹${text}›` : kind === "text" ? `«${text}»` : text);
  return translateMessages([{ kind: "message", text }])
    .map((part) => (typeof part === "string" ? part : marked(part)))
    .join("");
}

test("every message of the decoders has a code or a translation", () => {
  const known = new Set(shapes.map(([pattern]) => withoutSlots(pattern)));
  const all = SOURCES.filter((path) => !WITHOUT_MESSAGES.some((files) => files.test(path)))
    .flatMap(literals)
    .map(withoutSlots)
    .filter((text) => text.includes(" ") && /[a-z]{2}/i.test(text));
  assert(all.length > 100);
  assert.deepEqual(
    all.filter((text) => !known.has(text) && !WITHOUT_SHAPE.some((start) => text.startsWith(start))),
    [],
    "use `coded!`, or src/text/decoders for an approval text, or test/decoder-exceptions.txt if it is never shown",
  );
});

test("every translation and exception belongs to a message", () => {
  const has = (words) => written.some((text) => text.includes(words));
  const isWritten = (pattern) => {
    const runs = withoutSlots(pattern).match(/[a-z][^{},:]*[a-z]/gi) ?? [];
    if (JOINED.test(pattern)) return runs.every((run) => has(run) || run.split(/\W+/).every(has));
    return runs.length === 0 || !pattern.includes(" ") || written.includes(withoutSlots(pattern));
  };
  assert.deepEqual(
    [
      ...shapes.map(([pattern]) => pattern).filter((one) => !isWritten(one)),
      ...WITHOUT_SHAPE.filter((one) => !has(one)),
    ],
    [],
  );
});

test("each message matches its own shape, and its translation shows each value once", () => {
  const SAMPLES = { id: "7", time: "2027-01-15T08:00:00.000Z", message: "some words", clause: "some words" };
  const sample = (pattern) =>
    pattern.replace(/\{(\w+)\??\}/g, (_, name) =>
      messages.rules[name] ? sample(messages.rules[name][0][0]) : (SAMPLES[name] ?? "x"),
    );
  const nested = new Set(shapes.flatMap(([pattern]) => pattern.match(/(?<=\{)\w+/g) ?? []));
  for (const [rule, all] of Object.entries(messages.rules))
    for (const [pattern, wording] of all) {
      const slots = (pattern.match(/\{\w+\??\}/g) ?? []).map((_, index) => `{${index}}`);
      assert.deepEqual((wording.match(/\{\d\}/g) ?? []).sort(), slots, wording);
      const rules = nested.has(rule) ? [rule] : MESSAGE_RULES;
      assert.equal(messages.match(rules, sample(pattern))?.shape[1], wording, pattern);
    }
});

test("nested messages are translated, and an unknown one stays in English", () => {
  for (const [text, expected] of [
    ["call 2 of a multicall: it is new", "多重调用中的调用 2：‹it is new›"],
    ["it is new", "‹it is new›"],
    [
      "call 2 of a multicall: contract call with selector 0x12345678",
      "多重调用中的调用 2：合约调用，函数选择器为 0x12345678",
    ],
    [
      "nodes do not decode instruction 1, Stake.Split. Instruction 1 sends 1.5 SOL from A to an unknown account. Instruction 2 deactivates B",
      "节点不解析指令 1（Stake.Split）。指令 1：将 1.5 SOL 从 A 转给 未知账户。指令 2：停用质押账户 B",
    ],
    [
      "instruction 1 calls the program P, which may do anything with its signers. Instruction 2 deactivates B",
      "指令 1 调用程序 P，它可以其签名者的名义做任何操作。指令 2：停用质押账户 B",
    ],
  ])
    assert.equal(chinese(text), expected);
});

test("a client's text in a message is never translated", () => {
  for (const memo of [
    "contract creation",
    "x, with the memo: y",
    "x. Instruction 1 deactivates B",
    "x, which the ABI of contract y has not",
  ]) {
    assert.equal(
      chinese(`VoteWitnessContract is not decoded, with the memo: ${memo}`),
      `VoteWitnessContract 未被解析，附言：«${memo}»`,
    );
    const unknown = `\`${memo}\` is new`;
    assert.equal(chinese(unknown), `‹${unknown}›`);
  }
});
