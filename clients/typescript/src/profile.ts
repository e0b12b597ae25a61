// The client's identity and node endpoints, from the same profile.toml that `tally` reads.

import { createECDH, createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import { closeSync, existsSync, fstatSync, openSync, readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parse, type TomlError } from "smol-toml";
import { UsageError } from "./errors.js";

/** The order of P-256 (FIPS 186-5). Nodes accept only low-s signatures. */
const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/** The PKCS #8 prefixes that precede a 32-byte private key (RFC 8410, RFC 5915). */
const PKCS8 = {
  ed25519: "302e020100300506032b657004220420",
  p256: "3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420",
};

const STRING_FIELDS = ["tenant", "client", "cluster", "ca", "cert", "key", "intent_key"];

/** `ca`, `cert` and `key` are PEM. `intentKey` is the content of a file from `tally keyfile new`. */
export interface Settings {
  tenant: string;
  client: string;
  cluster: string;
  endpoints: string[];
  ca: string;
  cert: string;
  key: string;
  intentKey: string;
}

/** A client profile. Keys are stored in private fields, so logging a profile does not reveal them. */
export class Profile {
  readonly names: { tenant: string; client: string; cluster: string };
  readonly endpoints: string[];
  /** The public intent key, in roster format. */
  readonly keyId: string;
  readonly #tls: { ca: string; cert: string; key: string };
  readonly #intentKey: KeyObject;

  constructor({ tenant, client, cluster, endpoints, ca, cert, key, intentKey }: Settings) {
    for (const [name, value] of Object.entries({ tenant, client, cluster })) {
      if (!/^[!-~]+$/.test(value)) throw new UsageError(`\`${name}\` must be an ASCII name from roster.toml`);
    }
    if (!Array.isArray(endpoints) || !endpoints.length || !endpoints.every((url) => `${url}`.startsWith("https://"))) {
      throw new UsageError('`endpoints` must be a list of URLs such as "https://127.0.0.1:7101"');
    }
    const [, kind, digits] = /^(ed25519|p256):([0-9a-fA-F]{64})$/.exec(intentKey.trim()) ?? [];
    if (!digits) throw new UsageError("`intent_key` must hold one line: `ed25519:` or `p256:` and 64 hex digits");
    const der = Buffer.from(PKCS8[kind as keyof typeof PKCS8] + digits, "hex");
    this.#intentKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
    if (kind === "p256") {
      const curve = createECDH("prime256v1");
      curve.setPrivateKey(digits, "hex");
      this.keyId = `p256:${curve.getPublicKey("hex", "compressed")}`;
    } else {
      const { x = "" } = createPublicKey(this.#intentKey).export({ format: "jwk" });
      this.keyId = `ed25519:${Buffer.from(x, "base64url").toString("hex")}`;
    }
    [this.names, this.endpoints, this.#tls] = [{ tenant, client, cluster }, [...endpoints], { ca, cert, key }];
  }

  /** Reads a profile. The path defaults to TALLY_PROFILE, then to client/profile.toml. */
  static load(given: string | undefined = process.env.TALLY_PROFILE): Profile {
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
    const file = (name: string) => read(resolve(dirname(path), text(name)), name.endsWith("key"));
    return new Profile({
      tenant: text("tenant"),
      client: text("client"),
      cluster: text("cluster"),
      endpoints: table.endpoints as string[],
      ca: file("ca"),
      cert: file("cert"),
      key: file("key"),
      intentKey: file("intent_key"),
    });
  }

  tls = () => ({ ...this.#tls, minVersion: "TLSv1.3" as const });

  sign(message: Uint8Array): Uint8Array {
    if (this.#intentKey.asymmetricKeyType === "ed25519") return sign(null, message, this.#intentKey);
    const digits = sign("sha256", message, { key: this.#intentKey, dsaEncoding: "ieee-p1363" }).toString("hex");
    const s = BigInt(`0x${digits.slice(64)}`);
    const low = s > P256_ORDER / 2n ? P256_ORDER - s : s;
    return Buffer.from(digits.slice(0, 64) + low.toString(16).padStart(64, "0"), "hex");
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
