package tigertally

import (
	"context"
	"encoding/json"
	"io"
	"iter"
	"strings"
	"time"

	"google.golang.org/grpc"

	"tigertally.example/tigertally/internal/contract"
)

// EventQuery selects events.
type EventQuery struct {
	// Since is an event's Cursor, a UTC time such as "2026-12-01T08:00:00Z", or "beginning". Empty means now.
	Since string
	// Follow waits for new events at the end of the log.
	Follow bool
	// Types has event types or families, such as "request.signed" or "freeze". Empty selects all but the frequent ones.
	Types []string
	// Tenants selects tenants. Empty selects all.
	Tenants []string
}

// Event is a CloudEvent from one node's audit log.
type Event struct {
	ID string `json:"id"`
	// Type is a name such as "tally.request.signed.v1".
	Type    string    `json:"type"`
	Subject string    `json:"subject"`
	Time    time.Time `json:"time"`
	// Cursor is the value of [EventQuery.Since] that continues after this event.
	Cursor string          `json:"cursor"`
	Data   json.RawMessage `json:"data"`
	// JSON is the whole event.
	JSON json.RawMessage `json:"-"`
}

// Events reads the events of the first node that accepts the query. The client must be an auditor.
//
// A cursor belongs to one node, so the stream stays with that node. After a lost connection it resumes there, without
// gaps or repeats. With Follow, it waits for the node until the context ends. An error is the stream's last item.
func (c *Client) Events(ctx context.Context, query EventQuery) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		reader := eventReader{query: query, yield: yield}
		if err := reader.run(ctx, c.nodes.all); err != nil {
			yield(Event{}, annotate(ctx, err, ""))
		}
	}
}

type eventReader struct {
	// The query's Since advances with each page.
	query EventQuery
	yield func(Event, error) bool
	pages int
}

func (r *eventReader) run(ctx context.Context, candidates []node) error {
	for pass := 0; ; pass++ {
		var failure error
		for _, candidate := range candidates {
			pagesBefore := r.pages
			err := r.read(ctx, candidate)
			if err == nil {
				return nil
			}
			if r.pages > pagesBefore {
				candidates, failure, pass = []node{candidate}, err, 0
				break
			}
			// The unreachable node may be the one that the cursor belongs to.
			if failure == nil || refusalIn(err).isRetried || isForeignCursor(failure) {
				failure = err
			}
		}
		waits := r.query.Follow && r.pages > 0
		if !refusalIn(failure).isRetried || !waits && (pass+1)*len(candidates) >= attemptsMax ||
			!sleep(ctx, backoffBefore(pass+1)) {
			return failure
		}
	}
}

// isForeignCursor reports whether a node has refused another node's cursor. Any other error says more.
func isForeignCursor(err error) bool {
	return strings.HasPrefix(refusalIn(err).Metadata["detail"], "the cursor belongs to")
}

// read reads one stream. It returns nil if the query is complete, or if the caller has stopped.
func (r *eventReader) read(ctx context.Context, source node) error {
	ctx, stop := context.WithCancel(withoutHeaders(ctx))
	defer stop()
	// An open stream is idle until an event occurs, so only its first page has a timeout.
	opening := time.AfterFunc(readTimeouts.total, stop)
	defer opening.Stop()
	opened := source.current.Load()
	stream, err := opened.calls.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/tally.v1.AuditService/ReadEvents")
	if err != nil {
		return source.failure(err)
	}
	q := r.query
	fields := contract.Fields{"hashed_cursors": true, "follow": q.Follow, "types": q.Types, "tenants": q.Tenants}
	// A node that was rolled back to 0.3.0 cannot parse a cursor's hash, so the hash has a field of its own.
	fields["since"], fields["since_hash"], _ = strings.Cut(q.Since, "@")
	// RecvMsg reports the cause of a failure here.
	_ = stream.SendMsg(contract.Encode("ReadEventsRequest", fields))
	_ = stream.CloseSend()
	for {
		var encoded []byte
		err := stream.RecvMsg(&encoded)
		opening.Stop()
		switch {
		case err == io.EOF && !q.Follow:
			return nil
		case err == io.EOF:
			return unreachable("the node has ended the stream", source.endpoint)
		case err != nil && opened != source.current.Load():
			return unreachable("the stream's certificate was replaced", source.endpoint)
		case err != nil:
			return source.failure(err)
		}
		page, err := source.decode("ReadEvents", encoded)
		if err != nil {
			return err
		}
		if page.Text("cursor") == "" {
			return wrongAnswer("", "%s sent events without a cursor", source.endpoint)
		}
		for _, text := range page.Texts("events") {
			event := Event{JSON: json.RawMessage(text)}
			if json.Unmarshal(event.JSON, &event) != nil || event.Type == "" {
				return wrongAnswer("", "%s sent an event that is not a CloudEvent", source.endpoint)
			}
			if !r.yield(event, nil) {
				return nil
			}
		}
		r.query.Since = page.Text("cursor")
		r.pages++
	}
}
