// A development cluster with a second tenant, a payroll file and additional approval rules.

import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export const VENDOR = "0x70997970c51812dc3a010c7d01b50e0d17dc79c8";
/** An address with the same first and last digits as the vendor's. */
export const LOOKALIKE = `0x7099${"0".repeat(32)}79c8`;

const NODES = ["node-1", "node-2", "node-3"];

const RULES = `
@id("anybody") @approvals("2 of treasury")
permit (principal == Client::"payouts-1", action == Action::"sign", resource == Key::"hot")
when { context.tx.asset == "USDC" && context.tx.amount == decimal("77") };

@id("salaries") @approvals("1 of hr")
permit (principal == Client::"globex-1", action == Action::"sign_payment", resource == Key::"salaries");
`;

const CASE = `[[case]]
name = "a small payment"
client = "payouts-1"
key = "hot"
at = 2026-11-21T12:00:00Z
transfer = { chain = "eip155:1", asset = "USDC", amount = "900", to = "${VENDOR}", fee = "0.001" }
expect = "permit"
`;

export const transfer = (name, iban, amount) => `<CdtTrfTxInf><PmtId><EndToEndId>${name}</EndToEndId></PmtId>
  <Amt><InstdAmt Ccy="EUR">${amount}</InstdAmt></Amt><Cdtr><Nm>${name}</Nm></Cdtr>
  <CdtrAcct><Id><IBAN>${iban}</IBAN></Id></CdtrAcct></CdtTrfTxInf>`;

const PAYROLL = `<?xml version="1.0" encoding="UTF-8"?>
<Document xmlns="urn:iso:std:iso:20022:tech:xsd:pain.001.001.09"><CstmrCdtTrfInitn>
<GrpHdr><MsgId>salaries-12</MsgId><CreDtTm>2026-12-01T08:00:00</CreDtTm><NbOfTxs>2</NbOfTxs><InitgPty><Nm>Globex</Nm></InitgPty></GrpHdr>
<PmtInf><PmtInfId>1</PmtInfId><PmtMtd>TRF</PmtMtd><ReqdExctnDt><Dt>2026-12-28</Dt></ReqdExctnDt><Dbtr><Nm>Globex</Nm></Dbtr>
<DbtrAcct><Id><IBAN>NL91ABNA0417164300</IBAN></Id></DbtrAcct><DbtrAgt><FinInstnId><BICFI>ABNANL2A</BICFI></FinInstnId></DbtrAgt>
${transfer("First", "DE89370400440532013000", "4200.50")}${transfer("Second", "GB29NWBK60161331926819", "3900.00")}
</PmtInf></CstmrCdtTrfInitn></Document>`;

/** Polls until the result is truthy. The timeout only prevents the test from hanging. */
export async function until(description, poll) {
  for (const end = Date.now() + 180_000; Date.now() < end; await new Promise((resolve) => setTimeout(resolve, 250))) {
    const result = await poll();
    if (result) return result;
  }
  throw new Error(`timed out waiting for: ${description}`);
}

export class Cluster {
  /** The nonce of the next EVM transaction. */
  nonce = 0;

  constructor(program, dir) {
    Object.assign(this, { program, dir });
  }

  /** Runs a command and returns its JSON output and exit code, even if it fails. */
  tryTally = (command, ...extra) => this.pipeToTally("", command, ...extra);

  pipeToTally(input, command, ...extra) {
    return new Promise((resolve) => {
      const onExit = (error, out, stderr) => resolve({ ...JSON.parse(out || "{}"), exit: error?.code ?? 0, stderr });
      execFile(
        this.program,
        ["--json", ...command.split(" "), ...extra],
        { cwd: this.dir, env: { ...process.env, TALLY_PROFILE: undefined } },
        onExit,
      ).stdin.end(input || undefined);
    });
  }

  /** Runs a command that must succeed at the first attempt. */
  async tally(command, ...extra) {
    const result = await this.tryTally(command, ...extra);
    if (result.exit !== 0) throw new Error(`tally ${command}: ${JSON.stringify(result)}`);
    return result;
  }

