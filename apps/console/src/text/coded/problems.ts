// The messages about errors and warnings in a bundle's files (policy/src/error).

import type { Translations } from "../../coded/translate.js";

export const problems: Translations = {
  "bundle.at": "{file} 第 {line} 行第 {column} 列：{problem:english}",
  "bundle.in_file": "{file}：{problem:english}",

  "Problem.Missing":
    "缺少此文件；策略包应包含 `policy.cedar`、`assets.toml`、`roster.toml`、`bundle.toml` 和 `lists/*.txt`",
  "Problem.UnknownFile":
    "此文件不属于策略包；请删除。如果它是名单、测试用例、ABI 或模板，请按 `lists/vendors.txt`、`tests/payouts.case.toml`、`abi/vault.json` 或 `routes/pay.json` 的形式命名",
  "Problem.StrayFile": "这是编辑器或文件管理器留下的文件，不属于策略包；请删除",
  "Problem.TooLarge": "超过上限 {limit}，请缩减：{what:english}",
  "Problem.NotUtf8": "文件不是 UTF-8 文本；请保存为 UTF-8",
  "Problem.Abi": "不是有效的 Solidity 合约 ABI：{message:english}",
  "Problem.Cedar": "{message:english}{advice:english}",
  "Problem.Template": "此规则是模板；请写明 `principal` 和 `resource`",
  "Problem.NoId": '规则没有 `@id`；请为每条规则指定唯一的 ID，如 `@id("payouts-small")`',
  "Problem.UnknownAnnotation":
    "未知的注解 {name:code}；支持 `@id` 和 `@description`，允许规则还支持 `@approvals` 和 `@approval_window`",
  "Problem.ApprovalWindow": "`@approval_window` 需要：{needs:english}",
  "Problem.PermitAnyAction": '允许规则必须写明操作，如 `action == Action::"sign"`，否则会允许所有操作',
  "Problem.UnknownName": "{name:code}（{what:english}）不存在；{known:english}",
  "Problem.UnknownConsoleNode":
    "节点 {name:code} 不存在；节点在 `roster.toml` 中定义，因此来自此控制台地址的通行密钥签名不会被接受",
  "Problem.NewerEdition": "策略使用第 {edition} 版策略格式，但此程序最高支持第 {known} 版；请升级此程序",
  "Problem.FieldNeedsEditionTwo":
    "{field:code} 需要第 2 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 2`",
  "Problem.SettingNeedsEditionThree":
    "{field:code} 需要第 3 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 3`",
  "Problem.Iban": "{given:code} 不是有效的 IBAN：{why}",
  "Problem.NonCanonicalAccount": "账户 {given:code} 在所有请求中都会规范化为 {written:code}；请使用该写法",
  "Problem.Value": "{given:code}（{what:english}）无效：{want:english}",
  "Problem.ConfusableCharacter": "此处有{what}（U+{number}）；{remedy}",
  "Problem.CarriageReturns": "各行仅以回车符结尾（旧式 Mac 格式）；请用 Unix 或 Windows 换行符保存文件",
  "Problem.Checksum":
    "{given:code} 有输入错误：大小写校验和（EIP-55）不符；请重新复制地址，如果确信每一位都正确，也可以全部写成小写",
  "Problem.NonCanonical": "{given:code} 永远不会匹配：此{what}应写作 {written:code}",
  "Problem.NonCanonicalTypedValue":
    "{given:code} 不会匹配地址或数字：请写作 {written:code}；如果该值是字节或文本，请用 `containsAny` 同时匹配两种写法",
  "Problem.Range": "{condition:code} 的结果是固定的（{holds:english}）：{field:code} 的取值范围为 {range:english}",
  "Problem.Uncovered": "允许规则 {rule:code} {gap}",
  "Problem.PossibleTypo": "{given:code} 可能有误：{why}",
  "Problem.SingleBankIdentifier":
    "付款文件可能用其他方式或仅用 IBAN 标识银行 {given:code}，此条件会漏掉这些情况；请改用 `context.payment.banks.contains(...)`，它会检查所有标识（需要第 2 版策略格式）",
  "Problem.KeyCaseConflict": "密钥 {given:code} 在策略包的其他位置写作 {other:code}，而密钥名称区分大小写；请统一写法",
  "Problem.ComparedWithSet": '任何成员都不会等于 {kind}::"{name}"；请用 `in` 判断成员关系',
  "Problem.Contradiction":
    "{field:code} 不可能既是 {one:code} 又是 {other:code}，因此此条件永不成立；如需匹配其中之一，请使用 `||`",
  "Problem.TypeOfOtherAction":
    "{written:code} 类型的结构化数据按操作 {action:code} 判定，因此此规则不会匹配它；请写明该操作",
  "Problem.TypeCaseMismatch": "{given:code} 可能有误：已知的类型是 {written:code}，而类型名称区分大小写",
  "Problem.MistypedKey": "密钥 {given:code} 只在此处出现；是否应为 {other:code}？",
  "Problem.NeverApplies": "此限额永远不会生效：{why}",
  "Problem.ConflictingPayeeNames":
    "此收款方在这里名为“{name:name}”，在别处名为“{other:name}”；审批人只会看到一个名称，请统一",
  "Problem.TwoEntries": "一行中有两个账户或地址；请每行只写一个",
  "Problem.HashInName": "`#` 表示注释的开始：名称含有它时请加引号；如需注释，请在它两侧各加一个空格",
  "Problem.Thousands":
    "{given:code} 等于 {value}，因为点号后的数字是小数；如果点号是千位分隔符，请写 {thousands:code}，否则请写 {value:code}",
  "Problem.Columns": "每行必须有一个地址或账户，且最多一个名称；请删除其他列，或为含逗号的名称加引号",
  "Problem.InvalidAlso":
    "`also` 指定与原生币共用余额的合约；请在该原生币的条目中设置，并用 `also_decimals` 给出合约的小数位数",
  "Problem.NeedsEditionTwo":
    "{what:english} 需要第 2 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 2`",
  "Problem.NeedsEditionThree":
    "{what:english} 需要第 3 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 3`",
  "Problem.NeedsEditionFour":
    "{what:english} 需要第 4 版策略格式；所有节点都支持后，请在 `bundle.toml` 中写入 `edition = 4`",
  "Problem.KeyInRoute":
    "路由 {route:code} 中 {place:code} 的值疑似密钥，而每个客户端都能读取策略包；请将其移至 `node.toml` 中处理方的 `secret_file`，模板可通过占位符 `processor.secret` 读取",
  "Problem.UnusedTemplate": "`routes.toml` 中没有路由以此文件为 `body`；请删除此文件",
  "Problem.UnlimitedCurrency":
    "路由 {route:code} 可以用 {currencies} 扣取任意金额，因为限额只统计自己的 `asset`；请为每个币种添加限额，或从路由中移除该币种",
  "Problem.WrongFingerprint":
    "指纹与 `created`、`rsa_modulus` 和 `rsa_exponent` 所描述的密钥不符，该密钥的指纹为 {actual:code}；请用 `tally token recipient` 重新生成此表",
  "Problem.ExportWithoutApprovals": '`export` 的允许规则必须带有 `@approvals`，如 `@approvals("2 of security")`',
  "Problem.DuplicateAsset":
    '资产 {value:code} 出现了两次；请删除一个。如果原生币与合约共用余额，请在原生币的条目中用 `also = "0x..."` 和 `also_decimals` 指定该合约',
  "Problem.ValuePresenceTest":
    "规则不能判断价值是否存在，也不能整体使用 `context`；请读取 `context.value.amount`。资产没有价格时，这样的允许规则不匹配，禁止规则则会拒绝请求",
  "Problem.ValueWithoutPrices": "`context.value` 需要 prices.toml 和 `edition = 4`",
  "Problem.AttestationPresenceTest":
    "规则不能判断评估是否存在，也不能整体使用 `context`；请读取具体字段，如 `context.risk.score`。缺少评估时，这样的允许规则不匹配，禁止规则则会拒绝请求",
  "Problem.Duplicate": "{value:code}（{what:english}）出现了两次；请删除一个",
  "Problem.ForbidWithApprovals":
    "禁止规则不能带 `@approvals`，因为任何审批都不能推翻它；请删除此注解，或将其移到允许规则上",
  "Problem.ApprovalsUnsupported":
    "规则带有 `@approvals`，但操作 {action:code} 不能等待审批，因而总会被拒绝；只有签名、`reveal`、`forward`、`export`、`unfreeze`，以及对密钥、KEK 和令牌域的管理可以要求审批",
  "Problem.ApprovalsNeedEdition":
    "规则带有 `@approvals`，但在此版策略格式下，操作 {action:code} 不能等待审批；请在 `bundle.toml` 中将 `edition` 设为 {edition}",
  "Problem.ProtectionWithApprovals":
    "规则带有 `@approvals`，却包含操作 {action:code}；冻结和否决是紧急措施，在任何策略格式下都不能等待审批，请用不带 `@approvals` 的单独规则允许它",
  "Problem.GroupTooSmall":
    "{group:code} 组有 {persons} 名审批人，少于规则所需的 {needed} 名；请添加审批人，或减少所需的审批",
  "Problem.GroupsOverlap": "{approvals:code} 所需的审批人多于各组的总人数；同属两个组的审批人只计入其中一组",
  "Problem.SyncedPasskey":
    "{person:code} 所在的 {group:code} 组要求使用设备绑定的通行密钥，而此通行密钥可同步；请注册安全密钥",
  "Problem.NoKeys": "{name:code} 没有密钥；请至少添加一个",
  "Problem.AdminsNeeded": "必须设置 `admins_needed`，取值为 1 至管理员人数（{admins}）",
  "Problem.MaxOrCount": "限额 {id:code} 必须设置 `max`（金额）或 `count`（笔数），且只能设置其一",
  "Problem.KeyAndDomain": "限额不能同时指定 `key` 和 `domain`，因为没有请求兼有两者；请删除一个",
  "Problem.MaxWithoutAsset": "带有 `max` 的限额必须指定 `asset`，或指定用于合计多种资产的 `currency`",
  "Problem.MaxOutOfRange":
    "`max` 的小数位数超过该资产的 {decimals} 位，或数值超过上限（2^128 个最小单位）；请减小数值或减少小数位数",
  "Problem.CaseNeedsOneAction":
    "策略测试用例必须恰好包含以下一项：`transfer`、`spend`、`allowance`、`call`、`typed_data`、`payment`、`message`、`sign_bip137`、`prove_reserves`、`sign_jwt`、`sign_trial`、`raw`、`opaque`、`create_key`、`import_key`、`import_hsm_key`、`retire_key`、`destroy_key`、`refresh_key`、`repair_key`、`reshare_key`、`create_kek`、`change_kek`、`manage_domain`、`unfreeze`、`wrap`、`tokenize`、`forward`、`export`、`update_card`、`list_tokens`",
  "Problem.CaseKeySpec": "`threshold` 类型的密钥需要 `t` 和 `n`，`hsm` 类型的密钥需要 `home`",
  "Problem.HeaderDiffers": "此处的 {what:english} 与签署策略包时的不同；请重新打包并签署",
  "Problem.NoNativeCoin": "链 {chain:code} 有资产，却没有用于支付手续费的原生币；请添加一项不带合约的资产",
  "Problem.Internal": "无法加载策略包（{what:english}）；这是程序缺陷，请报告",

  "literal.chain": "链",
  "literal.number": "数字",
  "literal.byte_string": "字节串",
  "literal.bank_identifier": "银行标识",
  "literal.bank": "银行",
  "literal.address": "地址",
  "literal.account": "账户",

  "typo.network": "`assets.toml` 中没有此网络的原生币，因此其所有交易都无法解析",
  "typo.list_kind": "名单中没有此类条目；区块链请求使用地址，付款文件使用银行账户",
  "typo.chain": "`assets.toml` 中没有这条链",
  "typo.service": "ISO 20022 没有此服务级别；服务级别是大写代码，如 `SEPA`、`URGP` 和 `NURG`",
  "typo.instrument": "ISO 20022 代码由大写字母和数字组成，如 `INST`",
  "typo.invisible": "其中含有不可见字符",
  "typo.path": "它永远不会匹配，因为路径应写作 `m` 或 `m/0/7`，且不含强化派生",
  "typo.range": "它永远不会匹配，因为 `==` 不会展开 `*`；请使用 `like`",

  "unused.no_currency": "此操作不转移任何资产；请设置 `count` 而不是 `currency`",
  "unused.card_key": "银行卡操作使用令牌域而非密钥；请改设 `domain`",
  "unused.key_domain": "此操作用于密钥而非令牌域；请将 `domain` 改为 `key`",
  "unused.no_value": "此操作不转移资产；请去掉 `asset`、`to` 和 `list`",
  "unused.mixed":
    "它的资产、收款方和操作互不匹配；`assets.toml` 中的资产付给地址（`sign` 等），货币付给银行账户（`sign_payment`）",
  "unused.unlisted": "它的 `to` 不在它的 `list` 中",
  "unused.fee_count": "手续费按金额统计；请将 `count` 改为 `asset` 和 `max`",
  "unused.fee_payee": "手续费没有收款方；请去掉 `to` 和 `list`，也不要按 `to` 分别统计",
  "unused.fee_asset": "手续费以链的原生币支付；请将 `asset` 设为原生币，如 ETH",
  "unused.route": "只有操作 `forward` 才有 `route`",
  "unused.card_payee": "银行卡操作没有收款方；请去掉 `to` 和 `list`",
  "unused.currency": "没有路由以它的 `asset` 为扣款币种；请查看 `routes.toml`",
  "unused.route_domain": "它的 `route` 属于另一个令牌域",
  "unused.key": "没有任何规则允许使用它的密钥",

  "Lockout.NoAdmins":
    "此策略包将使管理员无法再更改策略：其中没有管理员；请在 `roster.toml` 中添加 `[[admin]]` 和 `admins_needed`",
  "Lockout.TooFewConsoles":
    "此策略包将使管理员无法再更改策略：下一个策略包需要 {needed} 名管理员签署，但只有 {able} 名能够签署，因为有控制台的节点少于 `pages_needed`；请先启用一个在 `console.toml` 中添加控制台、或为更多管理员配置密钥文件的策略包",
  "Lockout.AlteredPasskeys":
    "此策略包将使管理员无法再更改策略：下一个策略包需要 {needed} 名管理员签署，但只有 {able} 名能够签署，因为更改 `rp_id`、通行密钥的 `id` 或 `synced` 会使通行密钥失效；请在 `console.toml` 中撤销该更改，或为更多管理员配置密钥文件或新的通行密钥",
  "Lockout.NoProposer":
    "此策略包将使管理员无法再更改策略：没有客户端持有 TLS 密钥，也没有管理员能使用控制台，因此无人能提交下一个策略包；请在同一策略包中登记一个不属于任何组的客户端，并先用 `forbid` 阻止被盗的客户端",

  "CoverageGap.Batches":
    "会让批量付款绕过限额 {limit:code}，因为该限额只统计操作 `sign`；{remedy}。若去掉该限额的 `action`，它会拒绝此类请求",
  "CoverageGap.Allowances":
    '可授予代扣额度，而限额 {limit:code} 不统计代扣额度，被授权方因而可以转走超过该限额的资金；请添加带有 `action = "sign_allowance"` 的限额',
  "CoverageGap.Funding":
    '可向充值地址转入{asset}，却没有金额限额统计这些转入，盗用者可借此把资金库转到自己的充值地址；请添加带有 `action = "fund_deposit"` 的限额',
  "CoverageGap.Fees": '允许归集，却没有限额统计其手续费，反复归集可能耗尽余额；请添加带有 `action = "fee"` 的限额',
  "CoverageGap.NoTreasury": "用于 `consolidate`，而该操作需要资金库路径；请在 `wallets.toml` 中为该密钥设置 `treasury`",
  "CoverageGap.SweepMethod":
    "用于方法为 `consolidate` 的 `sign`，但从密钥 {key} 的充值路径到资金库的归集属于操作 `consolidate`；请为该操作添加允许规则",

  "gap.edition":
    "请在 `bundle.toml` 中写入 `edition = 3`，在 `contracts.toml` 的 `[[batch]]` 下列出批量合约，并收窄或删除此规则",
  "gap.opaque": "未能完整解析的批量交易按无法解析的内容处理，请将此规则限定于其他链或合约",
  "gap.account":
    "请在 `contracts.toml` 的 `[[batch]]` 下列出该 Safe 或账户，或让此规则要求其他 `context.typed.primary`",
  "gap.contract": "请在 `contracts.toml` 的 `[[batch]]` 下列出该合约，并删除此规则",
  "gap.any_asset": "任意资产",
};
