// Writes src/gen from the node's own descriptor set and table of reasons, so that neither can be out of date.

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import {
  CodeGeneratorRequestSchema,
  CodeGeneratorResponseSchema,
  FileDescriptorSetSchema,
} from "@bufbuild/protobuf/wkt";

const request = create(CodeGeneratorRequestSchema, {
  protoFile: fromBinary(FileDescriptorSetSchema, readFileSync("../../proto/src/generated/tally.bin")).file,
  fileToGenerate: ["types", "approval", "signing"].map((name) => `tally/v1/${name}.proto`),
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