  read = (path) => readFileSync(join(this.dir, path), "utf8");
  write = (path, text, options) => writeFileSync(join(this.dir, path), text, options);
  append = (path, text) => appendFileSync(join(this.dir, path), text);
  editFile = (path, edit) => writeFileSync(join(this.dir, path), edit(this.read(path)));

  /** `prepare` may edit the policy before it is signed. */
  async init(prepare = () => {}) {
    const { addresses } = await this.tally("dev init --base-port 0 --witnesses 0 --dir .");
    await this.tally(`client init globex --cluster dev --tenant globex --id globex-1 --endpoint ${addresses}`);
    await this.tally("cert sign globex/client.csr --authority . --client globex-1 --out globex.pem");
    await this.tally("cert install globex globex.pem --ca ca.pem");
    await this.tally("policy enrol policy globex/card.toml --group operators");
    appendFileSync(join(this.dir, "policy/policy.cedar"), RULES);
    appendFileSync(join(this.dir, "policy/groups.toml"), '\n[[group]]\nname = "hr"\npersons = ["bob"]\n');
    this.editFile("policy/limits.toml", (text) => text.replace('"5_000"', '"50_000"'));
    this.editFile("policy/console.toml", (text) => text.replace('tenants = ["*"]', 'tenants = ["acme"]'));
    mkdirSync(join(this.dir, "policy/tests"));
    writeFileSync(join(this.dir, "policy/tests/small.case.toml"), CASE);
    writeFileSync(join(this.dir, "payroll.xml"), PAYROLL);
    await prepare();
    rmSync(join(this.dir, "policy.bundle"));
    const { bundle } = await this.tally(
      "policy sign policy --key client/admins/alice.key --key client/admins/bob.key --out policy.bundle",
    );
    // Shorten the time lock so that permissive changes take effect during the test.
    this.configure(
      (text) =>
        `${text.replace(/sha256:\w+/, `sha256:${bundle.digest}`)}delay_max = "1s"\n[signing]\npresignatures = 0\n`,
    );
    this.consoleUrls = NODES.map((node) => this.read("policy/console.toml").match(`${node} = "(.*)"`)[1]);
  }

  configure(edit) {
    for (const node of NODES) this.editFile(`${node}/node.toml`, edit);
  }

  async up() {
    this.child = spawn(this.program, ["dev", "up", "--dir", "."], {
      cwd: this.dir,
      stdio: ["ignore", "pipe", "inherit"],
    });
    let output = "";
    this.child.stdout.on("data", (extra) => {
      output += extra;
    });
    await until("dev up prints the console URL", () => output.includes(this.consoleUrls[0]));
    await this.tally("node status");
  }

  async down() {
    if (this.child?.exitCode !== null) return;
    this.child.kill();
    await once(this.child, "exit");
  }

  /** Waits until this bundle version is active on every node. */
  waitForVersion(version) {
    return until(`version ${version}`, async () =>
      (await this.tryTally("node status")).nodes?.every((node) => node.bundle_version === version),
    );
  }

  /** Requests a payment of a whole number of USDC and returns the request ID. */
  async pay(whole, note, to = VENDOR) {
    const tx = JSON.parse(this.read("examples/usdc-250.json"));
    const input = `0xa9059cbb${to.slice(2).padStart(64, "0")}${(whole * 1e6).toString(16).padStart(64, "0")}`;
    writeFileSync(join(this.dir, "tx.json"), JSON.stringify({ ...tx, input, nonce: this.nonce++ }));
    return this.request(
      `sign hot --evm-tx tx.json${whole > 1000 || to !== VENDOR ? " --valid-for 2h" : ""}`,
      `--note=${note}`,
    );
  }

  async request(command, ...extra) {
    const id = crypto.randomUUID().replaceAll("-", "");
    const result = await this.tryTally(`${command} --request-id ${id}`, ...extra);
    // The request is signed, denied or pending approval.
    if (![0, 3, 4].includes(result.exit)) throw new Error(`tally ${command}: ${JSON.stringify(result)}`);
    return id;
  }

  waitForState(id, state, extra = "") {
    return until(`${id} is ${state}`, async () => (await this.tryTally(`request show ${id}${extra}`)).state === state);
  }
}
