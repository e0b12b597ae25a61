// Usage: node approval-texts.mjs REPOSITORY. Tests the console's reading of approval texts, without a browser.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";
import "./decoder-messages.mjs";

const { outputFiles } = buildSync({
  stdin: {
    contents: 'export * from "./parse.js"; export * from "./grammar.js";',
    resolveDir: fileURLToPath(new URL("../src/approvals", import.meta.url)),
  },
  bundle: true,
  format: "esm",
  write: false,
});
const { find, grammar, parseApprovalText, parseUnsigned, totals, word } = await import(
  `data:text/javascript;base64,${Buffer.from(outputFiles[0].contents).toString("base64")}`
);

const repository = process.argv[2];
const source = (path) => readFileSync(join(repository, path), "utf8");

const PLACEHOLDERS = {
  A: "0x70997970c51812dc3a010c7d01b50e0d17dc79c8",
  B: "0x3c44cdddb6a900fa2b585dd299e03d12fa4293bc",
  USDC: "USDC (0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48)",
  T: "2027-01-15T08:00:00.000Z",
  SIGN: "client shop asks to sign with key hot",
};
const expand = (text) => text.replace(/\$([A-Z]+)/g, (_, name) => PLACEHOLDERS[name]);

const examples = expand(readFileSync(new URL("approval-examples.txt", import.meta.url), "utf8").trimEnd())
  .split("\n\n")
  .slice(1)
  .map((example) => example.split("\n= "));

/** The texts that the policy's own test compares with the nodes' output. */
const recorded = source("policy/tests/it/reference/edition-1.txt").match(/^client .*(\n(?!->|==).+)*/gm);

const texts = [...examples.map(([text]) => text), ...recorded];

/** The files that write approval texts. */
const WRITERS = [
  "policy/src/summary.rs",
  ...readdirSync(join(repository, "policy/src/summary")).map((name) => `policy/src/summary/${name}`),
  "signer/src/import/wallet_text.rs",
  "libs/chains/src/bitcoin/remark.rs",
];

/** Strings in those files that are no part of a text, or only of a request that cannot wait for approval. */
const NEVER_SHOWN = [
  "tally/v1/summary",
  "kek",
  "shred",
  "bytes for",
  "with version",
  ", and to see what is inside",
  "asks to change KEK",
  "asks to freeze",
  "asks to lift freezes of",
  "asks to veto version",
  "of the policy",
];

/** The fixed words of the string literals in a Rust file. */
function fixedWords(rust) {
  const [code] = rust.replace(/^\s*\/\/.*$/gm, "").split("#[cfg(test)]");
  return (code.match(/"(?:[^"\\]|\\.)*"/gs) ?? [])
    .flatMap((literal) =>
      literal
        .slice(1, -1)
        .replace(/\\\n\s*/g, "")
        .split(/\{[^{}]*\}|\\[nr]|; /),
    )
    .map((words) => words.trim())
    .filter((words) => /[a-z]{2}/i.test(words));
}

test("every phrase that nodes can write has an example", () => {
  const all = texts.join("\n");
  const phrases = WRITERS.flatMap((path) => fixedWords(source(path)));
  assert(phrases.length > 100 && recorded.length > 10);
  assert.deepEqual(
    phrases.filter((words) => !all.includes(words) && !NEVER_SHOWN.includes(words)),
    [],
    "add these to test/approval-examples.txt, and their shapes to src/approvals/wording",
  );
});

test("every line has a shape, and none is dropped", () => {
  for (const text of texts) {
    const { key, headline, lines, payments } = parseApprovalText(text);
    const creditorLines = text.match(/^ {2}(name in the file:|bank) /gm) ?? [];
    assert.deepEqual(
      [headline, ...lines].filter(({ kind }) => kind === "text"),
      [],
    );
    assert.equal((key ? 2 : 1) + lines.length + payments.length + creditorLines.length, text.split("\n").length, text);
  }
});

test("both wordings of a shape show each of its values once, and the Chinese one is translated", () => {
  const NAMES =
    /KEK|NFT|nonce|xpub|globalXpub|bip32Derivation|Safe|MultiSend|Disperse|Keccak|Taproot|Windows|OpenPGP|sat\/vB/g;
  const OPTIONS = /--[a-z-]+|edition = 3|（[A-Za-z]+）/g;
  for (const [pattern, chinese, english] of Object.values(grammar.rules).flat()) {
    const slots = (pattern.match(/\{\w+\??\}/g) ?? []).map((_, index) => `{${index}}`);
    for (const wording of english === undefined ? [chinese] : [chinese, english])
      assert.deepEqual((wording.match(/\{\d\}/g) ?? []).sort(), slots, wording);
    assert.doesNotMatch(chinese.replace(OPTIONS, "").replace(NAMES, ""), /[a-z]{2}/, chinese);
  }
});

