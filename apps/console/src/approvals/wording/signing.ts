// The shapes of requests to sign, other than their payments (policy/src/summary.rs and its modules).

import type { Rules } from "../grammar.js";

export const signing: Rules = {
  signRequest: [["client {name} asks to sign with key {name}", "客户端 {0} 请求用密钥 {1} 签名"]],
  method: [
    ["transfer", "转账"],
    ["transferFrom", "代扣转账（transferFrom）", "transfer from an owner (transferFrom)"],
    ["safeTransferFrom", "NFT 转账", "NFT transfer"],
    ["safeBatchTransferFrom", "NFT 批量转账", "batch of NFT transfers"],
    ["approve", "代币授权（approve）", "allowance (approve)"],
    ["permit", "代币授权（permit）", "allowance (permit)"],
    ["setApprovalForAll", "NFT 系列授权", "allowance for an NFT collection"],
    ["multicall", "多重调用", "multicall"],
  ],
  plural: [["s", ""]],
  otherTransaction: [
    ["any other transaction with", "其他交易"],
    ["what else has", "其他交易", "any other transaction with"],
  ],
  unknownContent: [
    ["unknown content", "内容未知"],
    ["something that is not known", "内容未知", "unknown content"],
  ],
  signedMessage: [
    ["text message of {number} bytes", "{0} 字节的文本消息"],
    ["message of {number} bytes", "{0} 字节的消息"],
  ],
  allowances: [[" and {number} allowance{plural?}", "和 {0} 项授权{1}"]],
  domainName: [
    ["a domain without a name", "未命名"],
    ["{text}", "{0}"],
  ],
  verifier: [
    ["of any address", "任意地址"],
    ["{address}", "{0}"],
  ],
  salt: [[" with salt {code}", "，盐值 {0}"]],
  headline: [
    ["{method} on {chain}", "{1} 上的{0}"],
    ["{number} payment{plural?} on {chain}", "{2} 上的 {0} 笔付款{1}"],
    ["batch of {number} payment{plural?}{allowances?} on {chain}", "{3} 上的批量交易：{0} 笔付款{1}{2}"],
    ["consolidation on {chain}", "{0} 上的归集"],
    ["pays nobody on {chain}", "{0} 上的交易，不向任何人付款"],
    [
      "cancels {otherTransaction} its nonce, and pays nobody on {chain}",
      "取消 {1} 上使用同一 nonce 的{0}，不向任何人付款",
    ],
    [
      "cancels {otherTransaction} nonce {id} on {chain}, and moves nothing",
      "取消 {2} 上 nonce 为 {1} 的{0}，不转移资产",
    ],
    ["typed data for contract {verifier} on {chain}{salt?}", "{1} 上的结构化数据（合约：{0}{2}）"],
    [
      "typed data {code} of {domainName} for contract {verifier} on {chain}{salt?}",
      "{3} 上的结构化数据 {0}（签名域：{1}，合约：{2}{4}）",
    ],
    ["{signedMessage}", "{0}"],
    ["{signedMessage}, as proof of the address {address} on {chain}", "{0}，用于证明持有 {2} 上的地址 {1}"],
    ["proof of reserves for {address} on {chain}, which moves nothing", "{1} 上地址 {0} 的储备证明，不转移资产"],
    ["trial message of key ceremony run {code}, which moves nothing", "密钥仪式 {0} 的测试消息，不转移资产"],
    ["{name} of {address} on {chain}", "在 {2} 上调用合约 {1} 的 {0}", "call {0} of contract {1} on {2}"],
  ],
  undecoded: [
    ["opaque on {chain}, to : {message}", "{0} 上无法解析的交易：{1}", "undecoded transaction on {0}: {1}"],
    [
      "opaque on {chain}, to {address}: {message}",
      "{0} 上发往 {1} 的无法解析的交易：{2}",
      "undecoded transaction on {0} to {1}: {2}",
    ],
    ["opaque on {chain}: {message}", "{0} 上无法解析的交易：{1}", "undecoded transaction on {0}: {1}"],
    ["raw digest of {number} bytes, of {unknownContent}", "{0} 字节的原始摘要，{1}"],
    ["{number} raw digests, each of {unknownContent}", "{0} 个原始摘要，{1}"],
  ],

  field: [["{fieldPath} = {text}", "{0} = {1}"]],
  labelledText: [
    ["memo: {text}", "附言：{0}"],
    ["challenge: {text}", "挑战值：{0}"],
    ["type name: {text}", "类型名称：{0}"],
    ["domain name: {text}", "签名域名称：{0}"],
    ["domain version: {text}", "签名域版本：{0}"],
    ["block {text}", "区块 {0}"],
    ["attributed to {text} (ERC-8021)", "来源应用标记为 {0}（ERC-8021）"],
  ],
  quote: [["> {text}", "{0}", "{0}"]],
  note: [["note of the client: {text}", "{0}", "{0}"]],

  refundCondition: [[", if the submitter pays the full gasPrice,", "（若提交者按完整的燃料价格付费）"]],
  refundReceiver: [
    ["whoever submits it", "提交该交易的任何人"],
    ["{address}{called?}", "{0}{1}"],
  ],
  danger: [
    [
      "ALSO PAYS A GAS REFUND of at least {amount}{refundCondition?} to {refundReceiver}",
      "还会向 {2} 支付至少 {0} 的燃料费退款{1}",
    ],
    ["EDITION 4 REFUSES THIS CONTENT: {text}", "第 4 版策略格式会拒绝此内容：{0}"],
    [
      "DELEGATECALL: the code of {address}{called?} runs as the Safe itself. It may take all that the Safe has, and change its owners{safeEffect?}",
      "委托调用（DELEGATECALL）：{0}{1} 的代码将以 Safe 自身的身份运行，可以转走 Safe 的全部资产并更换其所有者{2}",
    ],
    [
      "NOT THIS KEY'S ACCOUNT: it is for {address}, and this key's address is {address}. The signature is worth nothing unless {address} is a contract that accepts this key (EIP-1271)",
      "不是此密钥的账户：内容针对 {0}，而此密钥的地址是 {1}。除非 {2} 是接受此密钥的合约（EIP-1271），否则签名无效",
    ],
    [
      "what this does is not known: {message}. It is the Safe itself, whose owners and modules may change",
      "无法确定此调用的作用：{0}。调用对象是 Safe 自身，其所有者和模块可能被更改",
    ],
  ],
  nonceAuthority: [
    ["this key", "此密钥"],
    ["{address}", "{0}"],
  ],
  caution: [
    ["what this does is not known: {message}", "无法确定此调用的作用：{0}"],
    ["what it moves is not known", "无法确定它会转移哪些资产"],
    ["MAY MOVE OTHER ASSETS", "可能还会转移其他资产"],
    ["{amount} in all outputs, including any change", "全部输出共 {0}（含找零）"],
    ["DOES NOT EXPIRE once signed", "签名后永不过期"],
    [
      "DOES NOT EXPIRE once signed, until {nonceAuthority} advances the nonce account {address}",
      "签名后不会过期，直到 {0} 推进 nonce 账户 {1}",
    ],
    ["{amount} sent with the call", "随调用发送 {0}"],
    ["{amount} are sent along", "随调用发送 {0}", "{0} sent with the call"],
  ],

  safeEffect: [
    [": {method}", "：{0}"],
    [": {name}", "：{0}"],
  ],
  batchContract: [
    ["disperse", "Disperse", "Disperse"],
    ["multisend", "MultiSend", "MultiSend"],
    ["safe", "Safe", "Safe"],
    ["erc4337-account", "ERC-4337 账户", "ERC-4337 account"],
    ["erc4337-paymaster", "ERC-4337 代付", "ERC-4337 paymaster"],
  ],
  notText: [
    ["not plain text", "不是纯文本"],
    ["no text", "不是纯文本", "not plain text"],
  ],
  whyNotText: [
    ["32 bytes may be a digest", "32 字节的内容可能是摘要"],
    ["not UTF-8 (byte {id} is {name})", "不是 UTF-8（第 {0} 字节为 {1}）"],
    ["not UTF-8, but UTF-16 or UTF-32", "不是 UTF-8，而是 UTF-16 或 UTF-32"],
    ["it has control characters ({code} at byte {id})", "含有控制字符（第 {1} 字节为 {0}）"],
    [
      "a {text} chain takes it for a transaction, and its signature for leave to send it",
      "{0} 链会把它当作交易，并把签名当作发送该交易的授权",
    ],
  ],
  verdict: [
    ["score {number} of {number}, {name}", "评分 {0}（满分 {1}），{2}"],
    ["score {number} of {number}", "评分 {0}（满分 {1}）"],
    ["{name}", "{0}"],
  ],
  asked: [
    [
      "the client asks for approval, so limits with unless_approval_asked do not apply",
      "客户端主动申请审批，因此只统计未申请审批请求的限额不适用",
      "the client asks for approval, so the request does not count against the limits for payments without approval",
    ],
  ],
  attestation: [
    [
      "source {name} says: {verdict?} (model {text}, until {time})",
      "风控服务商 {0} 的评估：{1}（模型 {2}，有效期至 {3}）",
      "risk provider {0} says: {1} (model {2}, until {3})",
    ],
  ],
  term: [
    ["total {amount}", "合计 {0}"],
    ["through the {batchContract} contract {address}", "通过 {0} 合约 {1}"],
    [
      "a batch of {number}, by delegatecall to Safe's own MultiSend {address}",
      "{0} 个调用，经委托调用由 Safe 官方的 MultiSend 合约 {1} 执行",
    ],
    ["the Safe calls {address}{called?}{safeEffect?}", "Safe 调用 {0}{1}{2}"],
    ["cancels an authorization, and moves nothing", "取消一项付款授权，不转移资产"],
    [
      "takes back an authorization, and moves nothing",
      "取消一项付款授权，不转移资产",
      "cancels an authorization, and moves nothing",
    ],
    ["BIP-137, which is valid on every Bitcoin network", "BIP-137 格式，在所有比特币网络上均有效"],
    ["instruction {id}: {text}", "指令 {0}：{1}"],
    ["expires at {time}", "{0} 过期"],
    ["SHA-256 {code}", "SHA-256 {0}"],
    ["{notText}: {whyNotText}", "{0}：{1}"],
    ["binary content, identified only by its hash", "二进制内容，只能通过哈希值识别"],
    ["only its hash says what it is", "二进制内容，只能通过哈希值识别", "binary content, identified only by its hash"],
    ["its lines end with CR LF, as on Windows", "各行以 CR LF 结尾（Windows 格式）"],
    ["it ends with a newline", "以换行符结尾"],
    ["{code} with nonce {id}", "{0}，nonce 为 {1}"],
    ["nonce {id}", "nonce 为 {0}"],
    ["call data of {number} bytes with Keccak-256 {code}", "{0} 字节的调用数据，Keccak-256 为 {1}"],
    ["digest {code} at path {path}", "摘要 {0}，路径 {1}"],
    ["paid from {codes}", "转出路径 {0}"],
  ],
  signingPath: [["signing path {path}", "签名路径 {0}"]],

  jwtHeadline: [["JWT with a lifetime of {number} seconds, until {time}", "有效期 {0} 秒的 JWT，{1} 过期"]],
  claimName: [
    ["issuer", "签发者"],
    ["subject", "主体"],
    ["audience", "受众"],
    ["type", "类型"],
  ],
  claim: [
    ["no {claimName}", "未指定{0}"],
    ["{claimName} {text}", "{0}：{1}", "{0}: {1}"],
    ["other claims, whose values are not shown: {text}", "其他声明（不显示其值）：{0}"],
  ],
};
