// Replaces a client's TLS identity while it runs. The checks match the Rust client's.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { holds, UsageError } from "./errors.js";
import { Nodes, READ_MS } from "./nodes.js";
import type { Profile, Tls } from "./profile.js";
import { POLL_MS } from "./sender.js";

/** Refused files are reported only if they still fail after this time. A key and its certificate change one by one. */
const SETTLE_MS = 3_000;

const NOT_ACCEPTED =
  "too few nodes accept the new `ca`, `cert` and `key`; " +
  "check that they belong to this cluster, that the roster has the key, and that the nodes are running";

export async function reloadCertificates(nodes: Nodes): Promise<boolean> {
  const tls = nodes.profile.readTls();
  if (isDeepStrictEqual(tls, nodes.tls)) return false;
  check(nodes.profile, tls);
  const renewed = new Nodes(nodes.profile, tls);
  const accepting = await countAccepting(renewed);
  if (accepting === 0 || accepting < (await countAccepting(nodes))) {
    renewed.close();
    throw new UsageError(NOT_ACCEPTED);
  }
  nodes.adopt(renewed);
  return true;
}

export async function watchCertificates(nodes: Nodes, report: (error?: Error) => void): Promise<void> {
  const { closed } = nodes;
  const again = async () => {
    await sleep(SETTLE_MS, undefined, { ref: false });
    return !closed.aborted && reloadCertificates(nodes);
  };
  let failure: Error | undefined;
  while (!closed.aborted) {
    try {
      if (await reloadCertificates(nodes).catch(again)) report();
      failure = undefined;
    } catch (error) {
      const reported = failure?.message;
      failure = error as Error;
      if (failure.message !== reported) report(failure);
    }
    await sleep(POLL_MS, undefined, { ref: false });
  }
}

function check({ names }: Profile, { ca, cert, key }: Tls): void {
  if (!holds(() => Boolean(new X509Certificate(ca) && new X509Certificate(cert) && createPrivateKey(key)))) {
    throw new UsageError("the new `ca`, `cert` and `key` must be unencrypted PEM, saved as ASCII or UTF-8");
  }
  const certificate = new X509Certificate(cert);
  if (!certificate.checkPrivateKey(createPrivateKey(key))) throw new UsageError("the new `key` does not match `cert`");
  if (Date.now() < Date.parse(certificate.validFrom) || Date.parse(certificate.validTo) <= Date.now()) {
    throw new UsageError("the new `cert` has expired, or is not valid yet");
  }
  const name = `spiffe://${names.cluster}/client/${names.client}`;
  if (!certificate.subjectAltName?.split(", ").includes(`URI:${name}`)) {
    throw new UsageError(`the new \`cert\` is not for ${name}; a change of client needs a restart`);
  }
}

async function countAccepting(nodes: Nodes): Promise<number> {
  const calls = nodes.links.map((link) => nodes.once(link, (service, call) => service.getStatus({}, call), READ_MS));
  return (await Promise.allSettled(calls)).filter(({ status }) => status === "fulfilled").length;
}
