package tigertally

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"tigertally.example/tigertally/internal/contract"
)

// These rules match the other SDKs' (clients/vectors.json).
const (
	// Two attempts at each of three nodes. More would only delay the error.
	attemptsMax = 6
	// The backoff starts with the second pass over the nodes, and doubles with each pass.
	backoffMin, backoffMax = 150 * time.Millisecond, 2 * time.Second
	// The longest delay that a node can request.
	retryAfterMax = 10 * time.Second
	// One node that cannot reach a quorum may be partitioned. After a second such error, the client stops.
	quorumErrorsMax = 2
)

// call sends the same bytes until the outcome is final, starting with the node that last succeeded for the key.
func (n *nodes) call(ctx context.Context, r rpc, request []byte) (contract.Message, error) {
	ctx, stop := context.WithTimeout(ctx, r.total)
	defer stop()
	preferred, _ := n.preferred.Load(r.key)
	first, _ := preferred.(int)
	best, home, delay := unreachable("no attempt was made in time", ""), -1, time.Duration(0)
	// A call skips at most one stalled disk and then waits, because all disks may be slow together.
	maySkip, quorumErrors := len(n.all) > 1, 0
	for attempt, limit := 0, attemptsMax; attempt < limit && sleep(ctx, delay); attempt++ {
		index := (first + attempt) % len(n.all)
		if home >= 0 {
			index = home
		}
		r.failover = maySkip && home < 0
		response, err := n.once(ctx, n.all[index], r, request)
		if err == nil {
			n.preferred.Store(r.key, index)
			return response, nil
		}
		refused := refusalIn(err)
		if refused.Reason == "VOTERS" {
			quorumErrors++
		}
		delay = backoffBefore((attempt + 1) / len(n.all))
		_, isDiskStalled := refused.Metadata["disk"]
		switch {
		case refused.Reason == "HOME_NODE":
			isHome := func(node node) bool { return address(node.endpoint) == refused.Metadata["address"] }
			home = slices.IndexFunc(n.all, isHome)
		case r.attempt == largeTimeouts.attempt && refused.Reason == "DEADLINE":
			// The same node is next, because it is still working on the request.
			first--
		case maySkip && isDiskStalled:
			limit, maySkip = limit+1, false
		case refused.retryAfter > 0:
			// The node was overloaded and did not start the request, so this attempt does not count.
			delay = min(refused.retryAfter, retryAfterMax)
			limit, delay = limit+1, delay+rand.N(delay/2+1)
		case refused.Reason == "CONTENT_MISSING" && r.upload != nil:
			// The next attempt uploads the content again.
		case !refused.isRetried || quorumErrors == quorumErrorsMax:
			return response, err
		}
		if attempt == 0 || usefulness(refused) >= usefulness(best) {
			best = refused
		}
	}
	return contract.Message{}, best
}

// backoffBefore returns the delay of an attempt in a pass over the nodes, counted from 0.
func backoffBefore(pass int) time.Duration {
	if pass == 0 {
		return 0
	}
	// The inner bound keeps the shift from overflowing.
	full := min(backoffMin<<min(pass-1, attemptsMax), backoffMax)
	return full/2 + rand.N(full/2)
}

// usefulness ranks errors: a node's own error, then a connection failure, then a redirect.
func usefulness(e *RefusedError) int {
	ascending := []string{"NOT_A_SIGNER", "HOME_NODE", "UNREACHABLE"}
	return slices.Index(append(ascending, e.Reason), e.Reason)
}
