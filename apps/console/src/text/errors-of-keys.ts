// Texts of the error codes that concern keys and cards.

import type { Texts } from "../i18n.js";

export const errorsOfKeys = {
  KEY_NOT_FOUND: ["The key does not exist, or you do not have access to it.", "该密钥不存在，或你无权查看。"],
  KEY_EXISTS: ["A key with this name already exists.", "已存在同名密钥。"],
  KEY_ALREADY_HELD: [
    "The cluster already has the key to be imported, or a related one.",
    "集群已持有要导入的密钥或与之相关的密钥。",
  ],
  KEY_NOT_ACTIVE: ["The key is not active yet.", "密钥尚未启用。"],
  KEY_PURPOSE: ["The key's purpose does not allow this kind of content.", "该密钥的用途不允许签署这类内容。"],
  KEY_SCHEME: ["The key's signature scheme cannot sign this kind of content.", "该密钥的签名算法不能签署这类内容。"],
  KEY_RETIRED: ["The key is retired and can never sign again.", "密钥已停用，永远不能再签名。"],
  KEY_NOT_RETIRED: ["A key must be retired before it is destroyed.", "销毁密钥之前必须先停用。"],
  KEY_NOT_EXPORTABLE: ["This key cannot be exported.", "该密钥不能导出。"],
  KEY_CHANGING: ["Another change to the key's shares is in progress.", "该密钥的分片正在进行另一项变更。"],
  STALE_EPOCH: ["Another change to the key's shares came first.", "该密钥的分片已先被另一项操作变更。"],
  NO_SHARE: ["This node holds no share of the key.", "本节点没有该密钥的分片。"],
  HOLLOW_SHARE: [
    "This node's share was restored from a backup, and cannot sign until the key is refreshed.",
    "本节点的分片是从备份恢复的，刷新密钥分片后才能签名。",
  ],
  REPAIR_NEEDED: [
    "A node has lost its share of the key. The key must be repaired first.",
    "有节点丢失了该密钥的分片，须先修复。",
  ],
  REPAIR_NOT_ACCEPTED: ["A node's operator has not consented to the repair.", "有节点的运维人员尚未同意此次修复。"],
  REQUEST_FORGOTTEN: [
    "The call may have been carried out. The node no longer keeps request IDs of this age.",
    "此调用可能已经执行。节点已不再保留这么早的请求 ID。",
  ],
  ONE_TIME_KEY_GONE: [
    "A node's one-time key for the import is gone. The import must be requested again.",
    "某节点用于导入的一次性密钥已失效，须重新发起导入。",
  ],
  IMPORT_INVALID: ["The file to be imported failed a node's checks.", "要导入的文件未通过节点的检查。"],
  HOME_NODE: [
    "The key is in the HSM of another node, and only that node can use it.",
    "该密钥在另一个节点的 HSM 中，只有该节点能使用。",
  ],
  HSM_NOT_OFFERED: ["The node's HSM does not support this kind of key.", "该节点的 HSM 不支持这类密钥。"],
  KEK_DISABLED: ["This version of the key-encryption key is disabled.", "密钥加密密钥的这个版本已禁用。"],
  KEK_DESTROYED: ["This version of the key-encryption key is destroyed.", "密钥加密密钥的这个版本已销毁。"],
  KEK_STATE: [
    "The state of the key-encryption key does not allow this change.",
    "密钥加密密钥的当前状态不允许此变更。",
  ],
  KEK_VERSION_UNKNOWN: ["The key-encryption key has no such version.", "密钥加密密钥没有这个版本。"],
  KEK_NOT_REPLICABLE: [
    "This version of the key-encryption key cannot be copied to a standby HSM.",
    "密钥加密密钥的这个版本不能复制到备用 HSM。",
  ],
  BLOB_TAMPERED: [
    "The wrapped data was modified, or belongs to another key or context.",
    "加密数据已被修改，或属于其他密钥或上下文。",
  ],
  CARD_INVALID: ["The value is not a valid card number.", "该值不是有效的卡号。"],
  CARD_BRAND: ["The token domain does not accept cards of this brand.", "令牌域不接受该品牌的银行卡。"],
  CARD_IN_TEXT: [
    "A text field appears to contain a card number. Nothing was stored.",
    "文本字段中似乎含有卡号，未保存任何内容。",
  ],
  CARD_DETAILS_INVALID: [
    "A detail of the card, such as its expiry date, is invalid or cannot be stored.",
    "银行卡的某项信息（如有效期）无效或无法保存。",
  ],
  CARD_INCOMPLETE: [
    "The route needs a detail that the stored card lacks.",
    "路由需要的某项信息在已保存的银行卡中缺失。",
  ],
  CARD_CHANGED: ["The card was changed by another update first.", "该银行卡已先被另一次更新修改。"],
  CVV_MISSING: [
    "The route needs the card's security code, which the node does not have.",
    "路由需要银行卡安全码，但节点没有该安全码。",
  ],
  SUBJECT_MISMATCH: ["The card is stored for another customer.", "该银行卡属于另一位客户。"],
  SUBJECT_NOT_KEPT: ["This token domain does not store to whom a card belongs.", "该令牌域不保存银行卡的归属信息。"],
  PURPOSE_REQUIRED: ["A request to reveal a card number must state its purpose.", "查看卡号的请求必须说明用途。"],
  ENUMERATION_GUARD: ["Too many similar card numbers have been tried.", "尝试过的相似卡号过多。"],
  TOKEN_NOT_FOUND: ["The token domain has no such card token.", "令牌域中没有该卡令牌。"],
  TOKEN_EXPIRED: ["The card token has expired.", "卡令牌已过期。"],
  TOKEN_SUSPENDED: ["The card token is suspended.", "卡令牌已暂停。"],
  TOKEN_SHREDDED: ["The card token was deleted.", "卡令牌已删除。"],
  TOKEN_USED_UP: [
    "The card number has been revealed as often as its token domain allows.",
    "该卡号的查看次数已达到令牌域的上限。",
  ],
  TOKENS_EXHAUSTED: [
    "The token domain's format has too few tokens left for this card.",
    "按令牌域的格式，此卡可用的令牌已不足。",
  ],
  TOKEN_DOMAIN_NOT_FOUND: [
    "The token domain does not exist, or you do not have access to it.",
    "该令牌域不存在，或你无权查看。",
  ],
  TOKEN_DOMAIN_SUSPENDED: ["The token domain is suspended.", "令牌域已暂停。"],
  TOKEN_DOMAIN_DELETED: ["The token domain was deleted, and its keys are destroyed.", "令牌域已删除，其密钥已销毁。"],
  TOKEN_DOMAIN_ONE_WAY: [
    "The token domain stores only fingerprints, not card numbers.",
    "该令牌域只保存指纹，不保存卡号。",
  ],
  DATA_KEY_SPENT: [
    "The token domain's data key has reached its maximum use and must be rotated.",
    "令牌域的数据密钥已达到使用上限，必须轮换。",
  ],
  KEY_VERSION_NEEDED: ["Card tokens or keys still depend on this key version.", "仍有卡令牌或密钥依赖此密钥版本。"],
  KEY_VERSION_STATE: [
    "The token domain has no such key version that can be retired.",
    "令牌域中没有这个可停用的密钥版本。",
  ],
  ROTATION_STATE: ["The state of the key rotation does not allow this change.", "密钥轮换的当前状态不允许此变更。"],
  IMPORT_STATE: ["Another run of the same card import is ahead of this one.", "同一批银行卡的另一次导入已在进行。"],
  BATCH_ROWS: ["The batch has too many rows.", "批量请求的行数过多。"],
  ROUTE_NOT_FOUND: ["The policy has no such route for this token domain.", "策略中没有该令牌域的这条路由。"],
  ROUTE_VALUE_INVALID: ["The amount or another value does not fit the route.", "金额或其他值不符合路由的要求。"],
  RECIPIENT_NOT_FOUND: [
    "The policy has no such recipient for this token domain, or the recipient's key has expired.",
    "策略中没有该令牌域的这个接收方，或接收方的密钥已过期。",
  ],
  PROCESSOR_NOT_CONFIGURED: [
    "The route's payment processor is not set up at the token domain's home node.",
    "令牌域的归属节点尚未配置该路由的支付处理方。",
  ],
  NOT_SENT: [
    "The node could not connect to the payment processor, and has sent nothing.",
    "节点无法连接支付处理方，未发送任何内容。",
  ],
  NO_RESPONSE: ["The payment processor has not responded yet.", "支付处理方尚未响应。"],
  FORWARD_IN_DOUBT: [
    "The card may have been charged, but the node has no readable response. Ask the processor before you repeat it.",
    "银行卡可能已被扣款，但节点没有收到可读的响应。重试前请先向处理方核实。",
  ],
} satisfies Texts;