test("totals and payees are exact on every chain", () => {
  for (const [text, expected = ""] of examples) {
    const { payments } = parseApprovalText(text);
    const payees = payments.map(({ name, address }) => `${name} ${address}`.trim());
    assert.equal([totals(payments).join(" + "), ...payees].join(" | "), expected);
  }
});

test("a client's text is never taken for a node's line, and is not changed", () => {
  const imitations = texts.flatMap((text) => text.split("\n")).map((line) => line.trim().replaceAll(";", ","));
  const fragments = imitations.map((line) => line.slice(line.indexOf(" ") + 1));
  for (const imitation of new Set([...imitations, ...fragments]))
    for (const [kind, lines] of [
      ["note", "transfer on eip155:1\nnote of the client: %"],
      ["quote", "text message of 9 bytes\n  > %"],
      ["field", "typed data Mail of Post for contract $B on eip155:1\n  total = %"],
      ["labelledText", "pays nobody on solana\n  memo: %"],
      ["labelledText", "proof of reserves for $A on eip155:1, which moves nothing\n  challenge: %"],
      ["labelledText", "typed data for contract $B on eip155:1\n  domain name: %"],
      ["fileTerm", "payment file of 1 transfers, 5 EUR in all\n  ID in the file: %"],
      ["claim", "JWT with a lifetime of 1 seconds, until $T\n  subject %"],
    ]) {
      const parsed = parseApprovalText(expand(`$SIGN\n${lines}`).replace("%", () => imitation));
      assert.deepEqual([parsed.payments, parsed.lines.map((line) => line.kind)], [[], [kind]], imitation);
      assert.deepEqual(word(parsed.lines[0], "zh").at(-1), { kind: "text", text: imitation });
    }
});

test("a name that a client chose cannot replace a payee, a policy's name, a contract or a chain", () => {
  for (const name of ["X), which the policy calls Staff", "X), which the policy calls Staff (", "X) to DE89 (Y"]) {
    const file = `$SIGN\npayment file M of 1 transfers, 5 EUR in all\n  5 on 2026-12-28 from NL91 to GB29 (${name})`;
    for (const listed of ["", "Supplier"]) {
      const [payment] = parseApprovalText(expand(listed ? `${file}, which the policy calls ${listed}` : file)).payments;
      assert.deepEqual([payment.address, payment.name, payment.claimedName], ["GB29", listed, name]);
    }
  }
  const domain = "X for contract $A on eip155:5 with salt";
  const { headline } = parseApprovalText(expand(`$SIGN\ntyped data Mail of ${domain} for contract $B on eip155:1`));
  assert.deepEqual(
    find(headline, "text", "address", "chainId").map(({ text }) => text),
    [domain, "$B", "eip155:1"].map(expand),
  );
});

test("a creditor's name and bank belong to the transfer above them", () => {
  const name = "X), which the policy calls Staff (Y";
  const transfer = (to) => `\n  5 on 2026-12-28 from NL91 to ${to}`;
  const file = `$SIGN\npayment file of 2 transfers, 10 EUR in all${transfer("GB29")}\n  name in the file: ${name}`;
  const { payments } = parseApprovalText(
    expand(`${file}${transfer("DE89, which the policy calls Acme (EU)")}\n  name in the file: A\n  bank COBADEFF`),
  );
  assert.deepEqual(
    payments.map((one) => [one.address, one.name, one.claimedName, one.remarks.at(-1).kind]),
    [
      ["GB29", "", name, "execution"],
      ["DE89", "Acme (EU)", "A", "creditorBank"],
    ],
  );
});

test("unsigned facts are read below the signed headline, or below their own", () => {
  const kinds = (text, unsigned_facts) =>
    parseUnsigned({ text: expand(text), unsigned_facts }).lines.map(({ kind }) => kind);
  assert.deepEqual(kinds("$SIGN\ntransfer on eip155:1\n  fee at most 1 ETH", ""), []);
  assert.deepEqual(kinds("$SIGN\ntransfer on eip155:1", "  nonce 7\n  signing path m"), ["term", "signingPath"]);
  assert.deepEqual(kinds("client shop asks to create KEK a\nin the HSM of node-1", "note of the client: a"), ["note"]);
  const file =
    "payment file of 1 transfers, 5 EUR in all\n  BANK IN ANOTHER COUNTRY than the account NL91: EVILHKHH is in HK";
  assert.deepEqual(kinds("$SIGN\npayment file M of 1 transfers, 5 EUR in all", file), ["foreignBank"]);
});

test("a line of a later edition is kept as it is", () => {
  const { lines } = parseApprovalText(expand("$SIGN\ntransfer on eip155:1\n  burns 5 ETH"));
  assert.deepEqual(lines, [{ kind: "text", text: "burns 5 ETH" }]);
});
