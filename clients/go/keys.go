package tigertally

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"

	"tigertally.example/tigertally/internal/contract"
)

// Purpose is the kind of content that a key signs.
type Purpose string

// The purposes of signing keys. Only an HSM key can have [PurposeJWT].
const (
	PurposeTransaction Purpose = "transaction"
	PurposeMessage     Purpose = "message"
	PurposeRaw         Purpose = "raw"
	PurposeJWT         Purpose = "jwt"
)

// The numbers of KeySpecBody and HsmKeySpecBody (types.proto).
var (
	thresholdSchemes = map[Scheme]int{Secp256k1: 1, Ed25519: 2, Taproot: 3}
	hsmSchemes       = map[Scheme]int{
		P256: 1, Secp256k1: 2, Ed25519: 3, RSAPSS: 4, RSAPKCS1: 5,
		P384: 6, RSA2048PSS: 7, RSA2048PKCS1: 8, RSA4096PSS: 9, RSA4096PKCS1: 10,
	}
	purposes = map[Purpose]int{
		PurposeTransaction: purposeTransaction, PurposeMessage: purposeMessage, PurposeRaw: purposeRaw,
		PurposeJWT: purposeJWT,
	}
)

// KeySpec describes a new key. Set either Threshold or HSM.
type KeySpec struct {
	Name    string
	Scheme  Scheme
	Purpose Purpose
	// Threshold is the number of nodes that are needed to sign. Every signer node gets a share.
	Threshold int
	// HSM creates the key in the HSM of the node Home, by default the first responding node with a full HSM.
	HSM  bool
	Home string
}

// KeyInfo is one node's description of a key. Compare PublicKey with other nodes' before you pin it.
type KeyInfo struct {
	// RequestID is set only by [Client.CreateKey].
	RequestID string
	Name      string
	Scheme    Scheme
	Purpose   Purpose
	// State is pending, active, frozen, retired, destroying or destroyed.
	State string
	// PublicKey is a SubjectPublicKeyInfo in DER for an HSM key, and otherwise has 32 or 33 bytes.
	PublicKey        []byte
	XPub, EVMAddress string
	// Home is the node whose HSM holds the key. It is empty for a threshold key.
	Home string
	// Imported says that the key has existed in one piece outside the cluster.
	Imported bool
}

// CreateKey creates a signing key.
func (c *Client) CreateKey(ctx context.Context, spec KeySpec, opts ...Option) (*KeyInfo, error) {
	body, err := c.keySpecBody(ctx, spec)
	if err != nil {
		return nil, annotate(ctx, err, "")
	}
	r := rpc{service: "KeyService", method: "CreateKey", timeouts: longTimeouts, key: spec.Name}
	response, id, err := c.submit(ctx, intent{r, func(stamp) (_, _ contract.Fields) { return body, nil }}, opts)
	if err != nil {
		return nil, err
	}
	message := response.Message("key")
	key := decodeKey(message)
	key.RequestID = id
	_, pinErr := Key{PublicKey: key.PublicKey, Scheme: spec.Scheme}.pin()
	if key.Name != spec.Name || key.Scheme != spec.Scheme || key.Purpose != spec.Purpose || pinErr != nil ||
		spec.HSM != (key.Home != "") || !spec.HSM && message.Uint("t") != uint64(spec.Threshold) {
		return nil, wrongAnswer(id, "the new key %s is not the key that was requested", spec.Name)
	}
	return key, nil
}

func (c *Client) keySpecBody(ctx context.Context, spec KeySpec) (contract.Fields, error) {
	purpose := purposes[spec.Purpose]
	switch {
	case spec.HSM == (spec.Threshold > 0) || !spec.HSM && spec.Home != "":
		return nil, usage("a key needs either a Threshold, or HSM and an optional Home")
	case spec.HSM && hsmSchemes[spec.Scheme] == 0:
		return nil, usage("an HSM key has one of the schemes %s", slices.Sorted(maps.Keys(hsmSchemes)))
	case !spec.HSM && thresholdSchemes[spec.Scheme] == 0:
		return nil, usage("a threshold key has the scheme %s, %s or %s", Secp256k1, Ed25519, Taproot)
	case purpose == 0 || purpose == purposeJWT && !spec.HSM:
		return nil, usage("the purpose must be transaction, message or raw, or jwt for an HSM key")
	}
	status, err := c.nodes.call(ctx, rpc{service: "NodeService", method: "GetStatus", timeouts: readTimeouts}, nil)
	if err != nil {
		return nil, err
	}
	if spec.HSM {
		home := cmp.Or(spec.Home, defaultHome(status))
		content := contract.Encode("HsmKeySpecBody",
			contract.Fields{"scheme": hsmSchemes[spec.Scheme], "purpose": purpose, "home": home})
		if purpose == purposeJWT {
			// An intent has the category of the purpose.
			purpose = purposeMessage
		}
		return contract.Fields{
			"action": actionCreateHSMKey, "kind": kindHSMKeySpec, "purpose": purpose, "content": content,
		}, nil
	}
	signers := 0
	for _, node := range append(status.Messages("peers"), status) {
		if node.Text("role") != "witness" {
			signers++
		}
	}
	content := contract.Encode("KeySpecBody",
		contract.Fields{"scheme": thresholdSchemes[spec.Scheme], "t": spec.Threshold, "n": signers, "purpose": purpose})
	return contract.Fields{"action": actionCreateKey, "kind": kindKeySpec, "purpose": purpose, "content": content}, nil
}

