package tigertally

import "time"

// Fix sets the client's clock and the salt of its commitments.
func (c *Client) Fix(now time.Time, salt []byte) *Client {
	c.now = func() time.Time { return now }
	c.random = func(into []byte) (int, error) { return copy(into, salt), nil }
	return c
}

// WithoutProbes keeps a busy machine from changing which node gets a call.
func (c *Client) WithoutProbes() *Client {
	c.nodes.probeAfter = time.Hour
	return c
}
