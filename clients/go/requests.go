package tigertally

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"tigertally.example/tigertally/internal/contract"
)

// State is the state of a request.
type State string

// The states of a request.
const (
	StateReceived  State = "received"
	StateWaiting   State = "waiting"
	StateRefused   State = "refused"
	StateCompleted State = "completed"
)

var (
	// By the numbers of RequestState (signing.proto).
	states        = map[int]State{2: StateRefused, 3: StateCompleted, 4: StateWaiting}
	stateProgress = []State{StateReceived, StateWaiting, StateRefused, StateCompleted}
	// The actions that have no number of their own, with that of their category.
	exactActions = map[string]int{
		"sign_jwt": actionSign, "sign_bip137": actionSign, "forward": actionReveal, "export": actionReveal,
		"import_key": actionCreateKey, "import_hsm_key": actionCreateHSMKey, signTransaction: actionSign,
	}
	outcomeReference = regexp.MustCompile(`^[A-Za-z0-9._:/-]{0,128}$`)
)

// Request is the status of a request. It has no signature, because only the signing call can check one: repeat that
// call with the request's ID.
type Request struct {
	RequestID, Key string
	// Action is a name such as "sign" or "create_key".
	Action string
	State  State
	// Reason is the error code of a refused request.
	Reason string
	// Approvers may approve a waiting request. ApprovedBy lists those who have approved it.
	Approvers, ApprovedBy []string
	// Metadata has the rule of a waiting request and the approvals that it lacks, as in [NeedsApprovalError].
	Metadata map[string]string
	// Silent lists the endpoints that did not answer, if no node returned a signature. They may know a later state.
	Silent []string

	intentDigest []byte
	signed       *Signed
}

// Request returns the most advanced status that any node reports, since a node may have missed the request. It fails
// with REQUEST_NOT_FOUND only if every node says so, and with an [UnavailableError] if a silent node may have it.
func (c *Client) Request(ctx context.Context, requestID string) (*Request, error) {
	id, err := parseRequestID(requestID)
	if err != nil {
		return nil, err
	}
	request, err := c.findRequest(ctx, id)
	return request, annotate(ctx, err, id.String())
}

func (c *Client) findRequest(ctx context.Context, id requestID) (*Request, error) {
	r := rpc{service: "SigningService", method: "GetRequest", timeouts: readTimeouts}
	query := contract.Encode("GetRequestRequest", contract.Fields{"tenant": c.tenant, "request_id": id[:]})
	var best *Request
	var failures lookupFailures
	for _, node := range c.nodes.all {
		response, err := c.nodes.once(ctx, node, r, query)
		if err == nil && !bytes.Equal(response.Message("request").Bytes("request_id"), id[:]) {
			err = wrongAnswer("", "%s described another request", node.endpoint)
		}
		if err != nil {
			failures.add(node.endpoint, err)
			continue
		}
		request := decodeRequest(id, response.Message("request"))
		if request.signed != nil {
			return request, nil
		}
		if best == nil || request.isAheadOf(best) {
			best = request
		}
	}
	if best == nil {
		return nil, failures.combined()
	}
	best.Silent = failures.silent
	return best, nil
}

func (r *Request) isAheadOf(other *Request) bool {
	byState := cmp.Compare(slices.Index(stateProgress, r.State), slices.Index(stateProgress, other.State))
	return cmp.Or(byState, cmp.Compare(len(r.ApprovedBy), len(other.ApprovedBy))) > 0
}

