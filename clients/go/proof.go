package tigertally

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"time"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// A checkpoint has at most 100 signatures, including the node's own.
	cosignaturesMax = 99
	proofHeader     = "c2sp.org/tlog-proof@v1\nextra "
	// The numbers of Entry.completed, and of its tenant and request ID (tally/audit/v1/entry.proto).
	completedField, tenantField, requestIDField = 16, 1, 2
)

// Proof shows that a node has logged a request's signatures. The client checks only that it is about the request. To
// verify it, store Text as FILE and Intent as FILE.intent, and run `tally audit proof FILE`.
//
// Both are secrets, because a signed message can be a credential.
type Proof struct {
	Text Secret
	// Intent is empty unless this client made the request or is an auditor.
	Intent       Secret
	Cosignatures int
}

// Proof returns the proof of a signed request, from the first node that has one with enough cosignatures of log
// witnesses. It keeps asking for the time of wait. An error concerns only the proof: never sign again because of it.
func (c *Client) Proof(ctx context.Context, requestID string, cosignatures int, wait time.Duration) (*Proof, error) {
	id, err := parseRequestID(requestID)
	if err != nil {
		return nil, err
	}
	if cosignatures < 0 || cosignatures > cosignaturesMax {
		return nil, usage("the number of cosignatures must be from 0 to %d", cosignaturesMax)
	}
	// A node may have to read its archive, which takes longer than other reads.
	r := rpc{service: "AuditService", method: "GetProof", timeouts: signTimeouts}
	fields := contract.Fields{"tenant": c.tenant, "request_id": id[:], "min_cosignatures": cosignatures}
	for deadline := time.Now().Add(wait); ; {
		var failures lookupFailures
		for _, node := range c.nodes.all {
			response, err := c.nodes.once(ctx, node, r, contract.Encode("GetProofRequest", fields))
			if err == nil {
				text, count := response.Text("proof"), int(response.Uint("cosignatures"))
				if isProofOf(text, c.tenant, id) && count >= cosignatures {
					return &Proof{NewSecret(text), NewSecret(response.Bytes("intent")), count}, nil
				}
				err = wrongAnswer("", "%s did not return the proof that was requested", node.endpoint)
			}
			failures.add(node.endpoint, err)
		}
		best := failures.combined()
		if !failures.onlyUnreachable() {
			byRank := func(a, b error) int { return cmp.Compare(proofErrorRank(a), proofErrorRank(b)) }
			best = slices.MinFunc(failures.causes, byRank)
		}
		if refusalIn(best).class != classUnavailable || !pause(ctx, deadline) {
			return nil, annotate(ctx, best, id.String())
		}
	}
}

func isProofOf(text, tenant string, id requestID) bool {
	rest, hasHeader := strings.CutPrefix(text, proofHeader)
	line, _, _ := strings.Cut(rest, "\n")
	entry, err := base64.StdEncoding.DecodeString(line)
	completed := contract.NumberedField(entry, completedField)
	return hasHeader && err == nil && string(contract.NumberedField(completed, tenantField)) == tenant &&
		bytes.Equal(contract.NumberedField(completed, requestIDField), id[:])
}

// proofErrorRank orders errors, the most useful first. A node that is unreachable or too old may have what the others
// lack.
func proofErrorRank(err error) int {
	switch refused := refusalIn(err); {
	case refused.ExactReason == "NOT_COSIGNED":
		return 0
	case refused.ExactReason == "NO_PROOF":
		return 3
	case refused.class == classUnavailable:
		return 1
	}
	return 2
}
