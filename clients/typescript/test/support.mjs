// The test cluster, and scripted nodes that can pass a call on to it.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { after } from "node:test";
import { Code, ConnectError } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import * as tally from "@tigertally/client";

/** Imports a module that the package does not export. */
export const internal = (path) => import(new URL(path, import.meta.resolve("@tigertally/client")));

const [{ Nodes }, { encodeFields }] = await Promise.all(["nodes.js", "wire.js"].map(internal));
const SERVICES = {
  activity: "Activity",
  signing: "Signing",
  audit: "Audit",
  key: "Key",
  wrap: "KeyWrap",
  token: "Token",
  forward: "Forward",
  node: "Node",
  content: "Content",
};
const services = await Promise.all(
  Object.entries(SERVICES).map(
    async ([file, name]) => (await internal(`gen/tally/v1/${file}_pb.js`))[`${name}Service`],
  ),
);

export const fixture = JSON.parse(process.env.FIXTURE);
export const client = tally.Client.fromProfile();
export const bytes = (hex) => Buffer.from(hex, "hex");
export const hex = (data) => Buffer.from(data).toString("hex");

/** The machine may be busy. */
export const PATIENT = { timeoutMs: 180_000 };

const cluster = new Nodes(client.profile);
const read = (path) => readFileSync(`${fixture.cluster}/${path}`, "utf8");
const opened = [client, cluster];
after(() => {
  for (const one of opened) one.close();
});

export const profile = (overrides) =>
  new tally.Profile({
    ...client.profile.names,
    ...client.profile.tls(),
    endpoints: client.profile.endpoints,
    intentKey: read("client/intent.key"),
    ...overrides,
  });

/** An error as a node sends it. */
export function refusal(reason, metadata = {}) {
  const entries = Object.entries(metadata).map((pair) => encodeFields("", "", encodeFields(...pair)));
  const error = new ConnectError("scripted", Code.FailedPrecondition);
  error.details = [{ type: "google.rpc.ErrorInfo", value: Buffer.concat([encodeFields(reason, "tally"), ...entries]) }];
  return error;
}

/** Starts a node with these methods, and returns its endpoint. `disconnect` breaks its connections. */
export async function startNode(methods) {
  const routes = (router) => {
    for (const service of services) router.service(service, methods);
  };
  const tls = { key: read("node-1/node.key"), cert: read("node-1/node.pem"), ca: read("ca.pem"), requestCert: true };
  const [server, sockets] = [createSecureServer(tls, connectNodeAdapter({ routes })), []];
  await once(server.on("connection", (socket) => sockets.push(socket)).listen(0, "127.0.0.1"), "listening");
  const disconnect = () => {
    for (const socket of sockets.splice(0)) socket.destroy();
  };
  opened.push({ close: () => server.close() && disconnect() });
  return { endpoint: `https://127.0.0.1:${server.address().port}`, disconnect };
}

export function clientOf(...nodes) {
  const custom = new tally.Client(profile({ endpoints: nodes.map(({ endpoint }) => endpoint) }));
  opened.unshift(custom);
  return custom;
}

/** A client of scripted nodes, one for each argument. */
export const scripted = async (...nodes) => clientOf(...(await Promise.all(nodes.map(startNode))));

/** Makes a call through a node that passes it on to the cluster. Returns the call's result. `replay` repeats the call
 * against an altered copy of the cluster's response, and `rejects` also expects `WrongAnswer`. */
export async function record(method, call) {
  let [response, alter] = [undefined, () => {}];
  const custom = await scripted({
    async [method](request) {
      response ??= await cluster.call("", (service, options) => service[method](request, options), PATIENT.timeoutMs);
      const copy = structuredClone(response);
      alter(copy);
      return copy;
    },
  });
  const result = await call(custom);
  const replay = (change, again = call) => {
    alter = change;
    return again(custom);
  };
  const rejects = (what, change, again) => assert.rejects(replay(change, again), tally.WrongAnswer, what);
  return { result, replay, rejects };
}

/** Changes one bit. */
export function flip(data, at = -1) {
  data[at < 0 ? data.length + at : at] ^= 1;
}
