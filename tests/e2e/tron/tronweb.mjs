// Builds, signs and verifies transactions with TronWeb, offline. Standard input is a JSON list of [operation, argument],
// and standard output is the list of results.

import { readFileSync } from "node:fs";
import { TronWeb, Trx, utils } from "tronweb";

const tronWeb = new TronWeb({ fullHost: "http://offline.invalid" });
for (const provider of [tronWeb.fullNode, tronWeb.solidityNode, tronWeb.eventServer]) {
  provider.request = (path) => Promise.reject(new Error(`TronWeb asked a Tron node for ${path}`));
}
const builder = tronWeb.transactionBuilder;

const operations = {
  async build({ method, args, memo }) {
    const built = await builder[method](...args);
    const transaction = built.transaction ?? built;
    return memo ? builder.addUpdateData(transaction, memo, "utf8", { txLocal: true }) : transaction;
  },

  sign({ transaction, key }) {
    return utils.crypto.signTransaction(key, transaction).signature[0];
  },

  // `ecRecover` throws unless `raw_data`, `raw_data_hex` and `txID` agree.
  verify(signed) {
    const message = utils.transaction.txJsonToPb(signed);
    message.addSignature(Buffer.from(signed.signature[0], "hex"));
    return { signer: Trx.ecRecover(signed), protobuf: Buffer.from(message.serializeBinary()).toString("hex") };
  },
};

const results = [];
for (const [operation, argument] of JSON.parse(readFileSync(0, "utf8"))) {
  results.push(await operations[operation](argument));
}
process.stdout.write(JSON.stringify(results));
