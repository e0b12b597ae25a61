// Fetches the proof that a request's signatures are in a node's audit log.

import { setTimeout as sleep } from "node:timers/promises";
import { fromBinary } from "@bufbuild/protobuf";
import { holds, lookupError, Refused, Unavailable, UsageError, WrongAnswer } from "./errors.js";
import type { GetProofResponse } from "./gen/tally/v1/audit_pb.js";
import { EnvelopeSchema } from "./gen/tally/v1/types_pb.js";
import { idBytes, preAuthentication } from "./intent.js";
import type { Nodes } from "./nodes.js";
import { decodeFields, equal, hex, sha256 } from "./wire.js";

/** The timeout of one call, in which a node may read its archive, and the pause between two passes over the nodes. */
const PROOF_MS = 20_000;
const POLL_MS = 1_000;

/** A checkpoint has at most 100 signatures, including the node's own. */
const COSIGNATURES_MAX = 99;

/** Field numbers of `Entry` and `CompletedBody` in entry.proto. */
const COMPLETED = 16;
const TENANT = 1;
const REQUEST_ID = 2;
const INTENT_DIGEST = 3;

/** A proof whose signatures are not verified yet. Store `text` as FILE and `intent` as FILE.intent, and run
 * `tally audit proof FILE`. */
export interface Proof {
  text: string;
  /** Only the requesting client and auditors receive it. */
  intent?: Uint8Array;
  cosignatures: number;
}

export interface ProofOptions {
  /** The number of log witnesses that must have cosigned. The default is 0. */
  cosignatures?: number;
  /** How long to keep asking while cosignatures are missing or nodes are unavailable. The default is 0. */
  waitMs?: number;
}

/** Orders errors, the most useful first. A node that is unreachable or too old may have what the others lack. */
function rank(error: Refused | WrongAnswer): number {
  if (!(error instanceof Refused)) return 2;
  return (
    { NOT_COSIGNED: 0, NO_PROOF: 4, REQUEST_NOT_FOUND: 5 }[error.exactReason] ?? (error instanceof Unavailable ? 1 : 3)
  );
}

function mostUseful(errors: (Refused | WrongAnswer)[]): Refused | WrongAnswer {
  const knowsNothing = (error: unknown): error is Refused =>
    error instanceof Refused && ["REQUEST_NOT_FOUND", "UNREACHABLE"].includes(error.reason);
  if (errors.every(knowsNothing)) return lookupError(errors);
  return errors.reduce((best, error) => (rank(error) < rank(best) ? error : best));
}

/** Whether the proof's log entry names this request, and the intent that came with it. */
function isAbout({ proof, intent }: GetProofResponse, tenant: string, requestId: Uint8Array): boolean {
  const [, entry = ""] = /^c2sp\.org\/tlog-proof@v1\nextra (\S+)\n/.exec(proof) ?? [];
  const completed = decodeFields(decodeFields(Buffer.from(entry, "base64")).parts[COMPLETED]?.[0]);
  const { payloadType, payload } = fromBinary(EnvelopeSchema, intent);
  const digest = sha256(preAuthentication(payloadType, payload));
  return (
    completed.text(TENANT) === tenant &&
    equal(completed.parts[REQUEST_ID]?.[0], requestId) &&
    (intent.length === 0 || equal(completed.parts[INTENT_DIGEST]?.[0], digest))
  );
}

export async function fetchProof(nodes: Nodes, id: string, options: ProofOptions): Promise<Proof> {
  const { cosignatures = 0, waitMs = 0, ...unknown } = options;
  const [misspelled] = Object.keys(unknown);
  if (misspelled) throw new UsageError(`unknown option \`${misspelled}\``);
  if (!(Number.isInteger(cosignatures) && cosignatures >= 0 && cosignatures <= COSIGNATURES_MAX && waitMs >= 0)) {
    throw new UsageError("`cosignatures` must be an integer from 0 to 99, and `waitMs` must not be negative");
  }
  const query = { tenant: nodes.profile.names.tenant, requestId: idBytes(id), minCosignatures: cosignatures };
  const deadline = performance.now() + waitMs;
  for (;;) {
    const errors: (Refused | WrongAnswer)[] = [];
    for (const link of nodes.links) {
      try {
        const response = await nodes.once(link, (service, call) => service.getProof(query, call), PROOF_MS);
        if (!holds(() => isAbout(response, query.tenant, query.requestId))) {
          throw new WrongAnswer(`${link.endpoint} returned a proof that is not about this request`);
        }
        const intent = response.intent.length > 0 ? response.intent : undefined;
        return { text: response.proof, intent, cosignatures: response.cosignatures };
      } catch (error) {
        if (!(error instanceof Refused || error instanceof WrongAnswer)) throw error;
        errors.push(error);
      }
    }
    const best = mostUseful(errors);
    best.requestId = hex(query.requestId);
    const remaining = deadline - performance.now();
    if (!(best instanceof Unavailable) || remaining <= 0) throw best;
    await sleep(Math.min(POLL_MS, remaining));
  }
}