func decodeRequest(id requestID, message contract.Message) *Request {
	r := &Request{
		RequestID: id.String(), Key: message.Text("key"), Action: message.Text("action"), Reason: message.Text("reason"),
		State: cmp.Or(states[message.Enum("state")], StateReceived), intentDigest: message.Bytes("intent_digest"),
	}
	pending, decisions := message.Message("pending"), message.Messages("said")
	if message.Has("pending") {
		// This list has only the approvals that still count.
		decisions = pending.Messages("said")
	}
	ending := pending.Text("state")
	if r.State == StateWaiting && slices.Contains([]string{"rejected", "cancelled", "expired"}, ending) {
		r.State, r.Reason = StateRefused, strings.ToUpper(ending)
	}
	r.Metadata = map[string]string{}
	for index, need := range pending.Messages("needs") {
		if paths := need.Messages("paths"); len(paths) > 0 && r.State == StateWaiting {
			var missing []string
			for _, quorum := range paths[0].Messages("missing") {
				missing = append(missing, fmt.Sprintf("%d of %s", quorum.Uint("persons"), quorum.Text("group")))
			}
			rule := paths[0].Text("rule")
			r.Metadata["rule"] = cmp.Or(r.Metadata["rule"], rule)
			r.Metadata[fmt.Sprintf("missing_%d", index+1)] = rule + ": " + strings.Join(missing, ", ")
		}
	}
	for _, approver := range pending.Messages("approvers") {
		r.Approvers = append(r.Approvers, approver.Text("person"))
	}
	for _, decision := range decisions {
		if person := decision.Text("person"); decision.Text("verdict") == "approved" && !slices.Contains(r.ApprovedBy, person) {
			r.ApprovedBy = append(r.ApprovedBy, person)
		}
	}
	if message.Has("result") {
		r.signed = decodeSigned(id, message.Message("result"))
	}
	return r
}

// statement looks up a request, and returns it with the fields by which a cancellation or an outcome names it.
func (c *Client) statement(ctx context.Context, requestID string) (*Request, contract.Fields, error) {
	request, err := c.Request(ctx, requestID)
	if err != nil {
		return nil, nil, err
	}
	id, err := parseRequestID(requestID)
	return request, contract.Fields{
		"cluster": c.cluster, "tenant": c.tenant, "client": c.name, "request_id": id[:],
		"intent_digest": request.intentDigest,
	}, err
}

// Cancel cancels one of this client's requests, so that it can never be carried out. It fails with ALREADY_SIGNED if it
// is too late.
func (c *Client) Cancel(ctx context.Context, requestID string) error {
	request, body, err := c.statement(ctx, requestID)
	if err != nil {
		return err
	}
	action := cmp.Or(exactActions[request.Action], contract.Enum("INTENT_ACTION_"+strings.ToUpper(request.Action)))
	if action == 0 {
		return usage("this SDK cannot cancel a request to %q; use `tally request cancel`", request.Action)
	}
	body["key"], body["action"] = request.Key, action
	envelope, err := c.intentKey.envelope("cancellation", contract.Encode("CancellationBody", body))
	if err != nil {
		return err
	}
	r := rpc{service: "SigningService", method: "CancelRequest", timeouts: signTimeouts, key: request.Key}
	_, err = c.nodes.call(ctx, r, contract.Encode("CancelRequestRequest", contract.Fields{"cancellation": envelope}))
	return annotate(ctx, err, request.RequestID)
}

// Outcome says what happened to a transaction after it was signed.
type Outcome string

// The outcomes of a transaction.
const (
	OutcomeSent   Outcome = "sent"
	OutcomeFinal  Outcome = "final"
	OutcomeFailed Outcome = "failed"
)

// ReportOutcome records an outcome in the audit log of every node, and succeeds if one node accepts it. The reference
// is the transaction's hash or the bank's reference, and may be empty.
func (c *Client) ReportOutcome(ctx context.Context, requestID string, outcome Outcome, reference string) error {
	progress := 1 + slices.Index([]Outcome{OutcomeSent, OutcomeFinal, OutcomeFailed}, outcome)
	if progress == 0 || !outcomeReference.MatchString(reference) {
		return usage("the outcome must be sent, final or failed, and the reference up to 128 letters, digits and `._:/-`")
	}
	request, body, err := c.statement(ctx, requestID)
	if err != nil {
		return err
	}
	body["progress"], body["transaction"], body["at_ms"] = progress, reference, c.now().UnixMilli()
	envelope, err := c.intentKey.envelope("outcome", contract.Encode("OutcomeBody", body))
	if err != nil {
		return err
	}
	r := rpc{service: "ActivityService", method: "ReportOutcome", timeouts: readTimeouts}
	report := contract.Encode("ReportOutcomeRequest", contract.Fields{"outcome": envelope})
	var failures []error
	for _, node := range c.nodes.all {
		if _, err := c.nodes.once(ctx, node, r, report); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) < len(c.nodes.all) {
		return nil
	}
	byUsefulness := func(a, b error) int { return cmp.Compare(usefulness(refusalIn(a)), usefulness(refusalIn(b))) }
	return annotate(ctx, slices.MaxFunc(failures, byUsefulness), request.RequestID)
}
