// Reads the strings of the Rust sources, for the tests that compare the console's translations with them.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** These tests take the repository's path as their argument. */
const repository = process.argv[2];

/** The paths of the Rust files below a folder, without the files of tests. */
export const rustFiles = (folder) =>
  readdirSync(join(repository, folder), { recursive: true })
    .filter((name) => name.endsWith(".rs") && !name.endsWith("tests.rs"))
    .map((name) => `${folder}/${name}`);

const STRING = /"(?:[^"\\]|\\.)*"/gs;
const MACRO = new RegExp(`\\b(?:coded|phrase)!\\(\\s*"([^"]*)",\\s*(${STRING.source})`, "gs");
const DERIVE = /#\[derive\([^)]*\bCoded\b.*?(enum|struct) (\w+)(?:\(.*?\);|.*?\n\})/gs;
const ERROR = new RegExp(`#\\[error\\(\\s*(${STRING.source}).*?\\)\\]\\s*(\\w+)`, "gs");

/** A Rust file without its comments, its tests and the reasons for lint exceptions. */
const source = (path) =>
  readFileSync(join(repository, path), "utf8")
    .replace(/^\s*\/\/.*$|'\\?"'|, reason = "[^"]*"/gm, "")
    .split(/#\[cfg\(test\)\]\s*mod \w+ \{/)[0];

const unescaped = (literal) =>
  literal
    .slice(1, -1)
    .replace(/\\\n\s*/g, "")
    .replaceAll('\\"', '"');

/** The string literals of a Rust file, without the messages that have a code. */
export const literals = (path) =>
  (source(path).replace(DERIVE, "").replace(MACRO, "").match(STRING) ?? []).map(unescaped);

/** The code and the format string of each message that the macros of libs/text-macros make in a Rust file. */
export function codedMessages(path) {
  const rust = source(path);
  const written = [...rust.matchAll(MACRO)].map(([, code, format]) => [code, format]);
  const derived = [...rust.matchAll(DERIVE)].flatMap(([item, kind, type]) =>
    [...item.matchAll(ERROR)].map(([, format, variant]) => [kind === "enum" ? `${type}.${variant}` : type, format]),
  );
  return [...written, ...derived]
    .map(([code, format]) => [code, unescaped(format).replaceAll("{0", "{value")])
    .filter(([, format]) => !/^\{[^{}]*\}$/.test(format));
}
