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

/** The string literals of a Rust file, without those in its comments and tests. */
export function literals(path) {
  const rust = readFileSync(join(repository, path), "utf8");
  const [code] = rust.replace(/^\s*\/\/.*$|'\\?"'/gm, "").split(/#\[cfg\(test\)\]\s*mod \w+ \{/);
  const unescaped = (literal) =>
    literal
      .slice(1, -1)
      .replace(/\\\n\s*/g, "")
      .replaceAll('\\"', '"');
  return (code.match(/"(?:[^"\\]|\\.)*"/gs) ?? []).map(unescaped);
}
