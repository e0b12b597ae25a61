// Tests the form's pure functions. Each input is spelled at random from a known value, which the form must read back.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";

// Older versions of Node.js would take the file for CommonJS.
const { findBrand, formatExpiry, formatNumber, hasWrongLength, readExpiry, readNumber } = await import(
  `data:text/javascript;base64,${readFileSync("input.js", "base64")}`
);

let seed = 20_310_401;
function below(end) {
  seed = (seed * 48_271) % 2_147_483_647;
  return seed % end;
}
const pick = (choices) => choices[below(choices.length)];
const randomText = (alphabet, length) => Array.from({ length }, () => pick(alphabet)).join("");

const SCRIPTS = ["latn", "latn", "arab", "arabext", "thai", "fullwide"].map(
  (numberingSystem) => new Intl.NumberFormat("en", { numberingSystem }),
);
const JUNK = ["O", "l", "e", "*", "•", "²", "½", "①", "+", "😀"];

function inAnyScript(text) {
  const script = pick(SCRIPTS);
  return pick(["", "", " ", "\u200e", "\ufeff"]) + text.replace(/\d/g, script.format) + pick(["", "", "\t", "\u202c"]);
}

function withJunk(text) {
  const at = below(text.length + 1);
  return text.slice(0, at) + pick(JUNK) + text.slice(at);
}

/** A field's content after the text was filled in without an event, pasted, and typed. */
const entered = (text, format) => [text, format(text), [...text].reduce((value, key) => format(value + key), "")];

function isCardNumber(digits) {
  let sum = 0;
  for (const [index, digit] of [...digits.padStart(30, "0")].entries())
    sum += Number(index % 2 ? digit : "0246813579"[digit]);
  return sum % 10 === 0 && digits.length >= 12 && digits.length <= 19 && digits[0] !== "0";
}

function checkNumber() {
  const digits = randomText("0123456789", 10 + below(13));
  const text = inAnyScript(digits.match(/.{1,4}/g).join(pick(["", " ", "-", ".", "\u00a0", " – ", "\u3000", "ー"])));
  for (const value of entered(text, formatNumber))
    assert.equal(readNumber(value), isCardNumber(digits) ? digits : "", text);
  for (const value of entered(withJunk(text), formatNumber)) assert.equal(readNumber(value), "", value);
  const withCode = `${pick(["4242424242424242", "3782 822463 10005"])} ${randomText("0123456789", 3)}`;
  assert.equal(readNumber(formatNumber(withCode)), "", withCode);
}

function checkExpiry() {
  const month = below(15);
  const mm = `${month}`.padStart(2, "0");
  const yy = 25 + below(75);
  const slash = pick(["/", " / ", "-", ".", " ", "／"]);
  const spellings = [
    `${pick([month, mm])}${slash}${pick(["", "20"])}${yy}`,
    `${mm}${pick(["", "20"])}${yy}`,
    `20${yy}${slash}${pick([month, mm])}`,
    `20${yy}${mm}`,
    `20${yy}-${mm}-${10 + below(19)}`,
    `20${yy}年${month}月`,
  ];
  const text = inAnyScript(pick(spellings));
  const expected = month >= 1 && month <= 12 ? `20${yy}-${mm}` : "";
  for (const value of entered(text, formatExpiry)) assert.equal(readExpiry(value), expected, text);
  for (const unclear of [withJunk(text), `${mm}/05/20${yy}`, `${mm}/20/${yy}`, `${mm}/${yy}1`, `${mm}/19${yy}`]) {
    for (const value of entered(unclear, formatExpiry)) assert.equal(readExpiry(value), "", unclear);
  }
}

function checkFormatsChangeOnlySeparators() {
  const text = randomText([..."00112234789 /-", pick(JUNK)], below(26));
  for (const value of [...entered(text, formatNumber), ...entered(text, formatExpiry)]) {
    assert.equal(value.replace(/[ /-]/g, ""), text.replace(/[ /-]/g, ""));
  }
}

function checkLengths(table) {
  const all = [12, 13, 14, 15, 16, 17, 18, 19];
  const accepted = (prefix) => all.filter((length) => !hasWrongLength(table, prefix.padEnd(length, "0")));
  assert.deepEqual(accepted("424242"), [13, 16, 18, 19]);
  assert.deepEqual(["555555", "222100", "378282"].map(accepted), [[16], [16], [15]]);
  // Maestro inside Visa's range, Discover, and an unknown brand.
  for (const prefix of ["493698", "601111", "979200"]) assert.deepEqual(accepted(prefix), all, prefix);
}

/** `table` is what the collector serves. brands.json has the node's answers. */
export function checkInputs(table) {
  for (let round = 0; round < 5000; round++) {
    checkNumber();
    checkExpiry();
    checkFormatsChangeOnlySeparators();
  }
  checkLengths(table);
  assert.deepEqual(["431", "131", "123", "2031"].map(readExpiry), ["2031-04", "2031-01", "", ""]);
  for (const [number, brand] of JSON.parse(readFileSync("brands.json"))) {
    assert.equal(findBrand(table, number, true)?.brand ?? "unknown", brand, number);
  }
}
