package tigertally

import (
	"context"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"tigertally.example/tigertally/internal/contract"
)

// The longest life of a ticket that the collector accepts.
const ticketLifetime = 30 * time.Minute

// Nodes do not search text for cards of 12 digits, which look like parts of UUIDs.
const textDigitsMin = 13

const prefixAdvice = "Write any other number directly after a letter and without separators, as in c1234"

var (
	// Digits, alone or in groups between the spaces and dashes of pasted text.
	cardGroups = regexp.MustCompile(`^([0-9]+|[0-9]{2,6}([ \x{a0}\x{202f}\x{2010}-\x{2015}-][0-9]{2,6})+)$`)
	cardDigits = regexp.MustCompile(`^[0-9]{12,19}$`)
	// The form of a card token, and of a token domain, a subject and a purpose.
	cardName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)
	// The fields of CardDetails, in the order in which they are hashed.
	detailNames = []string{"expiry", "holder", "transaction_id", "transaction_link_id", "cvv"}
)

// Card is a payment card. Only Number is required.
type Card struct {
	Number Secret
	// Expiry is YYYY-MM, MM/YY or MM/YYYY.
	Expiry string
	Holder Secret
	// TransactionID is the card network's reference to an earlier payment.
	TransactionID string
	// CVV is held for one forward, and is never stored or returned.
	CVV Secret
}

// Token is a card token.
type Token struct {
	RequestID, Rule string
	Token           string
	// Created is false if the card already had this token. It then keeps its earlier details.
	Created bool
}

// Tokenize stores a card in a token domain. The subject is the ID of the cardholder, and may be empty.
func (c *Client) Tokenize(ctx context.Context, domain string, card Card, subject string, opts ...Option) (*Token, error) {
	return c.TokenizeLinked(ctx, domain, card, subject, "", opts...)
}

// TokenizeLinked is like [Client.Tokenize], and also stores Mastercard's Transaction Link ID.
func (c *Client) TokenizeLinked(
	ctx context.Context, domain string, card Card, subject, linkID string, opts ...Option,
) (*Token, error) {
	if err := checkLogged(opts, domain); err != nil {
		return nil, err
	}
	tag, hashed, details := "tally/v1/card", [][]byte{card.Number.Bytes(), []byte(subject)}, contract.Fields{}
	values := [][]byte{[]byte(card.Expiry), card.Holder.Bytes(), []byte(card.TransactionID), []byte(linkID), card.CVV.Bytes()}
	beside := contract.Fields{"card": card.Number.Bytes(), "subject": subject}
	for index, name := range detailNames {
		if value := values[index]; len(value) > 0 {
			tag, hashed = "tally/v1/card-details", append(hashed, []byte(name), value)
			details[name], beside["details"] = value, details
		}
	}
	build := func(s stamp) (_, _ contract.Fields) {
		beside["salt"] = s.random[:]
		return tokenCall(actionTokenize, contract.Fields{"card": commitment(tag, s.random[:], hashed...)}), beside
	}
	response, id, err := c.submit(ctx, intent{tokenRPC("Tokenize", domain), build}, opts)
	if err != nil {
		return nil, err
	}
	token, number := response.Text("token"), digitsOf(card.Number.Text())
	if !cardName.MatchString(token) || isCardNumber(token) || strings.Contains(token, number) {
		return nil, wrongAnswer(id, "the result is not a card token")
	}
	return &Token{id, response.Text("rule"), token, response.Bool("created")}, nil
}

// Form says how much of a card number is revealed.
type Form uint32

// The forms of a card number. Hidden digits are `*`.
const (
	Full Form = iota + 1
	// Masked shows the last four digits.
	Masked
	// BINLast4 also shows the first six or eight digits.
	BINLast4
)

var formPatterns = map[Form]*regexp.Regexp{
	Full:     cardDigits,
	Masked:   regexp.MustCompile(`^\*{8,15}[0-9]{4}$`),
	BINLast4: regexp.MustCompile(`^[0-9]{1,8}\*{1,14}[0-9]{4}$`),
}

// Revealed is a card number. Card has the stored details only if the whole number is revealed.
type Revealed struct {
	RequestID, Rule string
	Card            Card
}

// Reveal returns all or part of a card number. The purpose, such as "refund", is visible to rules.
func (c *Client) Reveal(
	ctx context.Context, domain, token string, form Form, purpose string, opts ...Option,
) (*Revealed, error) {
	revealed, _, err := c.RevealLinked(ctx, domain, token, form, purpose, opts...)
	return revealed, err
}

