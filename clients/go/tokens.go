package tigertally

import (
	"cmp"
	"context"

	"tigertally.example/tigertally/internal/contract"
)

// The largest page that nodes return.
const pageMax = 100

// OptionalBool is a fact that nodes of 0.4.0 and earlier do not report. Unlike a pointer, it compares by value.
type OptionalBool struct{ Value, Known bool }

func optionalBool(m contract.Message, name string) OptionalBool {
	return OptionalBool{Value: m.Bool(name), Known: m.Has(name)}
}

// TokenInfo is a saved card (TokenInfo in token.proto). A deleted one has the state "shredded", and no details.
type TokenInfo struct {
	Token, State, Brand, BIN, Last4, Subject, CardExpiry string
	Revision                                             uint32
	HasTransactionID                                     OptionalBool
	_                                                    struct{} // Forbids unkeyed literals, so that fields can be added.
}

// CardUpdate changes the details that are set. NewSecret("") removes a detail.
type CardUpdate struct {
	// Subject must be the card's.
	Subject                                               string
	Expiry, Holder, TransactionID, TransactionLinkID, CVV Secret
	// Revision is the card's current revision. If it is nil, [Client.ShowToken] reads it first.
	Revision *uint32
	_        struct{}
}

// ShowToken describes a saved card, without its number or holder name.
func (c *Client) ShowToken(ctx context.Context, domain, token string, opts ...Option) (*TokenInfo, error) {
	response, err := c.submitToken(ctx, tokenRPC("GetToken", domain), actionShowToken, token, opts)
	if err != nil {
		return nil, err
	}
	return tokenInfo(response.Message("token")), nil
}

// ListTokens returns one page of a customer's cards. For the first page, after is empty. For a later one, it is the
// previous result's next, which is empty on the last page. A limit of 0 means 100, the maximum.
func (c *Client) ListTokens(
	ctx context.Context, domain, subject, after string, limit uint32, opts ...Option,
) (tokens []*TokenInfo, next string, err error) {
	if limit > pageMax || nodesRefuse(after) {
		return nil, "", usage("a page has at most %d cards, and begins after a card token", pageMax)
	}
	response, err := c.submitSubject(ctx, tokenRPC("ListTokens", domain), subject, opts, func(hash []byte) contract.Fields {
		return exactTokenCall(actionShowToken, "list_tokens", hash, after, cmp.Or(limit, pageMax))
	})
	if err != nil {
		return nil, "", err
	}
	for _, message := range response.Messages("tokens") {
		tokens = append(tokens, tokenInfo(message))
	}
	return tokens, response.Text("next"), nil
}

// UpdateCard changes a card's details, and returns the new revision.
func (c *Client) UpdateCard(ctx context.Context, domain, token string, u CardUpdate, opts ...Option) (uint32, error) {
	if err := checkToken(domain, token, opts); err != nil {
		return 0, err
	}
	hashed := [][]byte{[]byte(u.Subject)}
	details := contract.Fields{}
	for index, detail := range []Secret{u.Expiry, u.Holder, u.TransactionID, u.TransactionLinkID, u.CVV} {
		if detail.value != nil {
			hashed = append(hashed, []byte(detailNames[index]), detail.Bytes())
			details[detailNames[index]] = detail.Bytes()
		}
	}
	if len(details) == 0 {
		return 0, usage("an update needs at least one detail")
	}
	if u.Revision == nil {
		if o, _, _ := resolve(opts); o.hasRequestID {
			return 0, usage("WithRequestID needs Revision, because a repeated call could read another one")
		}
		info, err := c.ShowToken(ctx, domain, token, opts...)
		if err != nil {
			return 0, err
		}
		u.Revision = &info.Revision
	}
	build := func(s stamp) (_, _ contract.Fields) {
		hash := commitment("tally/v1/card-update", s.random[:], hashed...)
		beside := contract.Fields{"salt": s.random[:], "subject": u.Subject, "details": details}
		return exactTokenCall(actionTokenize, "update_card", token, *u.Revision, hash), beside
	}
	response, _, err := c.submit(ctx, intent{tokenRPC("UpdateCard", domain), build}, opts)
	if err != nil {
		return 0, err
	}
	return uint32(response.Uint("revision")), nil
}

// DeleteToken destroys one card, whichever subject it belongs to. It returns 1, or 0 if the card was already deleted.
func (c *Client) DeleteToken(ctx context.Context, domain, token string, opts ...Option) (uint64, error) {
	return deleted(c.submitToken(ctx, tokenRPC("DeleteToken", domain), actionDeleteToken, token, opts))
}

// DeleteSubject destroys all cards of a customer. It returns how many the last attempt destroyed.
func (c *Client) DeleteSubject(ctx context.Context, domain, subject string, opts ...Option) (uint64, error) {
	r := tokenRPC("DeleteToken", domain)
	// Many cards can outlast one attempt. The next one continues the work.
	r.timeouts = largeTimeouts
	return deleted(c.submitSubject(ctx, r, subject, opts, func(hash []byte) contract.Fields {
		return tokenCall(actionDeleteToken, contract.Fields{"subject": hash})
	}))
}

func (c *Client) submitToken(ctx context.Context, r rpc, action int, token string, opts []Option) (contract.Message, error) {
	if err := checkToken(r.key, token, opts); err != nil {
		return contract.Message{}, err
	}
	body := tokenCall(action, contract.Fields{"token": token})
	response, _, err := c.submit(ctx, intent{r, func(stamp) (_, _ contract.Fields) { return body, nil }}, opts)
	return response, err
}

// submitSubject sends the intent that body builds from a commitment to the subject.
func (c *Client) submitSubject(
	ctx context.Context, r rpc, subject string, opts []Option, body func([]byte) contract.Fields,
) (contract.Message, error) {
	if subject == "" {
		return contract.Message{}, usage("the subject is empty")
	}
	if err := checkLogged(opts, r.key); err != nil {
		return contract.Message{}, err
	}
	build := func(s stamp) (_, _ contract.Fields) {
		hash := commitment("tally/v1/card", s.random[:], nil, []byte(subject))
		return body(hash), contract.Fields{"salt": s.random[:], "subject": subject}
	}
	response, _, err := c.submit(ctx, intent{r, build}, opts)
	return response, err
}

func checkToken(domain, token string, opts []Option) error {
	if token == "" {
		return usage("the card token is empty")
	}
	return checkLogged(opts, domain, token)
}

func exactTokenCall(category int, name string, body ...any) contract.Fields {
	content := contract.Numbered(name, contract.Numbered(body...))
	return contract.Fields{"action": category, "kind": kindExact, "purpose": purposeTokenize, "content": content}
}

func deleted(response contract.Message, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	return response.Uint("deleted"), nil
}

func tokenInfo(m contract.Message) *TokenInfo {
	return &TokenInfo{
		Token: m.Text("token"), State: m.Text("state"), Brand: m.Text("brand"), BIN: m.Text("bin"), Last4: m.Text("last4"),
		Subject: m.Text("subject"), CardExpiry: m.Text("card_expiry"), Revision: uint32(m.Uint("revision")),
		HasTransactionID: optionalBool(m, "has_transaction_id"),
	}
}
