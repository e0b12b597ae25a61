// Reads files outside the console's folder. The gate runs the tests from a copy of that folder, and names the original.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = process.env.TALLY_REPOSITORY ?? fileURLToPath(new URL("../../..", import.meta.url));

/** The text of a file, by its path from the repository's root. */
export const source = (path) => readFileSync(join(ROOT, path), "utf8");