// defaultHome skips a node whose HSM only protects shares. If there is no other, that node's refusal says why.
func defaultHome(status contract.Message) string {
	if status.Text("hsm_level") == "shares" {
		for _, peer := range status.Messages("peers") {
			if peer.Bool("reachable") && peer.Text("role") == "signer" && peer.Text("hsm_level") == "full" {
				return peer.Text("node")
			}
		}
	}
	return status.Text("node")
}

// GetKey describes a key.
func (c *Client) GetKey(ctx context.Context, name string) (*KeyInfo, error) {
	r := rpc{service: "KeyService", method: "GetKey", timeouts: readTimeouts, key: name}
	response, err := c.nodes.call(ctx, r, contract.Encode("GetKeyRequest", contract.Fields{"name": name}))
	if err != nil {
		return nil, annotate(ctx, err, "")
	}
	key := decodeKey(response.Message("key"))
	if key.Name != name {
		return nil, wrongAnswer("", "the node described another key than %s", name)
	}
	return key, nil
}

func decodeKey(key contract.Message) *KeyInfo {
	return &KeyInfo{
		Name:       key.Text("name"),
		Scheme:     Scheme(cmp.Or(key.Text("exact_scheme"), key.Text("scheme"))),
		Purpose:    Purpose(cmp.Or(key.Text("exact_purpose"), key.Text("purpose"))),
		State:      key.Text("state"),
		PublicKey:  key.Bytes("public_key"),
		XPub:       key.Text("xpub"),
		EVMAddress: key.Text("evm_address"),
		Home:       key.Text("home"),
		Imported:   key.Bool("imported"),
	}
}

// DerivedKey is the public key at a path, with its addresses.
type DerivedKey struct {
	// PublicKey has the form of [KeyInfo.PublicKey]. For Taproot, it is the output key.
	PublicKey  []byte
	EVMAddress string
	// Addresses are those of a transaction key on its Bitcoin, Solana or Tron network. The usual type comes first.
	Addresses []ChainAddress
}

// ChainAddress is an address with its CAIP-2 chain ID and, on Bitcoin, its type.
type ChainAddress struct{ Chain, Type, Address string }

// DeriveKey returns the child key on which `agreeing` signer nodes agree, or all of them if the profile has fewer.
// Prefer DeriveAddress in the package of the chain, which also recomputes the address.
func (c *Client) DeriveKey(ctx context.Context, name string, path []uint32, agreeing int) (*DerivedKey, error) {
	r := rpc{service: "KeyService", method: "DeriveKey", timeouts: readTimeouts}
	request := contract.Encode("DeriveKeyRequest", contract.Fields{"name": name, "path": path})
	var first *DerivedKey
	var failure, notASigner error
	for _, node := range c.nodes.all {
		response, err := c.nodes.once(ctx, node, r, request)
		if refusalIn(err).Reason == "NOT_A_SIGNER" {
			notASigner = err
			continue
		} else if err != nil {
			// A node's own refusal, such as an unknown key, tells more than a failure to reach another.
			if failure == nil || refusalIn(failure).class == classUnavailable {
				failure = err
			}
			continue
		}
		key := &DerivedKey{PublicKey: response.Bytes("public_key"), EVMAddress: response.Text("evm_address")}
		for _, item := range response.Messages("addresses") {
			key.Addresses = append(key.Addresses, ChainAddress{item.Text("chain"), item.Text("type"), item.Text("address")})
		}
		if first = cmp.Or(first, key); !reflect.DeepEqual(first, key) {
			return nil, wrongAnswer("", "%s and another node disagree about the key %s at this path", node.endpoint, name)
		}
		if agreeing--; agreeing <= 0 {
			return first, nil
		}
	}
	if first != nil && failure == nil {
		return first, nil
	}
	return nil, annotate(ctx, cmp.Or(failure, notASigner), "")
}
