// The messages about any kind of content, Solana, Tron and JWTs (libs/chains).

import type { Translations } from "../../coded/translate.js";

export const content: Translations = {
  "ChainError.Empty": "内容为空",
  "ChainError.TxType":
    "内容以 0x{first_byte} 开头，不是已知的交易类型；请构建 EIP-1559（0x02）、EIP-2930（0x01）或传统 EIP-155 交易",
  "ChainError.TxTooLarge":
    "交易有 {bytes} 字节，但链的转发上限为 {EVM_TRANSACTION_MAX_BYTES}（签名前）；请拆分批量交易：最多容纳 {BATCH_PAYMENTS_MAX} 笔原生币或 ERC-20 代币转账",
  "ChainError.TypedDataTooLarge":
    "结构化数据有 {bytes} 字节，但上限为 {DISPLAY_MAX_BYTES}，Safe 交易或用户操作可另带 {SIGNED_MAX_BYTES} 字节的调用数据；请拆分批量交易：最多容纳 {BATCH_PAYMENTS_MAX} 笔原生币或 ERC-20 代币转账",
  "ChainError.GasLimit":
    "Gas 上限为 {gas_limit}，但链 ID {chain_id} 最多接受 {GAS_LIMIT_MAX}（EIP-7825）；请使用链的 Gas 估算值，并拆分超出的批量交易",
  "ChainError.NoReplayProtection":
    "不带 EIP-155 的传统交易可在任何链上重放，不予签署；请添加链 ID，或构建 EIP-1559 交易（类型 0x02）",
  "ChainError.TxFields":
    "内容的 RLP 字段与该类型的未签名交易不符：EIP-1559 为九个，EIP-2930 为八个，传统交易为六个加链 ID 和两个零；请检查它是否已签名",
  "ChainError.TxNotCanonical": "交易不是规范的 RLP 编码，或末尾有多余字节",
  "ChainError.ChainMismatch": "内容针对链 ID {chain_id:code}，但请求指定的链是 {intent:code}",
  "ChainError.KeyScheme": "签名方案为 {scheme} 的密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
  "ChainError.HsmKeyScheme":
    "签名方案为 {scheme} 的 HSM 密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
  "ChainError.TooLargeForEd25519": "Ed25519 密钥只能签署不超过 64 KiB 的文件；请使用签署文件哈希的 ECDSA 或 RSA 密钥",
  "ChainError.HsmPath": "HSM 密钥不支持派生；请使用路径 m",
  "ChainError.RawNeedsHsm": "签署原始摘要的密钥，用途必须是 raw，且位于 HSM 中或签名方案为 schnorr-secp256k1-taproot",
  "ChainError.RawOutput": "Taproot 密钥的原始摘要必须为 32 字节且不全为零；输出带脚本时，其后须附 32 字节的默克尔根",
  "ChainError.RawDigest": "原始摘要必须为 32 字节且不全为零",
  "ChainError.Pkcs1Digest": "PKCS#1 v1.5 密钥的原始摘要必须为 32、48 或 64 字节且不全为零",
  "ChainError.P384Digest": "ecdsa-p384 密钥的原始摘要必须为 32 或 48 字节且不全为零",
  "ChainError.RawList": "内容不是有效的 RawDigestList：{value:english}",
  "ChainError.ListNeedsEdition": "一个请求包含多个摘要需要 edition = 2 的策略包；在此之前，每个请求请只发送一个摘要",
  "ChainError.Entry": "摘要 {number}：{why}",
  "ChainError.TooManySignatures": "请求需要 {count} 个签名，但上限为 {max}；请拆分为多个请求",
  "ChainError.OutsideAccount": "派生路径 {path:code} 不在请求的路径 {account:code} 之下",
  "ChainError.UnpaidReceiver":
    "交易没有向收款路径 {path:code} 的地址 {address:code} 付款；请更正路径（--to-path）或交易",
  "ChainError.MessageForChain": "请求指定了链，但内容是消息；请将链留空",
  "ChainError.SolanaTransaction": "内容是 Solana 交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
  "ChainError.PaymentForChain": "请求指定了链，但内容是付款文件；请将链留空",
  "ChainError.Payment": "付款文件：{value}",
  "ChainError.TypedData": "结构化数据：{value:english}",
  "ChainError.Psbt": "PSBT：{value}",
  "ChainError.Solana": "Solana：{value}",
  "ChainError.Tron": "Tron：{value}",
  "ChainError.WalletNeedsEdition": "比特币和 Solana 需要 edition = 2 的策略包",
  "ChainError.NeedsEditionThree": "Tron、收款路径、BIP-137 消息、测试消息和 JWT 需要 edition = 3 的策略包",
  "ChainError.Bip137Scheme":
    "BIP-137 需要签名方案为 ecdsa-secp256k1 的密钥，且不支持 Taproot 地址；请用 BIP-322 消息证明 Taproot 地址",
  "ChainError.TrialNeedsThreshold": "只有门限密钥能签署测试消息",
  "ChainError.Trial": "测试消息需要 32 字节的仪式 ID，且不能带链或派生路径",
  "ChainError.JwtAlgorithm": "令牌的 alg 为 {given}，但密钥使用 {key} 签名",
  "ChainError.JwtNeedsHsm": "只有用途为 jwt 的 HSM 密钥能签署 JWT",
  "ChainError.Network": "请求指定的链 {given:code} 不是 {main} 网络；主网是 {id:code}",
  "ChainError.WalletScheme": "{main} 需要签名方案为 {schemes} 的密钥",
  "ChainError.NeedsWallet": "解析比特币和 Solana 内容需要密钥的地址，因此必须连同密钥一起读取；这是程序缺陷",
  "ChainError.StraySignature": "签名与内容不符：它针对其他字节，或由其他密钥生成；这是程序缺陷",
  "ChainError.Address": "{given:code} 不是 EVM 地址：{why:english}",
  "ChainError.PublicKey": "公钥不是 secp256k1 的 SEC1 点",
  "ChainError.Signature": "r、s 或恢复 ID 超出范围，或 s 为高位值（EIP-2）",

  "scheme.name": "{name}",
  "scheme.either": "{first} 或 {second}",

  "UnsupportedType.Blob": "不签署带 blob 的交易（EIP-4844，类型 0x03）；请用其他钱包发布 blob",
  "UnsupportedType.SetCode":
    "不签署委托账户的交易（EIP-7702，类型 0x04）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
  "UnsupportedType.Authorization":
    "不签署委托账户的授权（EIP-7702，前缀 0x05）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
  "UnsupportedType.Arbitrum":
    "不签署 Arbitrum 的充值、可重试和内部交易（类型 0x64 至 0x6a）：它们由链创建；请签署对父链上 Arbitrum Inbox 合约的调用",
  "UnsupportedType.ZkSync":
    "不签署 ZKsync 的 EIP-712 交易（类型 0x71），因此不支持代付和工厂依赖；密钥可签署该链的普通交易，手续费由自己的账户支付",
  "UnsupportedType.Tempo":
    "不签署 Tempo 交易（类型 0x76），因此不支持其调用列表、手续费代币和代付；密钥可签署该链的普通交易，每笔一个调用",
  "UnsupportedType.Celo":
    "不签署 Celo 的手续费币种交易（CIP-64，类型 0x7b；CIP-42，类型 0x7c）；密钥只能签署以 CELO 支付手续费的交易，账户须持有 CELO",
  "UnsupportedType.Deposit": "不签署 OP Stack 充值交易（类型 0x7e）：它们由链创建；请签署对父链上跨链桥合约的调用",

  "NotReadable.Digest": "32 字节的内容可能是摘要",
  "NotReadable.NotUtf8": "不是 UTF-8（第 {at} 字节为 0x{byte}）",
  "NotReadable.Wide": "不是 UTF-8，而是 UTF-16 或 UTF-32",
  "NotReadable.Control": "含有控制字符（第 {at} 字节为 U+{code}）",
  "NotReadable.Transaction": "{chains} 链会把它当作交易，并把签名当作发送该交易的授权",

  "message.change_length": "请增加或删除一个词",
  "message.save_as_utf8": "请保存为 UTF-8",
  "message.remove_controls": "请删除这些字符",
  "message.not_signed": "不签署此类链的交易",

  "BadSolana.Content": "内容不是有效的 protobuf SolanaTransaction：{value:english}",
  "BadSolana.Unreadable":
    "内容不是含签名不超过 {TRANSACTION_MAX_BYTES} 字节（版本 1 为 {MAX_BYTES} 字节）的交易或消息；可能被截断，或末尾有多余字节",
  "BadSolana.VersionOne": "版本 1 的消息（SIMD-0385）需要第 5 版策略格式；请构建传统或版本 0 的消息",
  "BadSolana.InvalidVersionOne":
    "版本 1 的消息含有未知或无效的设置、无效的账户索引，或超过 {SIGNERS_MAX} 个签名者、{ACCOUNTS_MAX} 个账户或 {INSTRUCTIONS_MAX} 条指令",
  "BadSolana.DuplicateAccount": "消息重复列出了账户 {account:code}",
  "BadSolana.InvalidSignature": "{signer:code} 的签名未通过验证；它可能针对修改前的交易",
  "BadSolana.Address": "{given:code} 不是有效的 Solana 地址：必须是 Base58 编码的 32 字节，区分大小写",
  "BadSolana.NotASigner":
    "密钥在路径 {path:code} 的地址 {address:code} 不是交易的签名者；请用 --signer 指定签名路径，用 --to-path 指定仅收款的路径",
  "BadSolana.PayeeMismatch": "交易既未向请求指定的收款方 {payee:code} 的关联代币账户转账，也未创建该账户",
  "BadSolana.NotText": "链下消息必须是小于 64 KiB 的 UTF-8 文本",

  "BadTron.Unreadable":
    "内容不是交易的 protobuf raw_data；可能被截断，或是 JSON、十六进制或完整的 Transaction：请发送 raw_data_hex 的字节",
  "BadTron.NotCanonical":
    "{message:code} 含有未知字段、未使用的字段（auths、scripts、provider、ContractName），或字段重复、顺序有误；请用 Tron 库构建交易",
  "BadTron.ContractCount": "交易有 {count} 个合约，但 Tron 只接受一个；请为每个合约单独构建交易",
  "BadTron.TypeMismatch": "合约类型为 {number:code}，与其类型 URL {url:code} 不符",
  "BadTron.ReferenceBlock": "交易需要近期的引用区块：2 字节的 ref_block_bytes 和 8 字节的 ref_block_hash",
  "BadTron.Field": "{field} 必须是{want}",
  "BadTron.TooLarge": "{what}有 {bytes} 字节，但上限为 {max}",
  "BadTron.NotOwner":
    "交易的所有者是 {owner:code}，但密钥在路径 {path:code} 的地址是 {address:code}；请指定所有者的路径（--path）。不支持作为多签账户的签名者为其他账户签名",
  "BadTron.Address": "{given:code} 不是 Tron 地址：应为以 T 开头、带校验和的 34 个字符，区分大小写",
  "BadTron.Message": "只签署交易，不签署消息",
  "BadTron.Disguised": "消息是一笔交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
  "BadTron.AlreadySigned": "交易已有签名；不支持多签账户",
  "BadTron.HexMismatch": "`raw_data` 与 `raw_data_hex` 不是同一笔交易；每次修改后请重新构建交易",
  "BadTron.IdMismatch":
    "`txID` 不是此交易的 ID {id:code}；每次修改后请重新构建交易。用 tronpy 离线构建时，ID 不含附言和 `Permission_id`：此时请将 `txID` 设为该值",
  "BadTron.OtherTransaction": "已签名的交易不是所提交的交易",

  "tron.address": "以 0x41 开头的 21 字节地址",
  "tron.one_trx": "不小于 1000000（1 TRX）的数",
  "tron.resource": " BANDWIDTH 或 ENERGY",
  "tron.other_account": " owner_address 以外的账户",
  "tron.file": "文件",
  "tron.one_contract": "只含一个合约的列表",
  "tron.bool": " `true` 或 `false`",
  "tron.object": " JSON 对象",
  "tron.text": "文本",
  "tron.hex": "每字节两位的十六进制数",
  "tron.number": "其类型范围内的整数",
  "tron.any_address": "十六进制地址，或校验和正确的 Base58 地址",
  "tron.any_resource": " BANDWIDTH、ENERGY 或 TRON_POWER",
  "tron.raw_data": "`raw_data` ",
  "tron.memo": "附言",
  "tron.positive": "正数",
  "tron.not_negative": "非负数",

  "jwt.algorithm": "alg 必须是 ES256、ES384、RS256 或 PS256",
  "jwt.text": "iss、sub、typ 和 kid 必须是 1 至 512 字节且不含控制字符的字符串",
  "jwt.audience": "aud 必须是一个字符串或 1 至 16 个字符串的列表，每个为 1 至 512 字节且不含控制字符",
  "jwt.times": "iat 和 exp 必须是 1970 年起的整数秒，且 exp 必须晚于 iat",
  "jwt.malformed": "内容必须是规范编码的 JwtBody，带有与 alg 相符的摘要",
  "jwt.too_many_claims": "除 iss、aud、sub、iat、exp 和 jti 外，令牌最多有 64 个声明",
  "jwt.claim_name": "声明的名称必须是 1 至 128 个 ASCII 字符，不含空格",
  "jwt.claim_case": "声明的名称不能与其他声明或 iss、aud、sub、iat、exp、jti 仅大小写不同",
  "jwt.unsorted": "其他声明的名称必须排序",
  "jwt.expiry_given": "声明中不能包含 exp；请改为指定令牌的有效时长",
  "jwt.duplicate_member": "JSON 对象不能有两个同名成员",
  "jwt.not_json": "头部和声明必须各是一个 UTF-8 编码的 JSON 对象",
  "jwt.too_long": "头部和声明经 Base64url 编码后不能超过 16384 字节",
  "jwt.encoding": "签名输入必须是以一个点号分隔的头部和声明，采用无填充的 Base64url 编码",
  "jwt.header": "头部只能包含 alg、typ、kid 和 x5t",
  "jwt.thumbprint": "x5t 必须是证书的 SHA-1 哈希，采用 Base64url 编码（27 个字符），而不是十六进制",
  "jwt.thumbprint_edition": "x5t 需要第 4 版策略格式",
  "jwt.id": "jti 必须是至少 22 个字符、含 128 个随机位的字符串",
};
