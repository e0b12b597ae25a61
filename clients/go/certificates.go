package tigertally

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"net/url"
	"slices"
	"sync"
	"time"
)

// Refused files are reported only if they still fail after this time. A key and its certificate change one by one.
const settleTime = 3 * time.Second

// certificates is the state of reloading. The checks match the Rust client's.
type certificates struct {
	// The mutex is held during a reload.
	mutex sync.Mutex
	inUse Profile
	// open ends when the client is closed.
	open context.Context
	end  context.CancelFunc
}

func newCertificates(profile Profile) *certificates {
	profile.Endpoints = slices.Clone(profile.Endpoints)
	open, end := context.WithCancel(context.Background())
	return &certificates{inUse: profile, open: open, end: end}
}

// close waits for a reload in progress, whose connections would otherwise stay open.
func (c *certificates) close() {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.end()
}

// ReloadCertificates reads the profile's `ca`, `cert` and `key` again, and reports whether they have changed. No call is
// dropped. If the files or the nodes fail a check, it returns a [*UsageError], and the old ones stay in use.
func (c *Client) ReloadCertificates(ctx context.Context) (bool, error) {
	state := c.certificates
	state.mutex.Lock()
	defer state.mutex.Unlock()
	renewed := state.inUse
	if renewed.readTLS == nil || state.open.Err() != nil {
		return false, usage("only an open client with a profile from LoadProfile has certificates to reload")
	}
	if err := renewed.readTLS(&renewed); err != nil || renewed.hasSameTLS(state.inUse) {
		return false, err
	}
	spare, err := renewed.connectChecked(c.now())
	if err != nil {
		return false, err
	}
	// The old connections are counted first, so that an ended context cannot lower the requirement.
	required := max(1, c.nodes.countAccepting(ctx))
	if spare.countAccepting(ctx) < required {
		spare.close()
		return false, cmp.Or(ctx.Err(), usage("too few nodes accept the new `ca`, `cert` and `key`; "+
			"check that they belong to this cluster, that the roster has the key, and that the nodes are running"))
	}
	c.nodes.swap(spare)
	state.inUse = renewed
	go func() {
		// No attempt lasts longer, and an event stream resumes on the new connections.
		sleep(state.open, largeTimeouts.attempt)
		spare.close()
	}()
	return true, nil
}

// WatchCertificates calls [Client.ReloadCertificates] each second, until the context ends or the client is closed. Run it
// in a goroutine. It calls report with nil after each reload, and once with each different error.
func (c *Client) WatchCertificates(ctx context.Context, report func(error)) {
	var failure error
	wait := func(duration time.Duration) bool { return sleep(ctx, duration) && c.certificates.open.Err() == nil }
	for wait(pollInterval) {
		isReloaded, err := c.ReloadCertificates(ctx)
		if err != nil {
			if !wait(settleTime) {
				return
			}
			isReloaded, err = c.ReloadCertificates(ctx)
		}
		isNewFailure := err != nil && (failure == nil || failure.Error() != err.Error())
		if isReloaded || isNewFailure {
			report(err)
		}
		failure = err
	}
}

func (p Profile) hasSameTLS(other Profile) bool {
	return bytes.Equal(p.CA, other.CA) && bytes.Equal(p.Cert, other.Cert) && bytes.Equal(p.Key.Bytes(), other.Key.Bytes())
}

// connectChecked returns new connections, if the certificate is valid and is this client's.
func (p Profile) connectChecked(now time.Time) (*nodes, error) {
	config, err := p.validate()
	if err != nil {
		return nil, err
	}
	// This cannot fail, because validate has parsed it too.
	leaf, _ := x509.ParseCertificate(config.Certificates[0].Certificate[0])
	if now.Before(leaf.NotBefore) || !now.Before(leaf.NotAfter) {
		return nil, usage("the new `cert` has expired, or is not valid yet")
	}
	name := "spiffe://" + p.Cluster + "/client/" + p.Client
	if !slices.ContainsFunc(leaf.URIs, func(uri *url.URL) bool { return uri.String() == name }) {
		return nil, usage("the new `cert` is not for %s; a change of client needs a restart", name)
	}
	return newNodes(p.Endpoints, config)
}

func (n *nodes) countAccepting(ctx context.Context) (count int) {
	status := rpc{service: "NodeService", method: "GetStatus", timeouts: readTimeouts}
	for _, node := range n.all {
		if _, err := n.once(ctx, node, status, []byte{}); err == nil {
			count++
		}
	}
	return count
}
