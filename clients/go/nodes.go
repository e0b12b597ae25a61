package tigertally

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// The interval and timeout of liveness probes. They are needed because a suspended node keeps its connections open.
	probeInterval = time.Second
	// How long an event stream may be silent before the client pings the node, and how long a connection may take.
	keepaliveInterval, connectTimeout = 30 * time.Second, 20 * time.Second
	// A restarted node is used again within a second.
	reconnectMin, reconnectMax = 100 * time.Millisecond, time.Second
	// Fits the approval text of the largest payment file.
	responseMaxBytes = 48 << 20
	// The largest chunk that PutContent accepts.
	chunkMaxBytes = 1 << 20
)

var errUnresponsive = errors.New("the node is unresponsive")

// timeouts bound one attempt, and all attempts of a call.
type timeouts struct{ attempt, total time.Duration }

var (
	// A read touches one node's own state.
	readTimeouts = timeouts{5 * time.Second, 15 * time.Second}
	// Long enough for the leader to time out a session with an unresponsive signer, or a call to its HSM.
	signTimeouts = timeouts{20 * time.Second, 45 * time.Second}
	// Key generation has five heavy rounds. A forward takes 10 seconds to connect, and 60 for the processor's response.
	longTimeouts = timeouts{90 * time.Second, 120 * time.Second}
	// A node ends a call after 120 seconds, but works on the largest sweep for up to 382. Repeating the call joins it.
	largeTimeouts = timeouts{130 * time.Second, 420 * time.Second}
)

// rpc describes a unary call.
type rpc struct {
	service, method string
	timeouts
	// The key, KEK or token domain that the call concerns, if any.
	key string
	// Content that the node needs before the call.
	upload []byte
	// Whether the node should refuse if its disk is stalled, because the client can use another node.
	failover bool
}

type node struct {
	endpoint string
	// A reload of the certificates replaces them.
	current *atomic.Pointer[connections]
}

type connections struct {
	// A node serves 100 calls on a connection, and a slow processor must not block other calls.
	calls, forwards *grpc.ClientConn
}

// nodes holds the connections to the profile's endpoints.
type nodes struct {
	all []node
	// The index of the node that last succeeded, by key name.
	preferred sync.Map
	// How long a call runs before the first liveness probe.
	probeAfter time.Duration
}

func newNodes(endpoints []string, config *tls.Config) (*nodes, error) {
	reconnect := backoff.DefaultConfig
	reconnect.BaseDelay, reconnect.MaxDelay = reconnectMin, reconnectMax
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithNoProxy(),
		grpc.WithDisableRetry(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval}),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(contract.Codec{}), grpc.MaxCallRecvMsgSize(responseMaxBytes)),
	}
	n := &nodes{probeAfter: probeInterval}
	for _, endpoint := range endpoints {
		// A node that is listed twice must not count as two nodes that agree.
		if slices.ContainsFunc(n.all, func(known node) bool { return hostAndPort(known.endpoint) == hostAndPort(endpoint) }) {
			continue
		}
		// The passthrough resolver leaves name resolution to each connection attempt, so a node can change its address.
		target := "passthrough:///" + hostAndPort(endpoint)
		calls, callsErr := grpc.NewClient(target, options...)
		forwards, forwardsErr := grpc.NewClient(target, options...)
		if err := cmp.Or(callsErr, forwardsErr); err != nil {
			n.close()
			return nil, usage("the endpoint %q is not valid: %v", endpoint, err)
		}
		current := new(atomic.Pointer[connections])
		current.Store(&connections{calls, forwards})
		n.all = append(n.all, node{endpoint, current})
	}
	return n, nil
}

func hostAndPort(endpoint string) string {
	if _, _, err := net.SplitHostPort(address(endpoint)); err != nil {
		return address(endpoint) + ":443"
	}
	return address(endpoint)
}

func (n *nodes) close() (err error) {
	for _, node := range n.all {
		current := node.current.Load()
		err = errors.Join(err, current.calls.Close(), current.forwards.Close())
	}
	return err
}

