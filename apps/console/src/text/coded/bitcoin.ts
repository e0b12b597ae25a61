// The messages about PSBTs (libs/chains/src/bitcoin).

import type { Translations } from "../../coded/translate.js";

export const bitcoin: Translations = {
  BadPsbt: "{part}{fault}",

  "PsbtFault.Magic": "内容不以字节 psbt 和 0xff 开头；请先解码 Base64 或十六进制",
  "PsbtFault.TooLarge":
    "文件超过 {max} MiB（可容纳 500 个前序交易为 30 KB 的输入）；请减少每笔交易的输入，或删除前序交易的见证数据",
  "PsbtFault.TooLargeForEdition":
    "文件超过 {max} MiB；请减少每笔交易的输入，或使用 edition = 3 的策略包（允许 {later_max} MiB）",
  "PsbtFault.NeedsEditionThree": "{what}需要 edition = 3 的策略包",
  "PsbtFault.TooManyRecords": "文件的记录或派生路径过多，超出任何钱包所需；请减少每笔交易的收款方",
  "PsbtFault.Truncated": "文件被截断，或长度字段有误；请重新导出",
  "PsbtFault.TrailingBytes": "末尾有 {count} 个多余字节；请重新导出，不要用文本编辑器保存二进制文件",
  "PsbtFault.Duplicate": "类型为 0x{kind} 的字段出现了两次",
  "PsbtFault.Field": "类型为 0x{kind} 的字段不符合 BIP-174、BIP-370 或 BIP-371 对此 PSBT 版本的规定",
  "PsbtFault.Missing": "缺少类型为 0x{kind} 的字段",
  "PsbtFault.Version": "不支持版本 {version}；请使用版本 0 或 2",
  "PsbtFault.Unsupported": "含有不支持的字段：{what}",
  "PsbtFault.Empty": "交易至少需要一个输入和一个输出",
  "PsbtFault.TooManyInputs":
    "有 {count} 个输入，但比特币节点转发的交易最多容纳 1738 个 P2TR、1469 个 P2WPKH、1098 个 P2SH-P2WPKH 或 675 个 P2PKH 输入；请拆分为多笔交易",
  "PsbtFault.TooManyInputsForEdition":
    "有 {count} 个输入，但上限为 {SIGNATURES_MAX}；请拆分为多笔交易，或使用 edition = 3 的策略包（上限与比特币节点的转发上限相同）",
  "PsbtFault.TooHeavyUnsigned":
    "交易超过比特币节点的转发上限 {max} 虚拟字节（约 3200 个 P2WPKH 输出或 1469 个 P2WPKH 输入）；请拆分为多笔交易",
  "PsbtFault.TooHeavy":
    "签名后的交易将有 {virtual_bytes} 虚拟字节，但比特币节点对{what}的转发上限为 {max}：输出不变时，{inputs} 个输入中只能容纳前 {fit} 个；请拆分为多笔交易",
  "PsbtFault.TooSmall": "交易不含见证数据时不足 {BASE_BYTES_MIN} 字节，比特币节点不会转发；请添加一个输出",
  "PsbtFault.ParentVersion":
    "它花费版本 {parent} 交易的锚点输出，而两笔交易都是或都不是版本 3 时，比特币节点才会转发；请使用版本 {parent}",
  "PsbtFault.TransactionVersion": "交易版本为 {version}；比特币节点只转发版本 1 至 3",
  "PsbtFault.LockTimes": "部分输入要求按区块高度锁定，另一些要求按时间锁定（BIP-370）",
  "PsbtFault.DuplicateInput": "它与前面的输入花费同一个 UTXO；请删除重复的输入",
  "PsbtFault.Amount": "有金额超过 2100 万比特币，或有输入金额为零且没有普通的前序交易",
  "PsbtFault.Overspent": "输出总额大于输入总额",
  "PsbtFault.Final": "已经最终化；请发送钱包最终化之前的 PSBT",
  "PsbtFault.PayJoin": "输入 {input} 属于他人：不签署 PayJoin；请发送原始付款",
  "PsbtFault.OnlyAnchors": "所有输入都是无需签名的锚点输出；请添加此密钥的 UTXO 来支付手续费",
  "PsbtFault.MissingUtxo": "缺少 UTXO 的金额；请让钱包添加前序交易（non_witness_utxo）",
  "PsbtFault.UnprovenAmount":
    "缺少前序交易（non_witness_utxo），虚假金额可能使资金被当作手续费耗尽；请让钱包添加（Bitcoin Core：utxoupdatepsbt）",
  "PsbtFault.TxidMismatch": "前序交易不是此输入花费的交易：ID 不同",
  "PsbtFault.NoSuchOutput": "它花费前序交易的输出 {index}，但该交易只有 {outputs} 个输出",
  "PsbtFault.UtxoMismatch": "witness_utxo 与前序交易中的金额或脚本不符",
  "PsbtFault.ScriptMismatch":
    "赎回脚本或见证脚本缺失，或不是锁定该 UTXO 的脚本；请让钱包添加 redeemScript（P2SH）和 witnessScript（P2WSH）",
  "PsbtFault.UnknownScript":
    "只签署使用压缩公钥的 P2WPKH、P2SH-P2WPKH、P2PKH、P2TR 或普通多签脚本，而它不是；请删除此输入",
  "PsbtFault.Sighash": "它要求签名哈希类型 0x{kind}，他人可借此事后修改交易；只签署 SIGHASH_ALL 和 SIGHASH_DEFAULT",
  "PsbtFault.CosignerSignature": "共同签名者的签名未通过 SIGHASH_ALL 验证；它可能针对修改前的交易",
  "PsbtFault.FalseChange": "它被标记为此密钥的找零，但付给的脚本不属于此密钥；{advice}",
  "PsbtFault.LostChange":
    "此输出付给此密钥的路径 {path:code}，账户 {account:code} 的钱包无法发现它：找零应付给 {account:code}/1/i，i 最大为 {INDEX_MAX}。如果资金属于其他账户，请将该账户作为请求的路径。如需付给此路径，请使用 edition = 3 的策略包，并在 wallets.toml 中声明该路径或调高 max_index",
  "PsbtFault.Dust": "{amount} 聪属于粉尘，只有作为零手续费交易的唯一粉尘输出，比特币节点才会转发；请至少支付 {min}",
  "PsbtFault.Burn": "它在 OP_RETURN 输出中销毁 {amount} 聪",
  "PsbtFault.NoReplacement": "它没有花费被替换交易的 UTXO {coin:code}，两笔交易可能都上链；请保留原交易的全部输入",

  "ForeignCoin.Scheme":
    "签名方案为 {scheme} 的密钥不能花费此类 UTXO：Taproot UTXO 需要 Taproot 密钥，其余需要 ECDSA 密钥。请为每个密钥单独构建交易",
  "ForeignCoin.NoChildren": "UTXO 不在此密钥的地址上，而 HSM 密钥没有子密钥；请只花费它自己的 UTXO",
  "ForeignCoin.NoKeyPath":
    "输入没有派生路径：请添加 {field}，或用 --path 指定 UTXO 地址的路径。如果它属于他人，请删除此输入",
  "ForeignCoin.OtherAccount":
    "UTXO 位于此密钥的路径 {path:code}，不在请求的路径 {account:code} 之下；请用 --path 指定包含所有输入的路径，或删除此输入",
  "ForeignCoin.OtherScript":
    "其派生路径指向此密钥的 {path:code}，但 UTXO 并非由该密钥锁定；请更正路径，带脚本的 Taproot UTXO 请添加 tapMerkleRoot",
  "ForeignCoin.WrongPath":
    "其派生路径带有此密钥的指纹，但按该路径派生不出所声明的公钥；请更正路径。如果路径从密钥下的账户算起，请用 --path 指定该账户",
  "ForeignCoin.OtherKey":
    "UTXO 属于其他密钥：其派生路径的指纹为 {stated:code}，而此密钥为 {own}。请用带有此密钥描述符的钱包，只花费此密钥的 UTXO。密钥下的账户请用 --path 指定",

  "psbt.new_change_type": "找零使用各输入都没有的地址类型",
  "psbt.ecdsa_change": "ECDSA 密钥不能花费 Taproot 输出，找零请用 P2WPKH、P2SH-P2WPKH 或 P2PKH",
  "psbt.taproot_change": "Taproot 密钥只能花费 Taproot 输出，找零请用 P2TR",
  "psbt.taproot_path": "请更正其 tapBip32Derivation，且找零不要带脚本树",
  "psbt.multisig_path": "请更正其 bip32Derivation；多签还需添加 witnessScript 和 redeemScript（如有）",
  "psbt.change_path": "请更正其 bip32Derivation，并检查构建 PSBT 的钱包",
  "psbt.input": "输入 {index}：",
  "psbt.output": "输出 {index}：",
  "psbt.anchor_input": "花费锚点输出",
  "psbt.silent_payments": "静默支付（BIP-375）",
  "psbt.musig": "MuSig2（BIP-373）",
  "psbt.message": "交易形式的消息（BIP-322）",
  "psbt.empty_input": "花费锚点输出或其他零金额输出",
  "psbt.transaction": "交易",
  "psbt.truc_child": "花费未确认锚点输出的版本 3 交易",
  "psbt.truc": "版本 3 交易",
  "psbt.free_dust": "零手续费交易中的锚点输出或其他粉尘",
};
