package tigertally

import (
	"context"
	"crypto/ecdsa"
	"crypto/sha256"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// Content above this size is uploaded, if its kind allows that. The rest of an envelope takes less than the difference.
	inlineMaxBytes = envelopeMaxBytes - 2*1024
	// Nodes refuse larger content.
	contentMaxBytes = 16 << 20
	// Nodes allow more time for large content. A PSBT of at most this size has fewer than 100 inputs.
	smallMaxBytes = 8 * 1024
)

// Kind is the type of the content to sign (IntentKind in types.proto).
type Kind uint32

// The kinds of content.
const (
	KindEVMTransaction    Kind = 1
	KindMessage           Kind = 2
	KindRawDigest         Kind = 4
	KindBankPayments      Kind = 5
	KindTypedData         Kind = 50
	KindPersonalMessage   Kind = 51
	KindPSBT              Kind = 60
	KindBitcoinMessage    Kind = 61
	KindSolanaTransaction Kind = 62
	KindSolanaMessage     Kind = 63
	// KindTronTransaction has no number in types.proto. It is always sent as the exact action sign_transaction.
	KindTronTransaction Kind = math.MaxUint32
)

var detachableKinds = []Kind{KindBankPayments, KindPSBT, KindEVMTransaction, KindTypedData}

// SignParams is the content to sign and the key to use.
type SignParams struct {
	Key string
	// Path selects a child key. Empty selects the key itself.
	Path    []uint32
	Kind    Kind
	Content []byte
	// Chain is a CAIP-2 ID, such as "eip155:1". It is empty for content that belongs to no chain.
	Chain string
}

// Signed is a signing result (SignResponse in signing.proto).
type Signed struct {
	RequestID string
	// Rule is the rule that permitted the request.
	Rule string
	// Signature is r and s for ECDSA, with 32 bytes each. It is empty for a PSBT or a Solana transaction.
	Signature []byte
	// RecoveryID is 0 or 1. It is set only for ECDSA over secp256k1.
	RecoveryID byte
	// Payload is the content with the signatures added, for a transaction and for a Bitcoin or Solana message.
	Payload []byte
	// FinalTransaction is a Bitcoin or Solana transaction that has all its signatures, and otherwise empty.
	FinalTransaction []byte
}

// Sign requests a signature on any kind of content. Prefer the calls for each kind, which supply the check.
//
// The check must verify that the result is the pinned key's signature over exactly this content. A malicious node can
// return anything, and the request ID may already have been used for other content.
func (c *Client) Sign(ctx context.Context, p SignParams, check func(*Signed) bool, opts ...Option) (*Signed, error) {
	o, id, err := resolve(opts)
	if err != nil {
		return nil, err
	}
	if check == nil {
		return nil, usage("Sign needs a function that checks the result")
	}
	i, err := p.intent(o.receivingPaths)
	if err != nil {
		return nil, err
	}
	var signed *Signed
	mismatch := wrongSignature("", "request", p.Key)
	response, err := c.send(ctx, i, id, o, 0)
	refused := refusalIn(err)
	c.remember(id, i, *refused)
	switch {
	case err == nil:
		signed = decodeSigned(id, response)
	case refused.Reason == "REQUEST_ID_CONFLICT":
		// A call from another process has new timestamps, so the nodes see a different intent with the same ID.
		mismatch = err
		signed, err = c.awaitSignature(ctx, id, i, o.wait, mismatch)
	case refused.class == classApproval && o.wait > 0:
		signed, err = c.awaitSignature(ctx, id, i, o.wait, mismatch)
	case refused.Metadata["may_be_signed"] != "":
		// The node may have missed an earlier call with this ID. If the lookup fails, the denial already states the doubt.
		mismatch = err
		if earlier, lookupErr := c.findRequest(ctx, id); lookupErr == nil && earlier.signed != nil {
			signed = earlier.signed
			err = nil
		}
	}
	if err == nil && !check(signed) {
		err = mismatch
	}
	if err != nil {
		return nil, annotate(ctx, err, id.String())
	}
	return signed, nil
}

func signRPC(key string) rpc {
	return rpc{service: "SigningService", method: "Sign", timeouts: signTimeouts, key: key}
}

func (p SignParams) intent(receivingPaths [][]uint32) (_ intent, err error) {
	body := contract.Fields{"action": actionSign, "path": p.Path, "kind": p.Kind, "chain": p.Chain}
	switch p.Kind {
	case KindMessage, KindPersonalMessage:
		body["purpose"] = purposeMessage
	case KindRawDigest:
		body["purpose"] = purposeRaw
	default:
		body["purpose"] = purposeTransaction
	}
	r, content := signRPC(p.Key), p.Content
	isDetachable := slices.Contains(detachableKinds, p.Kind)
	if isDetachable && len(content) > smallMaxBytes {
		r.timeouts = largeTimeouts
	}
	// Nodes of earlier releases do not know the exact action, so only the requests that need it use it.
	if len(receivingPaths) > 0 || p.Kind == KindTronTransaction {
		body["kind"] = kindExact
		if content, err = transactionContent(p, receivingPaths); err != nil {
			return intent{}, err
		}
	}
	if len(content) > contentMaxBytes {
		return intent{}, usage("the content exceeds 16 MiB")
	}
	if len(content) > inlineMaxBytes && isDetachable {
		digest := sha256.Sum256(content)
		body["content_sha256"], body["content_size"], r.upload = digest[:], len(content), content
	} else {
		body["content"] = content
	}
	return intent{r, func(stamp) (_, _ contract.Fields) { return body, nil }}, nil
}

