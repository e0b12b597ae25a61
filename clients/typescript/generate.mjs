// Generates src/gen from the node's own descriptor set and tables, so that the client cannot drift from them.

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  CodeGeneratorRequestSchema,
  CodeGeneratorResponseSchema,
  FileDescriptorSetSchema,
} from "@bufbuild/protobuf/wkt";

const protoFile = fromBinary(FileDescriptorSetSchema, readFileSync("../../proto/src/generated/tally.bin")).file;
const importsOf = Object.fromEntries(protoFile.map((file) => [file.name, file.dependency]));
const withImports = (name) => [name, ...importsOf[name].flatMap(withImports)];
const services = "activity audit content forward key node policy signing token wrap".split(" ");
const request = create(CodeGeneratorRequestSchema, {
  protoFile,
  fileToGenerate: [...new Set(services.flatMap((name) => withImports(`tally/v1/${name}.proto`)))],
  parameter: "target=ts,import_extension=js",
});
const input = toBinary(CodeGeneratorRequestSchema, request);
const { error, file } = fromBinary(
  CodeGeneratorResponseSchema,
  execFileSync("node_modules/.bin/protoc-gen-es", { input }),
);
if (error) throw new Error(error);
mkdirSync("src/gen/tally/v1", { recursive: true });
for (const { name, content } of file) writeFileSync(`src/gen/${name}`, content);
const reasons = readFileSync("../reasons.json", "utf8");
writeFileSync("src/gen/reasons.ts", `export const REASONS: Record<string, [string, boolean]> = ${reasons}`);
const ranges = readFileSync("../card-ranges.json", "utf8");
writeFileSync("src/gen/card-ranges.ts", `export const CARD_RANGES: [number, number, number, number][] = ${ranges}`);
