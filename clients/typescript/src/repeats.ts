// Checks a forward's `repeats` as far as a lookup allows, because nodes of 0.3.0 ignore `repeats_check`.

import { fromBinary } from "@bufbuild/protobuf";
import { parseArgument, UsageError } from "./errors.js";
import { type ForwardRequest, RepeatsCheck } from "./gen/tally/v1/forward_pb.js";
import { IntentBodySchema } from "./gen/tally/v1/types_pb.js";
import type { Nodes } from "./nodes.js";
import { findRequest, type Request } from "./requests.js";
import { hasReason } from "./sender.js";
import { decodeFields, hex } from "./wire.js";

/** The field numbers of `ExactContent.content` and `ForwardBody.repeats` in content.proto. */
const CONTENT = 2;
const REPEATS = 6;

const NOT_SENT =
  "`repeats` must name a forward that was sent in this token domain, and is not archived. " +
  "Compare the ID with your records, and set `skipRepeatsCheck` only if a restore has lost that forward";

export async function checkRepeats(nodes: Nodes, request: ForwardRequest): Promise<void> {
  const { key, requestId, repeats } = parseArgument("`request` is not a signed forward", () => readIntent(request));
  if (!repeats || request.repeatsCheck === RepeatsCheck.SKIPPED) return;
  const earlier = await completed(nodes, repeats);
  if (earlier?.action === "forward" && earlier.key === key) return;
  // Once this forward is sent, the call only fetches its outcome, which an error here would hide.
  if (!(await completed(nodes, requestId))) throw new UsageError(NOT_SENT);
}

function readIntent({ intent }: ForwardRequest) {
  const { key, requestId, content } = fromBinary(IntentBodySchema, intent?.payload ?? new Uint8Array());
  const body = decodeFields(decodeFields(content).parts[CONTENT]?.[0]);
  return { key, requestId, repeats: body.parts[REPEATS]?.[0] };
}

async function completed(nodes: Nodes, id: Uint8Array): Promise<Request | undefined> {
  try {
    const status = await findRequest(nodes, hex(id));
    return status.state === "completed" ? status : undefined;
  } catch (error) {
    if (hasReason(error, "REQUEST_NOT_FOUND")) return undefined;
    throw error;
  }
}