// remember keeps a call that got no signature. Only a pending approval proves that the ID is this call's, so nothing
// else displaces other content.
func (c *Client) remember(id requestID, i intent, refused RefusedError) {
	if !slices.Contains([]class{classApproval, classDenied, classUnavailable}, refused.class) {
		return
	}
	s := stamp{arguments: i.argumentsHash(stamp{}), refused: &refused}
	refused.Metadata = maps.Clone(refused.Metadata)
	if earlier, isKnown := c.unsigned.get(id); !isKnown || earlier.arguments == s.arguments || refused.class == classApproval {
		c.unsigned.put(id, s)
	}
}

// awaitSignature polls a request, which the nodes sign on their own once it is approved.
func (c *Client) awaitSignature(
	ctx context.Context, id requestID, i intent, wait time.Duration, mismatch error,
) (*Signed, error) {
	deadline := time.Now().Add(wait)
	earlier, isKnown := c.unsigned.get(id)
	isOtherContent := isKnown && earlier.arguments != i.argumentsHash(stamp{})
	pending := "The request is pending approval."
	if !isKnown {
		pending = "An earlier request with this ID is pending approval. This client did not send it, and cannot compare the content. " +
			"If you have changed the content, cancel the request."
	}
	var last error
	for {
		request, err := c.findRequest(ctx, id)
		switch {
		case err != nil && refusalIn(err).class != classUnavailable:
			return nil, err
		case err != nil:
			// A poll that the context has cut short says nothing about the request.
			if last == nil || contextError(ctx) == nil {
				last = err
			}
		case request.Key != i.rpc.key || request.Action != "sign" && request.Action != signTransaction:
			return nil, mismatch
		case request.signed != nil:
			return request.signed, nil
		case request.State == StateCompleted:
			const text = "A request with this ID was completed, but no node returns its signature. Fetch its proof."
			return nil, refusal("ALREADY_SIGNED", text, nil)
		case isOtherContent:
			return nil, mismatch
		case request.State == StateRefused:
			return nil, refusalOf(request, earlier.refused)
		case request.State == StateWaiting:
			request.Metadata["asked"] = strings.Join(request.Approvers, ", ")
			last = refusal("APPROVALS_REQUIRED", pending, request.Metadata)
		default:
			const text = "The request has no result yet. Use a new request ID only after its cancellation has succeeded."
			inDoubt := refusal("IN_DOUBT", text, nil)
			inDoubt.class, last = classUnavailable, inDoubt
		}
		if !pause(ctx, deadline) {
			return nil, last
		}
	}
}

// refusalOf returns the error of a refused request. Only the error of the first call, which may be nil, has the details.
func refusalOf(request *Request, first *RefusedError) error {
	description := "The request with this ID was refused. See `tally policy explain ID`."
	metadata := map[string]string{}
	if first != nil && first.Reason == request.Reason {
		description = first.Description
		maps.Copy(metadata, first.Metadata)
	}
	if len(request.Silent) > 0 {
		const text = "The request may have been signed, because these nodes did not answer: "
		metadata["may_be_signed"] = text + strings.Join(request.Silent, ", ") + "."
	}
	return refusal(request.Reason, description, metadata)
}

func decodeSigned(id requestID, response contract.Message) *Signed {
	signature := response.Message("signature")
	return &Signed{
		RequestID:        id.String(),
		Rule:             response.Text("rule"),
		Signature:        signature.Bytes("bytes"),
		RecoveryID:       byte(signature.Uint("recovery_id")),
		Payload:          response.Bytes("signed_payload"),
		FinalTransaction: response.Bytes("final_transaction"),
	}
}

// SignMessage signs a message with a key of the purpose message. Ed25519 signs the message itself, and ECDSA and RSA
// sign its SHA-256, or with P-384 its SHA-384. A threshold secp256k1 key signs under the EIP-191 prefix instead: use
// the package ethereum for it.
func (c *Client) SignMessage(ctx context.Context, key Key, message []byte, opts ...Option) (*Signed, error) {
	pin, err := key.pin()
	if err != nil {
		return nil, err
	}
	params := SignParams{Key: key.Name, Path: key.Path, Kind: KindMessage, Content: message}
	return c.Sign(ctx, params, pin.check(pin.signingInput(message)), opts...)
}

// SignDigest signs a digest with a key of the purpose raw. The digest has 32 bytes. A P-256, P-384 or RSA PKCS#1 key
// also signs SHA-384 and SHA-512 digests.
func (c *Client) SignDigest(ctx context.Context, key Key, digest []byte, opts ...Option) (*Signed, error) {
	pin, err := key.pin()
	if err != nil {
		return nil, err
	}
	if !slices.Contains(pin.hashes(), hashOfSize(len(digest))) {
		return nil, usage("the digest has %d bytes, but the key %s signs only %v", len(digest), key.Name, pin.hashes())
	}
	if public, ok := pin.public.(*ecdsa.PublicKey); ok {
		// ECDSA uses only as many bytes as its curve has, and nodes accept no more.
		digest = digest[:min(len(digest), curveBytes(public))]
	}
	params := SignParams{Key: key.Name, Path: key.Path, Kind: KindRawDigest, Content: digest}
	return c.Sign(ctx, params, pin.check(digest), opts...)
}
