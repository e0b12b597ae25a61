// Texts of the approvals screens.

import type { Texts } from "../i18n.js";

export const approvals = {
  or: [" or ", "或"],
  nothingPending: ["No requests are pending your approval.", "没有待你批准的请求。"],
  waitsForOthers: ["Approved by you, waiting for others", "你已批准，等待其他人"],
  rejectOrMore: ["View details or reject", "驳回或查看详情"],
  reviewInFull: ["Review the full request", "查看全文并决定"],
  selectForBatch: ["Select for batch approval", "与其他请求一起批准"],
  approveSelected: ["Approve {0} selected {1}", "一次批准 {0} 项 {1}"],
  batchMax: ["You can approve at most {0} requests at a time.", "一次最多批准 {0} 项。"],
  approvedOf: ["You approved {0} of {1} requests.", "你已批准 {1} 项中的 {0} 项。"],
  youApproved: ["You approved this request.", "你已批准。"],
  confirmElsewhere: [
    "Your approval does not count yet. The policy requires you to confirm it in another node's console, so that one compromised console cannot deceive you.",
    "批准尚未生效。规则要求你在另一个节点再次核对，以免被单个页面欺骗。",
  ],
  confirmAt: ["Confirm at {0}", "前往 {0} 确认"],
  readAgain: [
    "This is this node's own copy of the request. Approve it only if it matches what you saw in the previous console.",
    "请再次核对：以下是本节点记录的内容。只有与刚才所见一致时才批准。",
  ],
  consolesDiffer: [
    "Do not continue. The content you signed in the other console differs from this node's copy, or the policy has just changed. Nothing was approved. Contact an operator.",
    "请停止操作。你的通行密钥在另一页面签署的内容与本节点显示的不同，或规则刚刚变更。未批准任何请求。请告知运维人员。",
  ],
  unnamed: ["Unnamed payee", "名单中没有名称"],
  terms: ["Details", "条款"],
  approvedBy: ["Approved by", "已批准"],
  missing: ["Still needed", "仍需批准"],
  budgetRemaining: ["At most {0} of {1} remains after this request ({2})", "此后至多剩余 {0}，共 {1}（{2}）"],
  budgetExceeded: [
    "Limit {0} has at most {1} remaining. After approval, the request will wait until enough budget is available.",
    "{0} 至多剩余 {1}。批准后需等待额度恢复。",
  ],
  firstPayment: ["This key has never paid this payee.", "此密钥从未向该收款方付款。"],
  firstPayments: ["Payees that this key has never paid: {0}.", "此密钥从未付款过的收款方：{0} 个。"],
  similarAddress: [
    "This address resembles another known address but is different. Compare every character.",
    "此地址与另一地址相似，但并不相同。请逐字核对。",
  ],
  payeeUnchecked: [
    "This node cannot yet check whether the payee is new or resembles another address.",
    "本节点暂时无法判断收款方是否为首次付款或与其他地址相似。",
  ],
  approveAgain: [
    "Your earlier approval no longer counts, because the policy has changed or the request needs a final approval.",
    "你之前批准过此请求，但规则此后已变更，或此请求还需要最终批准，请重新批准。",
  ],
  finalApproval: [
    "Yours is the final approval. The request then expires at {0} if it has not been signed.",
    "你的批准是最终批准。批准后，此请求若到 {0} 仍未签名即过期。",
  ],
  blocked: ["This request cannot be signed at present: {0}", "目前无法签名：{0}"],
  morePayments: [
    "{0} more payments are listed in the text below and included in the total above.",
    "另有 {0} 笔付款见下方文本，已计入上方总额。",
  ],
  signedText: ["Text to be signed", "你将签署的文本（英文原文）"],
  compareFingerprint: [
    "Every node's console should show the same fingerprint:",
    "每个节点的页面都会显示相同的核对词：",
  ],
  nothingWhileExpired: [
    "No request can reach you while the policy bundle is expired.",
    "规则过期期间，你不会收到任何请求。",
  ],
} satisfies Texts;
