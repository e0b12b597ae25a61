package tigertally

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// The largest amount has 12 digits.
	amountMax = 999_999_999_999
	// The range of HTTP status codes that a node can receive.
	httpStatusMin, httpStatusMax = 100, 999
)

// ForwardParams asks a node to insert a stored card into a route's request, and to send that to the route's processor.
type ForwardParams struct {
	Domain, Token, Route string
	// Amount is in the currency's minor unit, such as cents. Leave it and Currency empty if the route has no amount.
	Amount   uint64
	Currency string
	// Subject is the customer. The node refuses a card that belongs to another.
	Subject string
	// Values holds the route's other parameters.
	Values map[string]string
	// Repeats is the ID of an earlier request, whose idempotency key the processor receives instead of this request's.
	// It must be a forward that the home node has sent, with the same token, route, amount and currency.
	Repeats string
	// SkipRepeatsCheck omits that check, for use after a restore. A wrong ID then charges the card again.
	SkipRepeatsCheck bool
}

// SignedForward is a forward that is ready to send. Store its fields until the outcome is known, because only these
// bytes can repeat it.
type SignedForward struct {
	RequestID, Domain string
	Request           Secret
}

// Forwarded is the processor's response (ForwardResponse in forward.proto).
type Forwarded struct {
	RequestID, Rule string
	// Status is the HTTP status. A status of 500 or above does not show whether the card was charged.
	Status int
	// Fields has the fields that the route lists. Withheld names those that were left out.
	Fields   map[string]string
	Withheld []string
	// Unreadable says why the body could not be read. If it is set, the card may have been charged, whatever the
	// status. Edition 4 returns [ErrForwardInDoubt] instead.
	Unreadable     string
	IdempotencyKey string
	CVVSent        OptionalBool
}

// SignForward signs a forward, and sends nothing. Signing the same arguments and request ID again gives the same intent
// only while this client remembers the request.
func (c *Client) SignForward(p ForwardParams, opts ...Option) (*SignedForward, error) {
	if err := checkLogged(opts, p.Domain, p.Token, p.Route); err != nil {
		return nil, err
	}
	o, id, err := resolve(opts)
	if err != nil {
		return nil, err
	}
	i, err := p.intent()
	if err != nil {
		return nil, err
	}
	request, err := c.seal(i, id, c.forwardStamp(i, id, o))
	if err != nil {
		return nil, err
	}
	return &SignedForward{id.String(), p.Domain, NewSecret(request)}, nil
}

// forwardStamp keeps a new stamp before it is signed, so that a call that overlaps a slow signer gets the same one.
func (c *Client) forwardStamp(i intent, id requestID, o options) stamp {
	c.stampingForward.Lock()
	defer c.stampingForward.Unlock()
	s, isResumed := c.forwards.find(id, i, c.now())
	if !isResumed {
		s = c.newStamp(i, o)
		c.forwards.put(id, s)
	}
	return s
}

func forwardRPC(domain string) rpc {
	return rpc{service: "ForwardService", method: "Forward", timeouts: longTimeouts, key: domain}
}

func (p ForwardParams) intent() (intent, error) {
	if p.Amount > amountMax || p.Amount > 0 && p.Currency == "" {
		return intent{}, usage("an amount has at most 12 digits, and needs a currency")
	}
	if p.SkipRepeatsCheck && p.Repeats == "" {
		return intent{}, usage("SkipRepeatsCheck needs Repeats")
	}
	var repeats []byte
	var check int
	if p.Repeats != "" {
		id, err := parseRequestID(p.Repeats)
		if err != nil {
			return intent{}, err
		}
		repeats = id[:]
		check = repeatsCheckRequired
	}
	if p.SkipRepeatsCheck {
		check = repeatsCheckSkipped
	}
	hashed, values := [][]byte{[]byte(p.Subject)}, []contract.Fields{}
	for _, name := range slices.Sorted(maps.Keys(p.Values)) {
		hashed = append(hashed, []byte(name), []byte(p.Values[name]))
		values = append(values, contract.Fields{"name": name, "value": p.Values[name]})
	}
	return intent{forwardRPC(p.Domain), func(s stamp) (_, _ contract.Fields) {
		digest := commitment("tally/v1/forward-values", s.random[:], hashed...)
		body := exactTokenCall(actionReveal, "forward", p.Token, p.Route, p.Amount, p.Currency, digest, repeats)
		return body, contract.Fields{"salt": s.random[:], "subject": p.Subject, "values": values, "repeats_check": check}
	}}, nil
}

// Forward has the home node send a forward at most once, and returns the processor's response, even a decline. Of the
// options, it uses [WithWait] and [WithTimeout].
//
// Repeating the call returns the same response. After [ErrNotSent], nothing was charged so far. After
// [ErrForwardInDoubt], only the processor knows. After any other [UnavailableError], the card may have been charged:
// repeat the call to find out.
func (c *Client) Forward(ctx context.Context, signed *SignedForward, opts ...Option) (*Forwarded, error) {
	o, _, err := resolve(opts)
	if err != nil {
		return nil, err
	}
	if err := c.checkRepeats(ctx, signed); err != nil {
		return nil, annotate(ctx, err, signed.RequestID)
	}
	r := forwardRPC(signed.Domain)
	r.total = cmp.Or(o.timeout, r.total)
	response, err := c.callUntilApproved(ctx, r, signed.Request.Bytes(), o.wait)
	if err != nil {
		return nil, annotate(ctx, err, signed.RequestID)
	}
	status := response.Uint("status")
	if status < httpStatusMin || status > httpStatusMax {
		return nil, wrongAnswer(signed.RequestID, "the result has no HTTP status; look up the payment at the processor")
	}
	fields := map[string]string{}
	for _, field := range response.Messages("fields") {
		fields[field.Text("name")] = field.Text("value")
	}
	return &Forwarded{
		RequestID: signed.RequestID, Rule: response.Text("rule"), Status: int(status), Fields: fields,
		Withheld: response.Texts("withheld"), Unreadable: response.Text("unreadable"),
		IdempotencyKey: response.Text("idempotency_key"), CVVSent: optionalBool(response, "cvv_sent"),
	}, nil
}
