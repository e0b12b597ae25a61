// Prints libs/chains/tests/vectors/batches.json: every form of batch as viem builds it, and what each must pay.
import { concat, encodeFunctionData, encodePacked, parseAbi, size, stringify, toHex, zeroAddress } from "viem";
import { entryPoint08Address, entryPoint09Address, getUserOperationTypedData } from "viem/account-abstraction";
import { privateKeyToAccount } from "viem/accounts";

const repeated = (digits) => `0x${digits.repeat(10)}`;
const USDC = "0xa0b86991c6218b36c1d19d4a2e9eb0ce3606eb48";
const DISPERSE = "0xd152f549545093347a162dce210e7293f1452150";
const MULTI_SEND = repeated("5e4d");
const CALL_ONLY = "0x9641d764fc13c8b624c04430c7356c1c7c8102e2";
const [SAFE, ACCOUNT_07, ACCOUNT_08, ACCOUNT_09] = ["5afe", "ac07", "ac08", "ac09"].map(repeated);
const [ALICE, BOB] = ["a11c", "0b0b"].map(repeated);
// The Safe's second owner, who signs the transactions that the key submits.
const OWNER = privateKeyToAccount(`0x${"01".repeat(32)}`);

const SAFE_TX = [
  ...["address to", "uint256 value", "bytes data", "uint8 operation", "uint256 safeTxGas", "uint256 baseGas"],
  ...["uint256 gasPrice", "address gasToken", "address refundReceiver"],
];
// ERC-8021: the code "shop".
const SUFFIX = concat([toHex("shop"), "0x0400", `0x${"8021".repeat(8)}`]);

const encode = (signature, ...args) => encodeFunctionData({ abi: parseAbi([`function ${signature}`]), args });
const call = (to, value, data, payments, contracts = []) => ({ to, value, data, payments, contracts });
const coins = (to, units) => call(to, units, "0x", [["", to, units]]);
const tokens = (to, units) => call(USDC, 0, encode("transfer(address,uint256)", to, units), [[USDC, to, units]]);
const approval = (units) => call(USDC, 0, encode("approve(address,uint256)", DISPERSE, units), []);
const attributed = (inner) => ({ ...inner, data: concat([inner.data, SUFFIX]) });
const joined = (calls, field) => calls.flatMap((inner) => inner[field]);

function disperse(name) {
  const [asset, value, token] = name === "disperseEther" ? ["", 12, []] : [USDC, 0, [USDC]];
  const data = encode(`${name}(${asset ? "address," : ""}address[],uint256[])`, ...token, [ALICE, BOB], [5, 7]);
  const payments = [ALICE, BOB].map((to, n) => [asset, to, 5 + 2 * n]);
  return call(DISPERSE, value, data, payments, [["disperse", DISPERSE]]);
}

function multiSend(to, value, calls) {
  const types = ["uint8", "address", "uint256", "uint256", "bytes"];
  const pack = (inner) => encodePacked(types, [0, inner.to, inner.value, size(inner.data), inner.data]);
  const data = encode("multiSend(bytes)", concat(calls.map(pack)));
  return call(to, value, data, joined(calls, "payments"), [["multisend", to], ...joined(calls, "contracts")]);
}

function account(to, calls, signature, ...args) {
  const contracts = [["erc4337-account", to], ...joined(calls, "contracts")];
  return { ...call(to, 0, encode(signature, ...args), joined(calls, "payments"), contracts), payer: to };
}

const fields = (inner) => [inner.to, inner.value, inner.data];
const execute = (to, inner) => account(to, [inner], "execute(address,uint256,bytes)", ...fields(inner));
const executeBatch = (to, calls) => account(to, calls, "executeBatch((address,uint256,bytes)[])", calls.map(fields));

function executeLists(calls, values) {
  const [targets, data] = ["to", "data"].map((field) => joined(calls, field));
  return account(ACCOUNT_07, calls, "executeBatch(address[],uint256[],bytes[])", targets, values, data);
}

