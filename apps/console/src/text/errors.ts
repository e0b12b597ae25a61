// Texts of errors. Upper-case keys are the nodes' error codes.

import type { Texts } from "../i18n.js";

export const errors = {
  "fact update_first": ["Nodes that need an upgrade", "版本过旧的节点"],
  "fact not_heard_of": ["Nodes that have not responded", "未响应的节点"],
  NO_ANSWER: [
    "The node is not responding. Try again, or use another node's console.",
    "节点无响应。请重试或使用其他节点的页面。",
  ],
  LOGGED_OUT: ["Your session has ended. Log in again.", "会话已结束，请重新登录。"],
  UNKNOWN_PASSKEY: [
    "This passkey is not in the active policy, or is not authorised for this action. Contact an admin.",
    "当前规则中没有此通行密钥，或它不能用于此操作。请联系管理员。",
  ],
  PASSKEY: ["The passkey signature was not accepted: {0}.", "通行密钥的签名被拒绝（{0}）。"],
  ACL: ["The policy does not give you access to this.", "规则不允许你查看此内容。"],
  REQUEST_NOT_FOUND: [
    "The request does not exist on this node, or you do not have access to it.",
    "本节点没有你有权查看的该请求。",
  ],
  NOT_WAITING: ["The request is no longer pending approval.", "该请求已不再等待批准。"],
  APPROVAL_MISMATCH: [
    "The request shown here does not match the node's copy. Nothing was approved. Reload the page, and contact an operator if this happens again.",
    "页面显示的内容与节点的记录不一致，未批准。请重新加载；若仍如此，请告知运维人员。",
  ],
  APPROVAL_EXPIRED: [
    "This page is out of date, and the approval was not accepted. Reload it and approve again.",
    "页面内容已过时，批准未被接受。请刷新页面后重新批准。",
  ],
  ALREADY_APPROVED: ["You have already approved this request.", "你已经批准过。"],
  ALREADY_SIGNED: ["The request has already been signed.", "已经签名。"],
  POLICY_DENIED: ["The policy does not permit this request.", "没有规则允许此操作。"],
  VELOCITY_LIMIT: ["The request would exceed a velocity limit.", "限额不足。"],
  FROZEN: ["The key is frozen.", "密钥已冻结。"],
  REJECTED: ["An approver rejected the request.", "已被驳回。"],
  CANCELLED: ["The request was cancelled.", "已被撤回。"],
  EXPIRED: ["The request has expired.", "已过期。"],
  OVERLOADED: ["The node is busy. Try again in a moment.", "节点繁忙，请稍后重试。"],
  PARAMETER_RANGE: ["The input is not valid.", "输入无效。"],
  BUNDLE_EDITION: [
    "Some nodes cannot read this bundle edition yet. Upgrade them before anyone signs.",
    "部分节点尚无法读取这些规则。请在签署前先升级。",
  ],
} satisfies Texts;
