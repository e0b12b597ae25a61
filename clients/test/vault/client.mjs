// Makes one call with node-vault for each line of input. vault_callers.py describes the lines.

import { createInterface } from "node:readline";
import connect from "node-vault";

const vault = connect({ noCustomHTTPVerbs: true });

async function send({ verb, path, body, wrap_ttl }) {
  const requestOptions = { headers: wrap_ttl ? { "X-Vault-Wrap-TTL": wrap_ttl } : {} };
  const [, operation, name] = path.split("/");
  switch (verb) {
    case "status":
      return { data: { sealed: (await vault.status()).sealed || (await vault.health({ standbyok: true })).sealed } };
    case "login":
      return { data: { id: (await vault.tokenLookupSelf()).data.id } };
    case "write":
      return vault[`${operation}Data`]?.({ name, ...body, requestOptions }) ?? vault.write(path, body, requestOptions);
    default:
      return vault[verb](path);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const answer = await send(JSON.parse(line)).then(
    ({ data }) => ({ status: 200, data }),
    ({ response }) => ({ status: response.statusCode }),
  );
  process.stdout.write(`${JSON.stringify(answer)}\n`);
}