function safeTx(inner, operation) {
  const members = [...SAFE_TX, "uint256 nonce"].map((member) => member.split(" "));
  const values = [...fields(inner), operation, 0, 0, 0, zeroAddress, zeroAddress, 0];
  const typed = {
    domain: { chainId: 1, verifyingContract: SAFE },
    types: { SafeTx: members.map(([type, name]) => ({ type, name })) },
    primaryType: "SafeTx",
    message: Object.fromEntries(members.map(([, name], n) => [name, values[n]])),
  };
  const contracts = operation ? inner.contracts : [["safe", SAFE], ...inner.contracts];
  return { typed, payer: SAFE, payments: inner.payments, contracts, fee: 0 };
}

async function execTransaction(inner, operation) {
  const { typed } = safeTx(inner, operation);
  const args = [...Object.values(typed.message).slice(0, -1), await OWNER.signTypedData(typed)];
  const data = encode(`execTransaction(${SAFE_TX.join(",")},bytes signatures)`, ...args);
  return { ...call(SAFE, 0, data, inner.payments, [["safe", SAFE], ...inner.contracts]), payer: SAFE };
}

function userOperation(entryPointAddress, { to, data, payer, payments, contracts }) {
  const limits = { callGasLimit: 400_000n, verificationGasLimit: 200_000n, preVerificationGas: 50_000n };
  const fees = { maxFeePerGas: 2_000_000_000n, maxPriorityFeePerGas: 1n };
  const userOperation = { sender: to, nonce: 0n, callData: data, ...limits, ...fees };
  const typed = getUserOperationTypedData({ chainId: 1, entryPointAddress, userOperation });
  return { typed, payer, payments, contracts, fee: 650_000 * 2e9 };
}

function sent({ to, value, data, payer = "", payments, contracts }) {
  const fees = { gas: 600_000, maxFeePerGas: 2e9, maxPriorityFeePerGas: 1 };
  return { transaction: { chainId: 1, nonce: 0, ...fees, to, value, data }, payer, payments, contracts, fee: 12e14 };
}

const mixed = [tokens(ALICE, 5), coins(BOB, 7), tokens(BOB, 11)];
const nested = [approval(12), disperse("disperseToken"), coins(ALICE, 3)];
const passedOn = multiSend(CALL_ONLY, 12, [coins(ALICE, 5), coins(BOB, 7)]);
const vectors = {
  disperseEther: sent(disperse("disperseEther")),
  disperseToken: sent(disperse("disperseToken")),
  "disperseTokenSimple, attributed": sent(attributed(disperse("disperseTokenSimple"))),
  "multiSend, called directly": sent(passedOn),
  "SafeTx, one call": safeTx(tokens(ALICE, 5), 0),
  "SafeTx, disperseEther": safeTx(disperse("disperseEther"), 0),
  "SafeTx, multiSend without delegatecall": safeTx(passedOn, 0),
  "SafeTx, MultiSendCallOnly": safeTx(multiSend(CALL_ONLY, 0, mixed), 1),
  "SafeTx, MultiSend with an allowance": safeTx(multiSend(MULTI_SEND, 0, nested), 1),
  "execTransaction, one call": sent(await execTransaction(coins(ALICE, 5), 0)),
  "execTransaction, attributed": sent(attributed(await execTransaction(multiSend(CALL_ONLY, 0, mixed), 1))),
  "execute, called directly": sent(execute(ACCOUNT_08, tokens(ALICE, 5))),
  "executeBatch, called directly": sent(executeBatch(ACCOUNT_08, mixed)),
  "executeBatch 0.7": sent(executeLists(mixed, [0, 7, 0])),
  "executeBatch 0.7, no values": sent(executeLists([tokens(ALICE, 5), tokens(BOB, 7)], [])),
  "user operation 0.8, execute": userOperation(entryPoint08Address, execute(ACCOUNT_08, tokens(ALICE, 5))),
  "user operation 0.8, with an allowance": userOperation(entryPoint08Address, executeBatch(ACCOUNT_08, nested)),
  "user operation 0.9, attributed": userOperation(entryPoint09Address, attributed(executeBatch(ACCOUNT_09, mixed))),
};
const lines = Object.entries(vectors).map(([name, vector]) => `  "${name}": ${stringify(vector)}`);
console.log(`{\n${lines.join(",\n")}\n}`);
