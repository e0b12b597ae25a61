// The shapes that only Bitcoin, Solana and Tron have (policy/src/summary/spend.rs, libs/chains/src/bitcoin/remark.rs).

import type { Rules } from "../grammar.js";

export const spends: Rules = {
  resource: [
    ["BANDWIDTH", "带宽", "bandwidth"],
    ["ENERGY", "能量", "energy"],
  ],
  delegation: [
    ["delegate", "代理"],
    ["undelegate", "收回"],
  ],
  lock: [[", locked for {number} blocks", "，锁定 {0} 个区块"]],
  spendTerm: [
    ["{amount} spent in total, from {number} input{plural?}", "共支出 {0}，来自 {1} 个输入{2}"],
    [
      "{amount} leave in all, from {number} coin{plural?}",
      "共支出 {0}，来自 {1} 个输入{2}",
      "{0} spent in total, from {1} input{2}",
    ],
    ["{amount} kept as change, at {path?}", "找零 {0}，路径 {1}"],
    ["{amount} stay with the key, at {path?}", "找零 {0}，路径 {1}", "{0} kept as change, at {1}"],
    ["valid after block {id}", "区块 {0} 之后生效"],
    ["valid after Unix time {unixTime}", "{0} 之后生效", "valid after {0}"],
    ["the network's fee is paid by {address}", "网络手续费由 {0} 支付"],
    ["this key pays the fee for instructions of {address}", "此密钥为 {0} 的指令支付手续费"],
    [
      "{delegation} the {resource} of {amount} staked, for {address}, this key's own address {path?}{lock?}",
      "{0}质押 {2} 所得的{1}，对象为 {3}（此密钥自己的地址 {4}）{5}",
    ],
    [
      "hint: input {id} spends an anchor of {number} satoshis, which needs no signature",
      "提示：输入 {0} 花费一个 {1} 聪的锚点输出，无需签名",
    ],
    ["hint: output {id} {outputHint}", "提示：输出 {0} {1}"],
    ["hint: {number} more inputs or outputs have hints", "提示：另有 {0} 个输入或输出也有提示"],
  ],
  outputHint: [
    [
      "is an anchor of {number} satoshis, which anyone can spend to add a fee",
      "是 {0} 聪的锚点输出，任何人都可以花费它来追加手续费",
    ],
    [
      "contains this key, and counts as change only if the PSBT has the cosigners' xpubs (`globalXpub`). Without them it is a payment, because the other keys could be anyone's",
      "包含此密钥，但只有 PSBT 带有共同签名者的 xpub（globalXpub）时才算找零。否则其他密钥可能属于任何人，因此算作付款",
    ],
    [
      "contains this key, but is a payment: the PSBT's xpubs (`globalXpub`) do not derive all of its other keys at the same branch and index. If it is change, add the xpub of every cosigner",
      "包含此密钥，但算作付款：PSBT 的 xpub（globalXpub）无法在同一分支和索引上派生出其余全部密钥。如果它是找零，请添加每个共同签名者的 xpub",
    ],
    [
      "contains this key, but is a payment: multisig change must have the script type, threshold, cosigners and key order of every input",
      "包含此密钥，但算作付款：多签找零的脚本类型、门限、共同签名者和密钥顺序必须与每个输入一致",
    ],
    [
      "contains this key at {path}, but is a payment: wallets look for multisig change at {code} and {code}, with i up to {number}",
      "包含此密钥（{0}），但算作付款：钱包只在 {1} 和 {2} 查找多签找零，i 最大为 {3}",
    ],
    [
      "is a multisig payment: it has no key path for this key. If it is change, add `bip32Derivation`",
      "是一笔多签付款：它没有此密钥的派生路径。如果它是找零，请添加 bip32Derivation",
    ],
    [
      "is a payment, because others may be able to spend its Taproot scripts. Change must have no script tree",
      "算作付款，因为他人可能通过其 Taproot 脚本花费它。找零不能带脚本树",
    ],
    [
      "is a payment, because others may be able to spend its script. Change must pay a single key or plain multisig",
      "算作付款，因为他人可能通过其脚本花费它。找零必须付给单个密钥或普通多签",
    ],
    [
      "pays this key at {path}, but is not change, because that is outside the request's path {path}. If it is change, give a `--path` that the inputs and this output are below",
      "付给此密钥（{0}），但不算找零，因为它不在请求的路径 {1} 之下。如果它是找零，请用 --path 指定同时包含各输入和此输出的路径",
    ],
    [
      "pays this key alone at {path}, but is not change, because it takes coins out of the inputs' multisig wallet. Change must go to that wallet",
      "单独付给此密钥（{0}），但不算找零，因为它把资金转出了输入所在的多签钱包。找零必须回到该钱包",
    ],
    [
      "pays this key at {path}, but is a payment, because no input has its address type. A policy bundle with `edition = 3` recognises it",
      "付给此密钥（{0}），但算作付款，因为没有任何输入使用这种地址类型。edition = 3 的策略包可以识别它",
    ],
    [
      "is a payment: its key path has the fingerprint {code}, and is not a path of this key ({text}). If it is change, correct the wallet's descriptor",
      "算作付款：其派生路径的指纹为 {0}，不属于此密钥（{1}）。如果它是找零，请更正钱包的描述符",
    ],
    [
      "pays this key at {path}, but is a payment, because it has no key path: add `{name}`, or give `--to-path`",
      "付给此密钥（{0}），但因缺少派生路径而算作付款：请添加 {1}，或指定 --to-path",
    ],
  ],
};
