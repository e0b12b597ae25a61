// The systems outside the cluster that the test data needs: an EVM chain and a card processor, both on loopback.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:https";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";

/** Runs `use` with the URL of an anvil chain on which `balances` has each address's wei and units of `token`. */
export async function withChain(token, balances, use) {
  const options = ["--chain-id", "1", "--port", "0", "--accounts", "1"];
  const anvil = spawn(process.env.ANVIL ?? "anvil", options, { stdio: ["ignore", "pipe", "inherit"] });
  await once(anvil, "spawn");
  try {
    const url = await new Promise((resolve, reject) => {
      anvil.on("exit", () => reject(new Error("anvil has exited")));
      createInterface(anvil.stdout).on("line", (line) => {
        if (line.startsWith("Listening on ")) resolve(`http://${line.split(" ").at(-1)}`);
      });
    });
    const rpc = async (method, ...params) => {
      const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
      const response = await fetch(url, { method: "POST", headers: { "content-type": "application/json" }, body });
      const { error } = await response.json();
      if (error) throw new Error(`${method}: ${error.message}`);
    };
    const word = (value) => `0x${BigInt(value).toString(16).padStart(64, "0")}`;
    // The token answers every call with the storage slot that its argument names. `decimals()` thus reads slot 0.
    await rpc("anvil_setCode", token, "0x6004355460005260206000f3");
    await rpc("anvil_setStorageAt", token, word(0), word(6));
    for (const [address, [wei, units]] of Object.entries(balances)) {
      await rpc("anvil_setBalance", address, `0x${wei.toString(16)}`);
      await rpc("anvil_setStorageAt", token, word(address), word(units));
    }
    await rpc("anvil_mine", 3);
    return await use(url);
  } finally {
    anvil.kill();
  }
}

/**
 * Starts a card processor, and returns its port. It approves every charge, but hangs up on an amount that begins with
 * 13. On other paths it is unavailable, and so stands in for an event sink that fails. It keeps no process alive.
 */
export async function startProcessor(cert, key) {
  const server = createServer({ cert, key }, async (request, response) => {
    const body = await text(request).catch(() => null);
    if (body === null || /"amount": ?"?13/.test(body)) return request.socket.destroy();
    response.writeHead(request.url === "/payments" ? 200 : 503, {
      "content-type": "application/json",
      connection: "close",
    });
    response.end('{"id": "ch_1", "status": "succeeded"}');
  });
  await once(server.unref().listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}
