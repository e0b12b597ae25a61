// The messages about Tron transactions (libs/chains/src/tron).

import type { Rules } from "../../approvals/grammar.js";

export const tron: Rules = {
  tron: [
    ["Tron: {message}", "Tron：{0}"],
    ["{name} pays {code} {id} units of the TRC-10 token {text}", "{0} 向 {1} 支付 {2} 个最小单位的 TRC-10 代币 {3}"],
    ["{tronEffect}{callValue?}{callToken?}{foreign?}{permission?}{memo?}", "{0}{1}{2}{3}{4}{5}"],
    ["an address of 21 bytes that begins with 0x41", "以 0x41 开头的 21 字节地址"],
    ["at least 1000000 (1 TRX)", "不小于 1000000（1 TRX）的数"],
    ["BANDWIDTH or ENERGY", " BANDWIDTH 或 ENERGY"],
    ["another account than `owner_address`", " owner_address 以外的账户"],
    [
      "the content is not the protobuf `raw_data` of a transaction; it may be truncated, or be JSON, hex or a whole Transaction: send the bytes of `raw_data_hex`",
      "内容不是交易的 protobuf raw_data；可能被截断，或是 JSON、十六进制或完整的 Transaction：请发送 raw_data_hex 的字节",
    ],
    [
      "`{quoted}` has an unknown field, an unused one (auths, scripts, provider, ContractName), or fields that are repeated or out of order; build the transaction with a Tron library",
      "{0} 含有未知字段、未使用的字段（auths、scripts、provider、ContractName），或字段重复、顺序有误；请用 Tron 库构建交易",
    ],
    [
      "the transaction has {id} contracts, but Tron accepts exactly one; build one transaction for each",
      "交易有 {0} 个合约，但 Tron 只接受一个；请为每个合约单独构建交易",
    ],
    [
      "the contract has the type {code}, which does not match its type URL `{quoted}`",
      "合约类型为 {0}，与其类型 URL {1} 不符",
    ],
    [
      "the transaction needs a recent reference block: `ref_block_bytes` of 2 bytes and `ref_block_hash` of 8",
      "交易需要近期的引用区块：2 字节的 ref_block_bytes 和 8 字节的 ref_block_hash",
    ],
    ["{clause} has {id} bytes, but at most {id} fit", "{0}有 {1} 字节，但上限为 {2}"],
    [
      "the transaction's owner is {code}, but the key's address at {code} is {code}; give the owner's path (--path). Signing for another account, as one signer of a multi-signature account, is not supported",
      "交易的所有者是 {0}，但密钥在路径 {1} 的地址是 {2}；请指定所有者的路径（--path）。不支持作为多签账户的签名者为其他账户签名",
    ],
    [
      "`{quoted}` is not a Tron address: 34 case-sensitive characters that begin with T and have a checksum",
      "{0} 不是 Tron 地址：应为以 T 开头、带校验和的 34 个字符，区分大小写",
    ],
    ["only transactions are signed, not messages", "只签署交易，不签署消息"],
    [
      "the message is a transaction, so the signature could move the key's funds; sign it as a transaction, with a key for transactions",
      "消息是一笔交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
    ],
    ["the call has no `fee_limit`, so it will run out of energy", "调用没有 fee_limit，将耗尽能量"],
    ["the memo", "附言"],
    ["greater than 0", "正数"],
    ["0 or more", "非负数"],
  ],
  tronEffect: [
    ["{name} calls {name} of {code}{tronArguments?}", "{0} 调用 {2} 的 {1}{3}"],
    ["{name} pays {id} sun to {code}", "{0} 向 {2} 支付 {1} sun"],
    [
      "{name} {loan}s the {tronResource} of {id} staked sun{tronLock?} for {code}",
      "{0} {1}质押 {3} sun 所得的{2}{4}，对象为 {5}",
    ],
    ["{name}{tronDetail}", "{0} {1}"],
  ],
  tronArguments: [
    [", which lets {code} spend {id} units", "，允许 {0} 花费 {1} 个最小单位"],
    [", which pays {code} an amount of more than 128 bits", "，向 {0} 支付超过 128 位的金额"],
    [", which pays {id} units to {code}", "，向 {1} 支付 {0} 个最小单位"],
    [
      " with arguments that are not exactly an address and an amount of 32 bytes each",
      "，其参数不是各 32 字节的一个地址和一个金额",
    ],
  ],
  tronDetail: [
    [" {staking} {code} sun for {tronResource}", "{0} {1} sun，对应{2}"],
    [" CHANGES WHO CONTROLS THE ACCOUNT, and can lock this key out", "将更改账户的控制权，可能使此密钥失去权限"],
    [" is a contract type that this version does not know", "是此版本不认识的合约类型"],
    [" is not decoded", "未被解析"],
  ],
  staking: [
    ["stakes", "质押"],
    ["unstakes", "解除质押"],
  ],
  loan: [
    ["delegate", "代理"],
    ["undelegate", "收回"],
  ],
  tronResource: [
    ["BANDWIDTH", "带宽"],
    ["ENERGY", "能量"],
    ["another resource", "其他资源"],
    ["{name}", " {0}"],
  ],
  tronLock: [[", locked for {id} blocks,", "，锁定 {0} 个区块"]],
  callValue: [[", and sends it {id} sun (`call_value`)", "，并向其发送 {0} sun（call_value）"]],
  callToken: [
    [
      ", and sends it {id} units of the TRC-10 token {code} (`call_token_value`)",
      "，并向其发送 {0} 个最小单位的 TRC-10 代币 {1}（call_token_value）",
    ],
  ],
  foreign: [
    [
      ", which is not a receiving path (name an own address with --to-path)",
      "，该地址不是收款路径（请用 --to-path 指定自己的地址）",
    ],
  ],
  permission: [
    [
      ", under the account's permission {code} (only `Permission_id` 0, the owner's, is decoded)",
      "，使用账户的权限 {0}（只解析 Permission_id 为 0 的所有者权限）",
    ],
  ],
  memo: [[", with the memo: {text}", "，附言：{0}"]],
};
