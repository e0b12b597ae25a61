// Texts of errors. Upper-case keys are the error codes of docs/reference/errors.md, and those of the console itself.

import type { Texts } from "../i18n.js";
import { errorsOfKeys } from "./errors-of-keys.js";

export const errors = {
  ...errorsOfKeys,
  "fact update_first": ["Nodes that need an upgrade", "版本过旧的节点"],
  "fact not_heard_of": ["Nodes that have not responded", "未响应的节点"],
  "fact rule": ["Rule", "规则"],
  "fact condition": ["Failed condition", "未满足的条件"],
  "fact limit": ["Limit", "限额"],
  "fact node": ["Node", "节点"],
  "fact key": ["Key", "密钥"],
  "fact field": ["Field", "字段"],
  "fact action": ["Action", "操作"],
  "fact needed": ["Needed", "需要"],
  "fact available": ["Available", "可用"],
  NO_ANSWER: [
    "The node is not responding. Try again, or use another node's console.",
    "节点无响应。请重试，或使用其他节点的控制台。",
  ],
  NO_SUCH_CALL: ["The node has been upgraded. Reload the page.", "节点已升级，请重新加载页面。"],
  LOGGED_OUT: ["Your session has ended. Log in again.", "会话已结束，请重新登录。"],
  UNKNOWN_PASSKEY: [
    "This passkey is not in the active policy, or is not authorised for this action. Contact an admin.",
    "当前策略中没有此通行密钥，或它不能用于此操作。请联系管理员。",
  ],
  PASSKEY: ["The passkey signature was not accepted: {0}.", "通行密钥的签名未被接受（{0}）。"],
  ACL: ["The policy does not give you access to this.", "策略不允许你访问此内容。"],
  REQUEST_NOT_FOUND: [
    "The request does not exist on this node, or you do not have access to it.",
    "本节点没有该请求，或你无权查看。",
  ],
  REQUEST_UNKNOWN: ["Some nodes did not respond, so the request may exist.", "部分节点未响应，该请求可能存在。"],
  REQUEST_ID_CONFLICT: ["The request ID was already used for a different request.", "该请求编号已用于另一个请求。"],
  MALFORMED: ["The request is not correctly encoded.", "请求的编码不正确。"],
  OVERSIZED: ["The request is too large.", "请求过大。"],
  PARAMETER_RANGE: ["The input is not valid.", "输入无效。"],
  CONTENT_MISSING: ["The node does not have the file that the request refers to.", "节点没有该请求引用的文件。"],
  UNKNOWN_CLIENT: [
    "The client is not in the active policy, or its certificate has expired.",
    "客户端不在当前策略中，或其证书已过期。",
  ],
  INTENT_SIGNATURE: ["The request is not signed with the client's registered key.", "请求未使用客户端登记的密钥签名。"],
  EXPIRED: ["The request has expired.", "请求已过期。"],
  TOO_EARLY: ["The request is not valid yet. A clock may be wrong.", "请求尚未生效，可能是时钟有误。"],
  VALIDITY_TOO_LONG: ["The request is valid for longer than the policy allows.", "请求的有效期超过了策略允许的时长。"],
  CANCELLED: ["The request was cancelled.", "请求已被撤回。"],
  ALREADY_SIGNED: ["The request has already been signed.", "该请求已经签名。"],
  POLICY_DENIED: ["The policy does not permit this request.", "策略不允许此请求。"],
  VELOCITY_LIMIT: ["The request would exceed a velocity limit.", "该请求会超出限额。"],
  LIMIT_BLOCKED: [
    "A velocity limit is blocked for a while, because the clocks were wrong or its window was extended.",
    "由于时钟曾经有误或时间窗口被延长，某个限额暂时被锁定。",
  ],
  STATEMENT_MISSING: [
    "The policy requires an attestation from a risk provider, and the request has no valid one.",
    "策略要求风控服务商出具证明，但请求中没有有效的证明。",
  ],
  CEREMONY_OPEN: [
    "The key cannot be used until its ceremony is closed and recorded in the policy.",
    "密钥仪式结束并记入策略之前，不能使用该密钥。",
  ],
  FROZEN: ["The key or the whole cluster is frozen.", "密钥或整个集群已冻结。"],
  FREEZE_NOT_FOUND: ["No such freeze is in force.", "没有这项生效中的冻结。"],
  NO_PROOF: [
    "This node has no proof of the signature. Try another node's console.",
    "本节点没有该签名的证明，请尝试其他节点的控制台。",
  ],
  NOT_COSIGNED: ["Too few log witnesses have cosigned the proof so far.", "目前为该证明联署的日志见证方不足。"],
  APPROVALS_REQUIRED: ["The request needs more approvals.", "该请求还需要更多批准。"],
  REJECTED: ["An approver rejected the request.", "审批人驳回了该请求。"],
  NOT_WAITING: ["The request is no longer pending approval.", "该请求已不再等待批准。"],
  NOT_AN_APPROVER: ["You are not in a group whose approval this request needs.", "你不属于该请求所需的审批组。"],
  APPROVAL_INITIATOR: [
    "You operate the requesting client, so another approver must decide.",
    "你是请求方客户端的操作员，须由其他审批人决定。",
  ],
  APPROVAL_SIGNATURE: [
    "The approval is not signed with a key that the policy lists for this approver.",
    "该批准所用的密钥不是策略为此审批人登记的密钥。",
  ],
  APPROVAL_MISMATCH: [
    "The request shown here does not match the node's copy. Nothing was approved. Reload the page, and contact an operator if this happens again.",
    "页面显示的内容与节点的记录不一致，未批准。请重新加载；若仍如此，请告知运维人员。",
  ],
  APPROVAL_EXPIRED: [
    "This page is out of date, and the approval was not accepted. Reload it and approve again.",
    "页面内容已过时，批准未被接受。请刷新页面后重新批准。",
  ],
  ALREADY_APPROVED: ["You have already approved this request.", "你已经批准过该请求。"],
  TX_UNSAFE: [
    "Signing this transaction could lose money, so no rule can permit it.",
    "签署此交易可能造成资金损失，任何规则都不能许可。",
  ],
  TX_OPAQUE: [
    "The nodes cannot tell what this transaction does, and no rule permits such transactions.",
    "节点无法解析此交易的作用，且没有规则许可这类交易。",
  ],
  TX_UNPARSEABLE: ["The content is not a valid unsigned transaction.", "内容不是有效的未签名交易。"],
  TX_TYPE: ["The nodes do not sign transactions of this type.", "节点不签署此类型的交易。"],
  TX_UNPROVEN: [
    "The transaction does not prove the amount or the owner of a coin that it spends.",
    "交易未能证明所花费的币的金额或归属。",
  ],
  TX_NOT_OURS: [
    "The transaction spends from an address that is not known to belong to this key.",
    "交易的付款地址不是该密钥的已知地址。",
  ],
  FEE_TOO_HIGH: ["The fee exceeds the maximum for this key.", "手续费超过了该密钥的上限。"],
  BLOCKHASH_EXPIRED: [
    "The transaction has expired, or would expire before it is signed.",
    "交易已过期，或会在签名之前过期。",
  ],
  CHAIN_MISMATCH: [
    "The request names another chain than that of the transaction or the key.",
    "请求指定的链与交易或密钥的链不一致。",
  ],
  TYPED_DATA_INVALID: [
    "The typed data is invalid, or wallets could read it in different ways.",
    "结构化数据无效，或不同钱包可能有不同的解读。",
  ],
  PAYMENT_INVALID: [
    "The payment file is invalid, or has an element that the nodes do not support.",
    "付款文件无效，或含有节点不支持的元素。",
  ],
  BUNDLE_WAITS: [
    "The policy change is still time-locked, or is scheduled for later.",
    "该策略变更仍处于时间锁内，或已预定稍后生效。",
  ],
  BUNDLE_VETOED: [
    "This version of the policy was vetoed. It can become active only if the veto came too late.",
    "该策略版本已被否决。只有否决到达过晚时，它才可能生效。",
  ],
  BUNDLE_FORKED: [
    "The admins have signed two different policies with this version number.",
    "管理员签署了两份版本号相同但内容不同的策略。",
  ],
  BUNDLE_EXPIRED: [
    "The policy has expired or is not valid yet. The admins must renew it.",
    "策略已过期或尚未生效，须由管理员续期。",
  ],
  BUNDLE_INVALID: ["The policy is not valid.", "策略无效。"],
  BUNDLE_SIGNATURES: [
    "Too few admins have signed this policy, or it has a signature that is not an admin's.",
    "签署该策略的管理员不足，或含有非管理员的签名。",
  ],
  BUNDLE_DOWNGRADE: ["This version of the policy is older than the active one.", "该策略版本比当前生效的版本旧。"],
  BUNDLE_CHAIN: [
    "This draft is not based on the active policy. Start again from the active policy.",
    "该草稿不是基于当前策略的，请从当前策略重新开始。",
  ],
  BUNDLE_EDITION: [
    "Some nodes cannot read this bundle edition yet. Upgrade them before anyone signs.",
    "部分节点尚无法读取此版次的策略。请在签署前先升级。",
  ],
  EDITION_TOO_OLD: ["This request needs a later edition of the policy bundle.", "该请求需要更高版次的策略。"],
  BUNDLE_ROSTER: [
    "The policy changes the set of nodes in a way that the cluster does not accept.",
    "该策略对节点组成的变更不被集群接受。",
  ],
  BUNDLE_SETTLED: ["This version of the policy is already active or was superseded.", "该策略版本已生效或已被取代。"],
  BUNDLE_NOT_FOUND: ["This node does not have that version of the policy.", "本节点没有该策略版本。"],
  BUNDLE_MISMATCH: [
    "The nodes have different policies, or the policy has just changed. Try again.",
    "各节点的策略不一致，或策略刚刚变更。请重试。",
  ],
  STALE_POLICY: ["The node's policy is older than the request requires.", "节点的策略比请求所要求的旧。"],
  NODE_NOT_ACCEPTED: [
    "A node's operator has not consented to this change of nodes.",
    "有节点的运维人员尚未同意此次节点变更。",
  ],
  NODE_ALIVE: ["The machine that is being replaced or removed still responds.", "要替换或移除的机器仍有响应。"],
  NODE_HOLDS_KEYS: ["Removing the node would lose keys.", "移除该节点会导致密钥丢失。"],
  SIGNERS: ["Too few of the key's nodes are reachable to sign.", "可连接的签名节点不足，无法签名。"],
  VOTERS: ["Too few nodes are reachable to check a velocity limit.", "可连接的节点不足，无法核对限额。"],
  PARTICIPANTS: ["Too few nodes are reachable for this operation.", "可连接的节点不足，无法执行此操作。"],
  NOT_A_SIGNER: ["This node is a witness, and holds no key shares.", "本节点是见证节点，不持有密钥分片。"],
  OVERLOADED: ["The node is busy. Try again in a moment.", "节点繁忙，请稍后重试。"],
  HELPER_UNAVAILABLE: [
    "A helper process of the node does not respond, and the node is restarting it. Try again, or use another node.",
    "节点的辅助进程没有响应，节点正在重启它。请重试，或改用其他节点。",
  ],
  CONTENTION: [
    "Another attempt at this request, or another request under the same limit, came first. Try again.",
    "该请求的另一次尝试或同一限额下的其他请求抢先执行。请重试。",
  ],
  SESSION_ABORTED: ["The attempt to sign ended early. It may still complete.", "签名尝试提前结束，但仍可能完成。"],
  DEADLINE: ["The attempt timed out. It may still complete.", "尝试超时，但仍可能完成。"],
  IN_DOUBT: [
    "An earlier attempt may still complete at a node that is unreachable.",
    "先前的尝试仍可能在无法连接的节点上完成。",
  ],
  CLOCK_SKEW: ["A node's clock differs too much from the others.", "某节点的时钟与其他节点相差过大。"],
  STALE_INCARNATION: ["A node restarted during the attempt. Try again.", "尝试期间有节点重启。请重试。"],
  UNKNOWN_NODE: [
    "A node's certificate or identity key does not match the policy.",
    "某节点的证书或身份密钥与策略不符。",
  ],
  PROTOCOL_VIOLATION: [
    "A node's message violated the protocol. Tell an operator.",
    "某节点的消息违反了协议。请告知运维人员。",
  ],
  PEER_BANNED: [
    "A node failed a check that an honest node cannot fail, and is banned for this key.",
    "某节点未通过诚实节点必能通过的检查，已被禁止参与该密钥的操作。",
  ],
  LEARNING: [
    "This node is new, and is still copying the state of its peers. Use another node.",
    "本节点是新节点，仍在同步其他节点的状态。请使用其他节点。",
  ],
  RECOVERING: [
    "This node was restored from an older copy, and its peers have not accepted it yet. Use another node.",
    "本节点从旧副本恢复，尚未被其他节点接受。请使用其他节点。",
  ],
  ROLLED_BACK: [
    "A node was restored from an older copy, and its peers have stopped working with it.",
    "某节点从旧副本恢复，其他节点已停止与其协作。",
  ],
  LOG_UNCONFIRMED: [
    "This node has not reached a majority of nodes since it started. Try later, or use another node.",
    "本节点启动后尚未连接到多数节点。请稍后重试，或使用其他节点。",
  ],
  STORE_OUTDATED: [
    "The home node was restored from an older copy. Its operator must restore its backup, or accept the loss.",
    "归属节点是从较旧的副本恢复的。其运维人员必须恢复其备份，或接受数据丢失。",
  ],
  HSM: ["The node's HSM does not respond, or has refused the operation.", "节点的 HSM 无响应，或拒绝了该操作。"],
  HSM_STANDBY: ["The node's standby HSM does not respond.", "节点的备用 HSM 无响应。"],
  STORAGE: ["A node cannot read or write its storage. Tell an operator.", "某节点无法读写其存储。请告知运维人员。"],
  ARCHIVE_UNAVAILABLE: [
    "This needs old audit log entries, and the node cannot read its archive.",
    "此操作需要较早的审计日志，但节点无法读取归档。",
  ],
  BACKUP_FAILED: ["A node cannot write its backup and read it back.", "某节点无法写入并读回备份。"],
  TAMPERED: [
    "Stored data failed its integrity check. Tell an operator immediately.",
    "存储的数据未通过完整性校验。请立即告知运维人员。",
  ],
  INTERNAL: ["The node had an internal error. Its log has the details.", "节点发生内部错误，详情见节点日志。"],
} satisfies Texts;