// RevealLinked is like [Client.Reveal], and also returns the Transaction Link ID if the form is [Full].
func (c *Client) RevealLinked(
	ctx context.Context, domain, token string, form Form, purpose string, opts ...Option,
) (revealed *Revealed, linkID string, err error) {
	if err := checkLogged(opts, domain, token, purpose); err != nil {
		return nil, "", err
	}
	if formPatterns[form] == nil || !cardName.MatchString(purpose) {
		return nil, "", usage("Reveal needs a form, and a purpose of 1 to 64 letters, digits and `._-`")
	}
	body := tokenCall(actionReveal, contract.Fields{"token": token, "form": form, "purpose": purpose})
	r := tokenRPC("Reveal", domain)
	response, id, err := c.submit(ctx, intent{r, func(stamp) (_, _ contract.Fields) { return body, nil }}, opts)
	if err != nil {
		return nil, "", err
	}
	number, details := response.Bytes("value"), response.Message("details")
	if !formPatterns[form].Match(number) || form == Full && !isCardNumber(string(number)) {
		return nil, "", wrongAnswer(id, "the result is not a card number in the requested form")
	}
	card := Card{Number: NewSecret(number), Expiry: details.Text("expiry"), Holder: NewSecret(details.Text("holder"))}
	card.TransactionID = details.Text("transaction_id")
	return &Revealed{id, response.Text("rule"), card}, details.Text("transaction_link_id"), nil
}

func tokenRPC(method, domain string) rpc {
	return rpc{service: "TokenService", method: method, timeouts: signTimeouts, key: domain}
}

func tokenCall(action int, call contract.Fields) contract.Fields {
	call["action"] = action
	content := contract.Encode("TokenCallBody", call)
	return contract.Fields{"action": action, "kind": kindTokenCall, "purpose": purposeTokenize, "content": content}
}

// Ticket signs a ticket, which lets one customer enter one card within 30 minutes. It calls no node.
//
// The form is the shop's address at tally-collect, such as "https://pay.example.com/shops/books". The return URL may be
// empty.
func (c *Client) Ticket(form, domain, subject, returnURL string) (Secret, error) {
	return c.TicketWith(form, domain, subject, TicketOptions{ReturnURL: returnURL})
}

// TicketOptions has the optional members of a ticket.
type TicketOptions struct {
	ReturnURL string
	// Holder and CVV say whether the form asks for those fields: "required", "optional" or "none".
	Holder, CVV string
	// Token makes the form ask only for the CVV of this saved card.
	Token string
	// KeepDetails gives a card that is already saved only its CVV, so that a typo cannot replace its other details.
	KeepDetails bool
	_           struct{}
}

// TicketWith is like [Client.Ticket], and also chooses the form's fields.
func (c *Client) TicketWith(form, domain, subject string, o TicketOptions) (Secret, error) {
	for _, name := range []string{domain, subject} {
		if !cardName.MatchString(name) {
			return Secret{}, usage("a domain or subject has 1 to 64 letters, digits and `._-`")
		}
		// No node sees a ticket, so only the customer would learn that a prefix such as "c-" does not help.
		if nodesRefuse(name) || slices.ContainsFunc(strings.FieldsFunc(name, unicode.IsPunct), nodesRefuse) {
			return Secret{}, usage("the domain or subject looks like a card number. %s", prefixAdvice)
		}
	}
	ticket := map[string]any{
		"id": NewRequestID(), "audience": form, "domain": domain, "subject": subject,
		"expires_at_ms": c.now().Add(ticketLifetime).UnixMilli(),
		"return_url":    o.ReturnURL, "holder": o.Holder, "cvv": o.CVV, "token": o.Token, "keep_details": o.KeepDetails,
	}
	maps.DeleteFunc(ticket, func(_ string, value any) bool { return value == "" || value == false })
	payload, err := json.Marshal(ticket)
	if err != nil {
		return Secret{}, err
	}
	_, signature, err := c.intentKey("application/vnd.tally.ticket.v1+json", payload)
	if err != nil {
		return Secret{}, err
	}
	return NewSecret(base64URL(payload) + "." + base64URL(signature)), nil
}

// checkLogged keeps a card number that is passed by mistake out of the intent, which stays in the audit log.
func checkLogged(opts []Option, texts ...string) error {
	o, _, err := resolve(opts)
	if slices.ContainsFunc(append(texts, o.note), nodesRefuse) {
		return usage("the domain, token, route, purpose or note looks like a card number. %s", prefixAdvice)
	}
	return err
}

// nodesRefuse says whether nodes take the whole text for a card number. They also search within a text.
func nodesRefuse(text string) bool {
	if !isCardNumber(text) || !cardGroups.MatchString(strings.TrimSpace(text)) {
		return false
	}
	digits := digitsOf(text)
	prefix, _ := strconv.Atoi(digits[:6])
	for _, row := range contract.CardRanges() {
		first, last, shortest, longest := row[0], row[1], row[2], row[3]
		if first <= prefix && prefix <= last {
			return max(shortest, textDigitsMin) <= len(digits) && len(digits) <= longest
		}
	}
	return false
}

// digitsOf removes the spaces, dashes and invisible characters that may separate the digits of a card number.
func digitsOf(text string) string {
	isSeparator := func(r rune) bool { return unicode.In(r, unicode.White_Space, unicode.Dash, unicode.Cf) }
	return strings.Join(strings.FieldsFunc(text, isSeparator), "")
}

// isCardNumber applies the Luhn check, which card tokens of only digits fail.
func isCardNumber(text string) bool {
	digits, sum := digitsOf(text), 0
	if !cardDigits.MatchString(digits) {
		return false
	}
	for index := range len(digits) {
		value := int(digits[len(digits)-1-index]-'0') * (1 + index%2)
		sum += value/10 + value%10
	}
	return sum%10 == 0
}
