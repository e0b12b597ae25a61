// The messages about PSBTs (libs/chains/src/bitcoin).

import type { Rules } from "../../approvals/grammar.js";

export const bitcoin: Rules = {
  bitcoin: [
    ["PSBT: {message}", "PSBT：{0}"],
    ["input {id}: {message}", "输入 {0}：{1}"],
    ["output {id}: {message}", "输出 {0}：{1}"],
    ["change of an address type that no input has", "找零使用各输入都没有的地址类型"],
    [
      "an ECDSA key cannot spend a Taproot output, so use P2WPKH, P2SH-P2WPKH or P2PKH for change",
      "ECDSA 密钥不能花费 Taproot 输出，找零请用 P2WPKH、P2SH-P2WPKH 或 P2PKH",
    ],
    [
      "a Taproot key can spend only Taproot outputs, so use P2TR for change",
      "Taproot 密钥只能花费 Taproot 输出，找零请用 P2TR",
    ],
    [
      "correct its `tapBip32Derivation`, and give change no script tree",
      "请更正其 tapBip32Derivation，且找零不要带脚本树",
    ],
    [
      "correct its `bip32Derivation`, and for multisig add its `witnessScript` and any `redeemScript`",
      "请更正其 bip32Derivation；多签还需添加 witnessScript 和 redeemScript（如有）",
    ],
    [
      "correct its `bip32Derivation`, and check the wallet that built the PSBT",
      "请更正其 bip32Derivation，并检查构建 PSBT 的钱包",
    ],
    [
      "the content does not begin with the bytes `psbt` and 0xff; decode Base64 or hex first",
      "内容不以字节 psbt 和 0xff 开头；请先解码 Base64 或十六进制",
    ],
    [
      "the file is larger than {id} MiB, which holds 500 inputs with previous transactions of 30 KB; spend fewer coins per transaction, or remove the witnesses from the previous transactions",
      "文件超过 {0} MiB（可容纳 500 个前序交易为 30 KB 的输入）；请减少每笔交易的输入，或删除前序交易的见证数据",
    ],
    [
      "the file is larger than {id} MiB; spend fewer coins per transaction, or use a policy bundle with `edition = 3`, which allows {id} MiB",
      "文件超过 {0} MiB；请减少每笔交易的输入，或使用 edition = 3 的策略包（允许 {1} MiB）",
    ],
    [
      "the file has more records or key paths than any wallet needs; pay fewer payees per transaction",
      "文件的记录或派生路径过多，超出任何钱包所需；请减少每笔交易的收款方",
    ],
    ["the file is truncated, or a length field is wrong; export it again", "文件被截断，或长度字段有误；请重新导出"],
    [
      "it has {id} trailing bytes; export it again, and do not save a binary file with a text editor",
      "末尾有 {0} 个多余字节；请重新导出，不要用文本编辑器保存二进制文件",
    ],
    ["a field of type 0x{name} appears twice", "类型为 0x{0} 的字段出现了两次"],
    [
      "the field of type 0x{name} does not conform to BIP-174, BIP-370 or BIP-371 for this PSBT version",
      "类型为 0x{0} 的字段不符合 BIP-174、BIP-370 或 BIP-371 对此 PSBT 版本的规定",
    ],
    ["the field of type 0x{name} is missing", "缺少类型为 0x{0} 的字段"],
    ["version {id} is not supported; use version 0 or 2", "不支持版本 {0}；请使用版本 0 或 2"],
    ["it has fields for {clause}, which are not supported", "含有不支持的字段：{0}"],
    ["the transaction needs at least one input and one output", "交易至少需要一个输入和一个输出"],
    [
      "it has {id} inputs, but a transaction that Bitcoin nodes relay has room for at most 1738 P2TR, 1469 P2WPKH, 1098 P2SH-P2WPKH or 675 P2PKH inputs; split it into several transactions",
      "有 {0} 个输入，但比特币节点转发的交易最多容纳 1738 个 P2TR、1469 个 P2WPKH、1098 个 P2SH-P2WPKH 或 675 个 P2PKH 输入；请拆分为多笔交易",
    ],
    [
      "it has {id} inputs, but the maximum is {id}; split it into several transactions, or use a policy bundle with `edition = 3`, which signs as many as Bitcoin nodes relay",
      "有 {0} 个输入，但上限为 {1}；请拆分为多笔交易，或使用 edition = 3 的策略包（上限与比特币节点的转发上限相同）",
    ],
    [
      "the transaction exceeds the {id} virtual bytes that Bitcoin nodes relay, which hold about 3200 P2WPKH outputs or 1469 P2WPKH inputs; split it into several transactions",
      "交易超过比特币节点的转发上限 {0} 虚拟字节（约 3200 个 P2WPKH 输出或 1469 个 P2WPKH 输入）；请拆分为多笔交易",
    ],
    [
      "the signed transaction would have {id} virtual bytes, but Bitcoin nodes relay at most {id} for {clause}: the first {id} of its {id} inputs fit with these outputs; split it into several transactions",
      "签名后的交易将有 {0} 虚拟字节，但比特币节点对{2}的转发上限为 {1}：输出不变时，{4} 个输入中只能容纳前 {3} 个；请拆分为多笔交易",
    ],
    [
      "the transaction has fewer than {id} bytes without its witnesses, so Bitcoin nodes would not relay it; add an output",
      "交易不含见证数据时不足 {0} 字节，比特币节点不会转发；请添加一个输出",
    ],
    [
      "it spends the anchor of a version {id} transaction, and Bitcoin nodes relay the two only if both or neither have version 3; use version {id}",
      "它花费版本 {0} 交易的锚点输出，而两笔交易都是或都不是版本 3 时，比特币节点才会转发；请使用版本 {1}",
    ],
    [
      "the transaction has version {id}; Bitcoin nodes relay only versions 1 to 3",
      "交易版本为 {0}；比特币节点只转发版本 1 至 3",
    ],
    [
      "some inputs need a lock time by height, and others one by time (BIP-370)",
      "部分输入要求按区块高度锁定，另一些要求按时间锁定（BIP-370）",
    ],
    [
      "it spends a coin that an earlier input spends; remove the duplicate input",
      "它与前面的输入花费同一个 UTXO；请删除重复的输入",
    ],
    [
      "an amount is above 21 million bitcoins, or an input has zero value and no ordinary previous transaction",
      "有金额超过 2100 万比特币，或有输入金额为零且没有普通的前序交易",
    ],
    ["the outputs are worth more than the inputs", "输出总额大于输入总额"],
    [
      "it is already finalised; send the PSBT as it was before a wallet finalised it",
      "已经最终化；请发送钱包最终化之前的 PSBT",
    ],
    [
      "input {id} is somebody else's: PayJoin is not signed; send the original payment",
      "输入 {0} 属于他人：不签署 PayJoin；请发送原始付款",
    ],
    [
      "all inputs are anchors, which need no signature; add one of this key's coins to pay the fee",
      "所有输入都是无需签名的锚点输出；请添加此密钥的 UTXO 来支付手续费",
    ],
    [
      "the amount of the coin is missing; let the wallet add the previous transaction (non_witness_utxo)",
      "缺少 UTXO 的金额；请让钱包添加前序交易（non_witness_utxo）",
    ],
    [
      "the previous transaction (non_witness_utxo) is missing, without which a false amount could burn the coin as fee; let the wallet add it (Bitcoin Core: `utxoupdatepsbt`)",
      "缺少前序交易（non_witness_utxo），虚假金额可能使资金被当作手续费耗尽；请让钱包添加（Bitcoin Core：utxoupdatepsbt）",
    ],
    [
      "the previous transaction is not the one that the input spends: its id differs",
      "前序交易不是此输入花费的交易：ID 不同",
    ],
    [
      "it spends output {id} of a previous transaction that has {id} output(s)",
      "它花费前序交易的输出 {0}，但该交易只有 {1} 个输出",
    ],
    [
      "witness_utxo does not match the amount or script in the previous transaction",
      "witness_utxo 与前序交易中的金额或脚本不符",
    ],
    [
      "its redeem script or witness script is missing, or is not the one that locks the coin; let the wallet add the coin's `redeemScript` (P2SH) and `witnessScript` (P2WSH)",
      "赎回脚本或见证脚本缺失，或不是锁定该 UTXO 的脚本；请让钱包添加 redeemScript（P2SH）和 witnessScript（P2WSH）",
    ],
    [
      "its script is not P2WPKH, P2SH-P2WPKH, P2PKH, P2TR or plain multisig with compressed keys, and no other script is signed; remove the input",
      "只签署使用压缩公钥的 P2WPKH、P2SH-P2WPKH、P2PKH、P2TR 或普通多签脚本，而它不是；请删除此输入",
    ],
    [
      "it asks for signature hash type 0x{name}, with which others could change the transaction afterwards; only SIGHASH_ALL and SIGHASH_DEFAULT are signed",
      "它要求签名哈希类型 0x{0}，他人可借此事后修改交易；只签署 SIGHASH_ALL 和 SIGHASH_DEFAULT",
    ],
    [
      "a cosigner's signature does not verify with SIGHASH_ALL; it may be for an earlier form of the transaction",
      "共同签名者的签名未通过 SIGHASH_ALL 验证；它可能针对修改前的交易",
    ],
    [
      "it is marked as this key's change, but pays a script that the key does not have; {message}",
      "它被标记为此密钥的找零，但付给的脚本不属于此密钥；{0}",
    ],
    [
      "the output pays this key at derivation path {code}, where no wallet of account {code} would find it: change goes to {code}/1/i with i up to {id}. If the coins belong to another account, use that account as the request's path. To pay this path, use a policy bundle with `edition = 3`, and declare the path or raise `max_index` in its wallets.toml",
      "此输出付给此密钥的路径 {0}，账户 {1} 的钱包无法发现它：找零应付给 {2}/1/i，i 最大为 {3}。如果资金属于其他账户，请将该账户作为请求的路径。如需付给此路径，请使用 edition = 3 的策略包，并在 wallets.toml 中声明该路径或调高 max_index",
    ],
    [
      "{id} satoshis are dust, which Bitcoin nodes relay only as the one dust output of a transaction that pays no fee; pay at least {id}",
      "{0} 聪属于粉尘，只有作为零手续费交易的唯一粉尘输出，比特币节点才会转发；请至少支付 {1}",
    ],
    ["it burns {id} satoshis in an OP_RETURN output", "它在 OP_RETURN 输出中销毁 {0} 聪"],
    [
      "it does not spend the coin {code} of the transaction that it replaces, so both could be mined; keep all inputs of the original transaction",
      "它没有花费被替换交易的 UTXO {0}，两笔交易可能都上链；请保留原交易的全部输入",
    ],
    ["spending an anchor", "花费锚点输出"],
    ["silent payments (BIP-375)", "静默支付（BIP-375）"],
    ["MuSig2 (BIP-373)", "MuSig2（BIP-373）"],
    ["a message (BIP-322) in the form of a transaction", "交易形式的消息（BIP-322）"],
    [
      "a key of scheme `{name}` cannot spend this type of coin: Taproot coins need a Taproot key, and all others an ECDSA key. Spend the coins of each key in a transaction of their own",
      "签名方案为 {0} 的密钥不能花费此类 UTXO：Taproot UTXO 需要 Taproot 密钥，其余需要 ECDSA 密钥。请为每个密钥单独构建交易",
    ],
    [
      "the coin is not at this key's address, and a key in an HSM has no child keys; spend only its own coins",
      "UTXO 不在此密钥的地址上，而 HSM 密钥没有子密钥；请只花费它自己的 UTXO",
    ],
    [
      "the input has no key path: add `{name}`, or give `--path` with the path of the coin's address. If the coin is somebody else's, remove the input",
      "输入没有派生路径：请添加 {0}，或用 --path 指定 UTXO 地址的路径。如果它属于他人，请删除此输入",
    ],
    [
      "the coin is at this key's path {code}, which is outside the request's path {code}; give a `--path` that all inputs are below, or remove the input",
      "UTXO 位于此密钥的路径 {0}，不在请求的路径 {1} 之下；请用 --path 指定包含所有输入的路径，或删除此输入",
    ],
    [
      "its key path gives this key's {code}, but that key does not lock the coin; correct the path, or add `tapMerkleRoot` if it is a Taproot coin with scripts",
      "其派生路径指向此密钥的 {0}，但 UTXO 并非由该密钥锁定；请更正路径，带脚本的 Taproot UTXO 请添加 tapMerkleRoot",
    ],
    [
      "its key path has this key's fingerprint, but this key does not derive the stated public key at that path; correct the path. If it counts from an account below the key, give that account as `--path`",
      "其派生路径带有此密钥的指纹，但按该路径派生不出所声明的公钥；请更正路径。如果路径从密钥下的账户算起，请用 --path 指定该账户",
    ],
    [
      "the coin belongs to another key: its key path has the fingerprint {code}, and this key has {clause}. Spend only this key's coins, from a wallet that has its descriptor. For an account below the key, give `--path`",
      "UTXO 属于其他密钥：其派生路径的指纹为 {0}，而此密钥为 {1}。请用带有此密钥描述符的钱包，只花费此密钥的 UTXO。密钥下的账户请用 --path 指定",
    ],
    ["spending an anchor or another output of zero value", "花费锚点输出或其他零金额输出"],
    ["a transaction", "交易"],
    ["a version 3 transaction that spends an unconfirmed anchor", "花费未确认锚点输出的版本 3 交易"],
    ["a version 3 transaction", "版本 3 交易"],
    ["an anchor or other dust in a transaction that pays no fee", "零手续费交易中的锚点输出或其他粉尘"],
    ["output {id} pays a script that has no address", "输出 {0} 付给没有地址的脚本"],
  ],
};