// swap exchanges the connections with those of other, which has the same endpoints.
func (n *nodes) swap(other *nodes) {
	for index, node := range n.all {
		theirs := other.all[index].current
		theirs.Store(node.current.Swap(theirs.Load()))
	}
}

// once makes one attempt. It fails early if this node is unresponsive while another responds.
func (n *nodes) once(ctx context.Context, target node, r rpc, request []byte) (contract.Message, error) {
	ctx, stop := context.WithTimeout(withoutHeaders(ctx), r.attempt)
	defer stop()
	ctx, abandon := context.WithCancelCause(ctx)
	defer abandon(nil)
	watcher := time.AfterFunc(n.probeAfter, func() { n.watch(ctx, target, abandon) })
	defer watcher.Stop()

	callCtx := ctx
	if r.failover {
		callCtx = metadata.AppendToOutgoingContext(ctx, "tally-failover", "1")
	}
	var response contract.Message
	err := target.upload(callCtx, r.upload)
	if err == nil {
		response, err = target.invoke(callCtx, r.service, r.method, request)
	}
	if refusalIn(err).Reason == "UNREACHABLE" && context.Cause(ctx) == errUnresponsive {
		err = unreachable(errUnresponsive.Error(), target.endpoint)
	}
	return response, err
}

// withoutHeaders drops the gRPC headers that the caller's context carries for other services, such as access tokens.
func withoutHeaders(ctx context.Context) context.Context {
	return metadata.NewOutgoingContext(ctx, metadata.MD{})
}

// failure converts the error of a call to this node.
func (n node) failure(err error) *RefusedError {
	refused := fromStatus(err, n.endpoint)
	if refused.Reason == "UNREACHABLE" && n.current.Load().calls.GetState() == connectivity.Shutdown {
		refused.Description, refused.isRetried = "the client is closed", false
	}
	return refused
}

func (n *nodes) watch(ctx context.Context, target node, abandon context.CancelCauseFunc) {
	isAlternative := func(other node) bool { return other != target && other.isAlive(ctx) }
	for len(n.all) > 1 {
		if !target.isAlive(ctx) && slices.ContainsFunc(n.all, isAlternative) {
			abandon(errUnresponsive)
		}
		if !sleep(ctx, probeInterval) {
			return
		}
	}
}

func (n node) isAlive(ctx context.Context) bool {
	ctx, stop := context.WithTimeout(ctx, probeInterval)
	defer stop()
	err := n.current.Load().calls.Invoke(ctx, "/grpc.health.v1.Health/Check", []byte{}, new([]byte))
	return err == nil || fromStatus(err, n.endpoint).Reason != "UNREACHABLE"
}

func (n node) invoke(ctx context.Context, service, method string, request []byte) (contract.Message, error) {
	connection := n.current.Load().calls
	if method == "Forward" {
		connection = n.current.Load().forwards
	}
	var response []byte
	if err := connection.Invoke(ctx, "/tally.v1."+service+"/"+method, request, &response); err != nil {
		return contract.Message{}, n.failure(err)
	}
	return n.decode(method, response)
}

func (n node) decode(method string, response []byte) (contract.Message, error) {
	message, err := contract.Decode(method+"Response", response)
	if err != nil {
		return message, wrongAnswer("", "the response of %s to %s is malformed", n.endpoint, method)
	}
	return message, nil
}

// upload sends the part of the content that the node does not have.
func (n node) upload(ctx context.Context, content []byte) error {
	if content == nil {
		return nil
	}
	digest, size := sha256.Sum256(content), uint64(len(content))
	// The first call only asks for the offset, because the node may have the content from an earlier attempt.
	for offset, chunk := uint64(0), []byte(nil); ; {
		fields := contract.Fields{"sha256": digest[:], "size": size, "offset": offset, "piece": chunk}
		response, err := n.invoke(ctx, "ContentService", "PutContent", contract.Encode("PutContentRequest", fields))
		if err != nil {
			return err
		}
		received := response.Uint("received")
		if received >= size {
			return nil
		}
		if chunk != nil && received <= offset {
			return unreachable("the node discarded the content during the upload", n.endpoint)
		}
		offset, chunk = received, content[received:min(received+chunkMaxBytes, size)]
	}
}
