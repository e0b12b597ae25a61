// The messages about any kind of content, its key, and JWTs (libs/chains/src/error.rs and others).

import type { Rules } from "../../approvals/grammar.js";

export const content: Rules = {
  content: [
    [
      "the content is for chain id {code}, but the intent names chain `{quoted}`",
      "内容针对链 ID {0}，但请求指定的链是 {1}",
    ],
    [
      "the content starts with 0x{name}, which is not a known transaction type; build an EIP-1559 (0x02), EIP-2930 (0x01) or legacy EIP-155 transaction",
      "内容以 0x{0} 开头，不是已知的交易类型；请构建 EIP-1559（0x02）、EIP-2930（0x01）或传统 EIP-155 交易",
    ],
    [
      "the transaction has {id} bytes, but chains relay at most {id} before signing; split a batch: up to {id} transfers of coins or ERC-20 tokens fit",
      "交易有 {0} 字节，但链的转发上限为 {1}（签名前）；请拆分批量交易：最多容纳 {2} 笔原生币或 ERC-20 代币转账",
    ],
    [
      "the typed data has {id} bytes, but the maximum is {id}, plus {id} bytes of call data in a Safe transaction or a user operation; split a batch: up to {id} transfers of coins or ERC-20 tokens fit",
      "结构化数据有 {0} 字节，但上限为 {1}，Safe 交易或用户操作可另带 {2} 字节的调用数据；请拆分批量交易：最多容纳 {3} 笔原生币或 ERC-20 代币转账",
    ],
    [
      "the gas limit is {id}, but chain id {id} accepts at most {id} (EIP-7825); use the chain's gas estimate, and split a batch that needs more",
      "Gas 上限为 {0}，但链 ID {1} 最多接受 {2}（EIP-7825）；请使用链的 Gas 估算值，并拆分超出的批量交易",
    ],
    [
      "a legacy transaction without EIP-155 can be replayed on every chain and is not signed; add the chain id, or build an EIP-1559 transaction (type 0x02)",
      "不带 EIP-155 的传统交易可在任何链上重放，不予签署；请添加链 ID，或构建 EIP-1559 交易（类型 0x02）",
    ],
    [
      "the content does not have the RLP fields of an unsigned transaction of its type: nine for EIP-1559, eight for EIP-2930, or six plus the chain id and two zeros for legacy; check that it is not already signed",
      "内容的 RLP 字段与该类型的未签名交易不符：EIP-1559 为九个，EIP-2930 为八个，传统交易为六个加链 ID 和两个零；请检查它是否已签名",
    ],
    [
      "the transaction is not in canonical RLP encoding, or has trailing bytes",
      "交易不是规范的 RLP 编码，或末尾有多余字节",
    ],
    [
      "a key of scheme `{name}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`",
      "签名方案为 {0} 的密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
    ],
    [
      "an HSM key of scheme `{name}` cannot sign for an EVM chain; use one of scheme `ecdsa-secp256k1`",
      "签名方案为 {0} 的 HSM 密钥不能为 EVM 链签名；请使用签名方案为 ecdsa-secp256k1 的密钥",
    ],
    [
      "transactions with blobs (EIP-4844, type 0x03) are not signed; post blobs from another wallet",
      "不签署带 blob 的交易（EIP-4844，类型 0x03）；请用其他钱包发布 blob",
    ],
    [
      "transactions that delegate accounts (EIP-7702, type 0x04) are not signed: the delegated code could move all of the account's assets; to make several payments at once, use Disperse, a Safe or an ERC-4337 account",
      "不签署委托账户的交易（EIP-7702，类型 0x04）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
    ],
    [
      "authorizations that delegate an account (EIP-7702, prefix 0x05) are not signed: the delegated code could move all of the account's assets; to make several payments at once, use Disperse, a Safe or an ERC-4337 account",
      "不签署委托账户的授权（EIP-7702，前缀 0x05）：受托代码可转走账户的全部资产；批量付款请使用 Disperse、Safe 或 ERC-4337 账户",
    ],
    [
      "Arbitrum's deposit, retryable and internal transactions (types 0x64 to 0x6a) are not signed: the chain creates them; sign the call of Arbitrum's Inbox contract on the parent chain",
      "不签署 Arbitrum 的充值、可重试和内部交易（类型 0x64 至 0x6a）：它们由链创建；请签署对父链上 Arbitrum Inbox 合约的调用",
    ],
    [
      "ZKsync's EIP-712 transactions (type 0x71) are not signed, so paymasters and factory dependencies are not available; the key can sign ordinary transactions there, whose fee its own account pays",
      "不签署 ZKsync 的 EIP-712 交易（类型 0x71），因此不支持代付和工厂依赖；密钥可签署该链的普通交易，手续费由自己的账户支付",
    ],
    [
      "Tempo transactions (type 0x76) are not signed, so their call lists, fee tokens and fee payers are not available; the key can sign ordinary transactions there, with one call each",
      "不签署 Tempo 交易（类型 0x76），因此不支持其调用列表、手续费代币和代付；密钥可签署该链的普通交易，每笔一个调用",
    ],
    [
      "Celo's fee currency transactions (CIP-64, type 0x7b, and CIP-42, type 0x7c) are not signed; the key can sign only transactions whose fee is paid in CELO, which its account must then hold",
      "不签署 Celo 的手续费币种交易（CIP-64，类型 0x7b；CIP-42，类型 0x7c）；密钥只能签署以 CELO 支付手续费的交易，账户须持有 CELO",
    ],
    [
      "OP Stack deposit transactions (type 0x7e) are not signed: the chain creates them; sign the call of the bridge contract on the parent chain",
      "不签署 OP Stack 充值交易（类型 0x7e）：它们由链创建；请签署对父链上跨链桥合约的调用",
    ],
    ["the content is empty", "内容为空"],
    [
      "an Ed25519 key signs files of up to 64 KiB; use an ECDSA or RSA key, which signs their hash",
      "Ed25519 密钥只能签署不超过 64 KiB 的文件；请使用签署文件哈希的 ECDSA 或 RSA 密钥",
    ],
    ["derivation is not available for keys in an HSM; use path m", "HSM 密钥不支持派生；请使用路径 m"],
    [
      "a raw digest is signed only with a key that has the purpose `raw` and either is in an HSM or has the scheme `schnorr-secp256k1-taproot`",
      "签署原始摘要的密钥，用途必须是 raw，且位于 HSM 中或签名方案为 schnorr-secp256k1-taproot",
    ],
    [
      "a raw digest for a Taproot key must be 32 bytes long and not all zeros, followed by the 32-byte Merkle root if the output has scripts",
      "Taproot 密钥的原始摘要必须为 32 字节且不全为零；输出带脚本时，其后须附 32 字节的默克尔根",
    ],
    ["a raw digest must be 32 bytes long and not all zeros", "原始摘要必须为 32 字节且不全为零"],
    [
      "a raw digest for an `rsa-3072-pkcs1` key must be 32, 48 or 64 bytes long and not all zeros",
      "rsa-3072-pkcs1 密钥的原始摘要必须为 32、48 或 64 字节且不全为零",
    ],
    ["the content is not a valid RawDigestList: {message}", "内容不是有效的 RawDigestList：{0}"],
    [
      "several digests in one request need a policy bundle with `edition = 2`; until then send one digest per request",
      "一个请求包含多个摘要需要 edition = 2 的策略包；在此之前，每个请求请只发送一个摘要",
    ],
    ["digest {id}: {message}", "摘要 {0}：{1}"],
    [
      "the request asks for {id} signatures, but the maximum is {id}; send several requests",
      "请求需要 {0} 个签名，但上限为 {1}；请拆分为多个请求",
    ],
    ["derivation path {code} does not begin with the request's path {code}", "派生路径 {0} 不在请求的路径 {1} 之下"],
    [
      "the intent names a chain, but its content is a message; leave the chain empty",
      "请求指定了链，但内容是消息；请将链留空",
    ],
    [
      "the content is a Solana transaction, so the signature could move the key's funds; sign it as a transaction, with a key for transactions",
      "内容是 Solana 交易，签名可能转走密钥的资金；请用交易签名密钥将其作为交易签署",
    ],
    [
      "the intent names a chain, but its content is a payment file; leave the chain empty",
      "请求指定了链，但内容是付款文件；请将链留空",
    ],
    ["Bitcoin and Solana need a policy bundle with `edition = 2`", "比特币和 Solana 需要 edition = 2 的策略包"],
    [
      "Tron, receiving paths, BIP-137 messages, trial messages and JWTs need a policy bundle with `edition = 3`",
      "Tron、收款路径、BIP-137 消息、测试消息和 JWT 需要 edition = 3 的策略包",
    ],
    [
      "BIP-137 needs a key of scheme `ecdsa-secp256k1`, and has no form for Taproot addresses; prove a Taproot address with a BIP-322 message",
      "BIP-137 需要签名方案为 ecdsa-secp256k1 的密钥，且不支持 Taproot 地址；请用 BIP-322 消息证明 Taproot 地址",
    ],
    ["only a threshold key signs a trial message", "只有门限密钥能签署测试消息"],
    [
      "a trial message takes a run ID of 32 bytes, and no chain or derivation path",
      "测试消息需要 32 字节的仪式 ID，且不能带链或派生路径",
    ],
    ["the token's `alg` is {name}, but the key signs with {name}", "令牌的 alg 为 {0}，但密钥使用 {1} 签名"],
    ["only an HSM key with the purpose `jwt` signs JWTs", "只有用途为 jwt 的 HSM 密钥能签署 JWT"],
    [
      "the intent's chain `{quoted}` is not a {name} network; the main network is `{quoted}`",
      "请求指定的链 {0} 不是 {1} 网络；主网是 {2}",
    ],
    ["{name} requires a key of scheme {schemes}", "{0} 需要签名方案为 {1} 的密钥"],
    ["the challenge has {id} bytes, but must have 1 to {id}", "挑战值有 {0} 字节，但必须为 1 至 {1} 字节"],
    [
      "the challenge has the character U+{name}, but must be one line of printable ASCII",
      "挑战值含有字符 U+{0}，但必须是单行可打印 ASCII",
    ],
    ["the challenge begins or ends with a space", "挑战值以空格开头或结尾"],
    [
      "a block hash is 64 hex digits, or on Solana 32 bytes in Base58",
      "区块哈希必须是 64 位十六进制数，在 Solana 上是 Base58 编码的 32 字节",
    ],
    [
      "proofs of reserves are not available on Tron, because nodes sign no Tron messages; show control of an address with a small transfer whose memo is the challenge",
      "Tron 不支持储备证明，因为节点不签署 Tron 消息；请用一笔以挑战值为附言的小额转账证明持有地址",
    ],
    ["`alg` must be ES256, RS256 or PS256", "alg 必须是 ES256、RS256 或 PS256"],
    [
      "`iss`, `sub`, `typ` and `kid` must be strings of 1 to 512 bytes without control characters",
      "iss、sub、typ 和 kid 必须是 1 至 512 字节且不含控制字符的字符串",
    ],
    [
      "`aud` must be a string, or a list of 1 to 16 strings, each of 1 to 512 bytes without control characters",
      "aud 必须是一个字符串或 1 至 16 个字符串的列表，每个为 1 至 512 字节且不含控制字符",
    ],
    [
      "`iat` and `exp` must be whole numbers of seconds since 1970, and `exp` must be later than `iat`",
      "iat 和 exp 必须是 1970 年起的整数秒，且 exp 必须晚于 iat",
    ],
    [
      "the content must be a canonical JwtBody with a digest of 32 bytes",
      "内容必须是规范编码的 JwtBody，带有 32 字节的摘要",
    ],
    [
      "a token may have at most 64 claims besides `iss`, `aud`, `sub`, `iat`, `exp` and `jti`",
      "除 iss、aud、sub、iat、exp 和 jti 外，令牌最多有 64 个声明",
    ],
    [
      "a claim's name must be 1 to 128 ASCII characters, without spaces",
      "声明的名称必须是 1 至 128 个 ASCII 字符，不含空格",
    ],
    [
      "a claim's name must not differ only in letter case from another claim's, or from `iss`, `aud`, `sub`, `iat`, `exp` or `jti`",
      "声明的名称不能与其他声明或 iss、aud、sub、iat、exp、jti 仅大小写不同",
    ],
    ["the names of the other claims must be sorted", "其他声明的名称必须排序"],
  ],
  schemes: [
    ["`{name}` or {message}", "{0} 或 {1}"],
    ["`{name}`", "{0}"],
  ],
};
