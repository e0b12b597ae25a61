// The client's identity and node endpoints, from the same profile.toml that `tally` reads.

import { closeSync, existsSync, fstatSync, openSync, readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parse, type TomlError } from "smol-toml";
import { UsageError } from "./errors.js";
import { callbackKey, type IntentKey, type IntentSigner, localKey } from "./intent-key.js";

const STRING_FIELDS = ["tenant", "client", "cluster", "ca", "cert", "key", "intent_key"];

/** `ca`, `cert` and `key` are PEM. `intentKey` is the content of a file from `tally keyfile new`, or a signer. */
export interface Settings {
  tenant: string;
  client: string;
  cluster: string;
  endpoints: string[];
  ca: string;
  cert: string;
  key: string;
  intentKey: string | IntentSigner;
}

export type Tls = ReturnType<Profile["tls"]>;

/** A client profile. Keys are stored in private fields, so logging a profile does not reveal them. */
export class Profile {
  readonly names: { tenant: string; client: string; cluster: string };
  readonly endpoints: string[];
  /** The public intent key, in roster format. */
  readonly keyId: string;
  readonly #tls: { ca: string; cert: string; key: string };
  readonly #intentKey: IntentKey;
  #readFile?: (name: string) => string;

  constructor({ tenant, client, cluster, endpoints, ca, cert, key, intentKey }: Settings) {
    for (const [name, value] of Object.entries({ tenant, client, cluster })) {
      if (!/^[!-~]+$/.test(value)) throw new UsageError(`\`${name}\` must be an ASCII name from roster.toml`);
    }
    if (!Array.isArray(endpoints) || !endpoints.length || !endpoints.every((url) => `${url}`.startsWith("https://"))) {
      throw new UsageError('`endpoints` must be a list of URLs such as "https://127.0.0.1:7101"');
    }
    this.#intentKey = typeof intentKey === "string" ? localKey(intentKey) : callbackKey(intentKey);
    this.keyId = this.#intentKey.id;
    [this.names, this.endpoints, this.#tls] = [{ tenant, client, cluster }, [...endpoints], { ca, cert, key }];
  }

  /** Reads a profile. The path defaults to TALLY_PROFILE, then to client/profile.toml. `intentSigner` signs in place of
   * the profile's `intent_key`. */
  static load(
    given: string | undefined = process.env.TALLY_PROFILE,
    options: { intentSigner?: IntentSigner } = {},
  ): Profile {
    const path = given || "client/profile.toml";
    if (!given && !existsSync(path)) {
      throw new UsageError(`cannot read ${path}; set TALLY_PROFILE to the path of the client's profile`);
    }
    const source = read(path, false);
    let table: Record<string, unknown>;
    try {
      table = parse(source);
    } catch (error) {
      const { line, column, message } = error as TomlError;
      throw new UsageError(`${path}:${line}:${column}: ${message.split("\n")[0]}`);
    }
    const unknown = Object.keys(table).find((name) => name !== "endpoints" && !STRING_FIELDS.includes(name));
    if (unknown) throw new UsageError(`${path}: unknown field \`${unknown}\``);
    const text = (name: string): string => {
      const value = table[name];
      if (typeof value !== "string") throw new UsageError(`${path}: \`${name}\` is missing or is not a string`);
      return value;
    };
    const folder = resolve(dirname(path));
    const file = (name: string) => read(resolve(folder, text(name)), name.endsWith("key"));
    const profile = new Profile({
      tenant: text("tenant"),
      client: text("client"),
      cluster: text("cluster"),
      endpoints: table.endpoints as string[],
      ca: file("ca"),
      cert: file("cert"),
      key: file("key"),
      intentKey: options.intentSigner ?? file("intent_key"),
    });
    profile.#readFile = file;
    return profile;
  }

  tls = () => ({ ...this.#tls, minVersion: "TLSv1.3" as const });

  /** Like `tls`, with the present content of the files. */
  readTls(): Tls {
    const file = this.#readFile;
    if (!file) throw new UsageError("only a profile from `Profile.load` has certificates to reload");
    return { ...this.tls(), ca: file("ca"), cert: file("cert"), key: file("key") };
  }

  sign(message: Uint8Array): Uint8Array {
    return this.#intentKey.sign(message);
  }

  /** Like `sign`, but also works with an `IntentSigner`. */
  async signAsync(message: Uint8Array): Promise<Uint8Array> {
    // A subclass may override `sign`.
    return this.#intentKey.signAsync?.(message) ?? this.sign(message);
  }
}

function read(path: string, isSecret: boolean): string {
  let file: number | undefined;
  try {
    file = openSync(path, "r");
    const { mode: rawMode, uid } = fstatSync(file);
    const mode = (rawMode & 0o7777).toString(8).padStart(4, "0");
    // systemd credentials and Kubernetes secrets are owned by root, with mode 0440.
    const isPrivate = ["0400", "0600"].includes(mode) || (mode === "0440" && uid === 0) || process.platform === "win32";
    if (isSecret && !isPrivate) {
      throw new UsageError(`${path} holds a private key but has mode ${mode}; run: chmod 0400 ${path}`);
    }
    return new TextDecoder("utf-8", { fatal: true }).decode(readFileSync(file));
  } catch (error) {
    throw error instanceof UsageError ? error : new UsageError(`cannot read ${path}: ${(error as Error).message}`);
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
