package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"strings"
	"time"

	"github.com/ethereum/go-ethereum/common"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/bitcoin"
	"tigertally.example/tigertally/ethereum"
	"tigertally.example/tigertally/solana"
	"tigertally.example/tigertally/tron"
)

var calls = map[string]func(*call) (result, error){
	"sign_evm_transaction": signEVMTransaction,
	"sign_typed_data": func(c *call) (result, error) {
		return evmSignature(c.evmAccount().SignTypedData(c.ctx, c.TypedData, c.options()...))
	},
	"sign_personal_message": func(c *call) (result, error) {
		return evmSignature(c.evmAccount().SignMessage(c.ctx, c.Message, c.options()...))
	},
	"watch_certificates": watchCertificates,
	"reload_certificates": func(c *call) (result, error) {
		isReloaded, err := c.client.ReloadCertificates(c.ctx)
		return result{"reloaded": isReloaded}, err
	},
	"ticket": func(c *call) (result, error) {
		options := c.Ask.TicketOptions
		options.KeepDetails = c.Ask.Keep
		ticket, err := c.client.TicketWith(c.Address, c.Domain, c.Subject, options)
		return result{"ticket": ticket.Text()}, err
	},
	"sign_psbt": func(c *call) (result, error) {
		account := bitcoin.Account{Client: c.client, Key: c.Key, Path: c.Path, Chain: c.Chain, XPub: c.XPub}
		return signed(account.SignPSBT(c.ctx, c.PSBT, c.options()...))
	},
	"sign_solana_transaction": func(c *call) (result, error) {
		account := solana.Account{Client: c.client, Key: c.Key, Path: c.Path, Chain: c.Chain, Address: c.Address}
		tx := solana.Transaction{Bytes: c.Transaction, Signers: c.Signers, Payees: c.Payees, Mints: c.Mints}
		return signed(account.SignTransaction(c.ctx, tx, c.options()...))
	},
	"sign_tron_transaction": signTronTransaction,
	"sign_message": func(c *call) (result, error) {
		return signed(c.client.SignMessage(c.ctx, c.key(), c.Message, c.options()...))
	},
	"sign_digest": func(c *call) (result, error) {
		return signed(c.client.SignDigest(c.ctx, c.key(), c.Digest, c.options()...))
	},
	"sign_jwt":          signJWT,
	"create_key":        createKey,
	"get_key":           func(c *call) (result, error) { return keyInfo(c.client.GetKey(c.ctx, c.Key)) },
	"derive_address":    deriveAddress,
	"generate_data_key": generateDataKey,
	"wrap": func(c *call) (result, error) {
		return wrapped(c.client.Wrap(c.ctx, c.KEK, c.Context, tigertally.NewSecret([]byte(c.Plaintext)), c.options()...))
	},
	"unwrap": func(c *call) (result, error) {
		plaintext, err := c.client.Unwrap(c.ctx, c.KEK, c.Context, c.Wrapped, c.options()...)
		return result{"plaintext": hexBytes(plaintext.Bytes())}, err
	},
	"rewrap": func(c *call) (result, error) {
		return wrapped(c.client.Rewrap(c.ctx, c.KEK, c.Context, c.Wrapped, c.options()...))
	},
	"show_token":  showToken,
	"list_tokens": listTokens,
	"update_card": updateCard,
	"delete_token": func(c *call) (result, error) {
		count, err := c.client.DeleteToken(c.ctx, c.Domain, c.Token, c.options()...)
		return result{"deleted": count}, err
	},
	"delete_subject": func(c *call) (result, error) {
		count, err := c.client.DeleteSubject(c.ctx, c.Domain, c.Subject, c.options()...)
		return result{"deleted": count}, err
	},
	"tokenize": tokenize,
	"reveal":   reveal,
	"forward":  forward,
	"report_outcome": func(c *call) (result, error) {
		return result{}, c.client.ReportOutcome(c.ctx, c.RequestID, tigertally.Outcome(c.Outcome), c.Reference)
	},
	"request": request,
	"cancel":  func(c *call) (result, error) { return result{}, c.client.Cancel(c.ctx, c.RequestID) },
	"events":  events,
	"proof":   proof,
}

func (c *call) evmAccount() ethereum.Account {
	return ethereum.Account{Client: c.client, Key: c.Key, Path: c.Path, Address: common.HexToAddress(c.Address)}
}

func (c *call) key() tigertally.Key {
	return tigertally.Key{Name: c.Key, Path: c.Path, PublicKey: c.PublicKey}
}

func signEVMTransaction(c *call) (result, error) {
	chainID, _ := new(big.Int).SetString(strings.TrimPrefix(c.Chain, "eip155:"), 10)
	s, err := c.evmAccount().SignEncoded(c.ctx, chainID, c.Transaction, c.options()...)
	if err != nil {
		return nil, err
	}
	raw, err := s.Transaction.MarshalBinary()
	return result{"request_id": s.RequestID, "rule": s.Rule, "signed_transaction": hexBytes(raw)}, err
}

func signTronTransaction(c *call) (result, error) {
	account := tron.Account{Client: c.client, Key: c.Key, Path: c.Path, Chain: c.Chain, Address: c.Address}
	s, err := account.SignTransaction(c.ctx, c.Transaction, c.options()...)
	if err != nil {
		return nil, err
	}
	return result{
		"request_id": s.RequestID, "rule": s.Rule, "transaction_id": s.ID, "signature": hexBytes(s.Signature),
		"signed_transaction": hexBytes(s.Bytes),
	}, nil
}

func evmSignature(s *ethereum.Signature, err error) (result, error) {
	if err != nil {
		return nil, err
	}
	return result{"request_id": s.RequestID, "rule": s.Rule, "signature": hexBytes(s.Bytes)}, nil
}

func signed(s *tigertally.Signed, err error) (result, error) {
	if err != nil {
		return nil, err
	}
	return result{
		"request_id": s.RequestID, "rule": s.Rule, "signature": hexBytes(s.Signature), "psbt": hexBytes(s.Payload),
		"signed_transaction": hexBytes(s.Payload), "final_transaction": hexBytes(s.FinalTransaction),
	}, nil
}

func signJWT(c *call) (result, error) {
	lifetime := time.Duration(c.Lifetime) * time.Second
	jwt, err := c.client.SignJWT(c.ctx, c.key(), tigertally.Algorithm(c.Algorithm), c.Claims, lifetime, c.options()...)
	if err != nil {
		return nil, err
	}
	return result{"request_id": jwt.RequestID, "token": jwt.Token.Text()}, nil
}

func createKey(c *call) (result, error) {
	spec := tigertally.KeySpec{
		Name: c.Name, Scheme: tigertally.Scheme(c.Scheme), Purpose: tigertally.Purpose(c.Purpose),
		Threshold: c.Threshold, HSM: c.HSM, Home: c.Home,
	}
	return keyInfo(c.client.CreateKey(c.ctx, spec, c.options()...))
}

func keyInfo(key *tigertally.KeyInfo, err error) (result, error) {
	if err != nil {
		return nil, err
	}
	return result{
		"request_id": key.RequestID, "name": key.Name, "scheme": key.Scheme, "purpose": key.Purpose,
		"public_key": hexBytes(key.PublicKey), "imported": key.Imported,
	}, nil
}

func deriveAddress(c *call) (result, error) {
	var address string
	var publicKey []byte
	var err error
	switch c.Chain {
	case "bitcoin":
		address, publicKey, err = bitcoin.DeriveAddress(c.ctx, c.client, c.Key, c.Path, c.XPub)
	case "solana":
		address, publicKey, err = solana.DeriveAddress(c.ctx, c.client, c.Key, c.Path)
	case "tron":
		address, publicKey, err = tron.DeriveAddress(c.ctx, c.client, c.Key, c.Path, c.XPub)
	default:
		var evm common.Address
		evm, publicKey, err = ethereum.DeriveAddress(c.ctx, c.client, c.Key, c.Path, c.XPub)
		address = evm.Hex()
	}
	return result{"address": address, "public_key": hexBytes(publicKey)}, err
}

func generateDataKey(c *call) (result, error) {
	key, err := c.client.GenerateDataKey(c.ctx, c.KEK, c.Context, 32, c.options()...)
	if err != nil {
		return nil, err
	}
	return result{"plaintext": hexBytes(key.Plaintext.Bytes()), "wrapped": key.Wrapped.Text}, nil
}

func wrapped(w *tigertally.Wrapped, err error) (result, error) {
	if err != nil {
		return nil, err
	}
	return result{"wrapped": w.Text}, nil
}

func tokenize(c *call) (result, error) {
	card := tigertally.Card{Number: tigertally.NewSecret(c.Number)}
	if c.Expiry != nil {
		card.Expiry = fmt.Sprintf("%04d-%02d", c.Expiry.Year, c.Expiry.Month)
	}
	token, err := c.client.TokenizeLinked(c.ctx, c.Domain, card, c.Subject, c.LinkID, c.options()...)
	if err != nil {
		return nil, err
	}
	return result{"token": token.Token}, nil
}

func reveal(c *call) (result, error) {
	form := tigertally.Masked
	if c.Full {
		form = tigertally.Full
	}
	revealed, linkID, err := c.client.RevealLinked(c.ctx, c.Domain, c.Token, form, c.Purpose, c.options()...)
	if err != nil {
		return nil, err
	}
	card := revealed.Card
	details := map[string]string{
		"expiry": card.Expiry, "holder": card.Holder.Text(), "transaction_id": card.TransactionID, "transaction_link_id": linkID,
	}
	maps.DeleteFunc(details, func(_, value string) bool { return value == "" })
	return result{"number": card.Number.Text(), "details": details}, nil
}

func tokenInfo(info *tigertally.TokenInfo) result {
	return result{
		"token": info.Token, "state": info.State, "brand": info.Brand, "bin": info.BIN, "last4": info.Last4,
		"subject": info.Subject, "card_expiry": info.CardExpiry, "revision": info.Revision,
		"has_transaction_id": info.HasTransactionID.Value,
	}
}

func showToken(c *call) (result, error) {
	info, err := c.client.ShowToken(c.ctx, c.Domain, c.Token, c.options()...)
	if err != nil {
		return nil, err
	}
	return tokenInfo(info), nil
}

func listTokens(c *call) (result, error) {
	page, next, err := c.client.ListTokens(c.ctx, c.Domain, c.Subject, c.After, c.Limit, c.options()...)
	tokens := []result{}
	for _, info := range page {
		tokens = append(tokens, tokenInfo(info))
	}
	return result{"tokens": tokens, "next": next}, err
}

func updateCard(c *call) (result, error) {
	details := map[string]tigertally.Secret{}
	for name, value := range c.Details {
		details[name] = tigertally.NewSecret(value)
	}
	update := tigertally.CardUpdate{
		Subject: c.Subject, Revision: c.Revision, Expiry: details["expiry"], Holder: details["holder"],
		TransactionID: details["transaction_id"], TransactionLinkID: details["transaction_link_id"], CVV: details["cvv"],
	}
	revision, err := c.client.UpdateCard(c.ctx, c.Domain, c.Token, update, c.options()...)
	return result{"revision": revision}, err
}

func forward(c *call) (result, error) {
	params := tigertally.ForwardParams{
		Domain: c.Domain, Token: c.Token, Route: c.Route, Amount: c.Amount, Currency: c.Currency, Subject: c.Subject,
		Values: c.Parameters,
	}
	signed, err := c.client.SignForward(params, c.options()...)
	if err != nil {
		return nil, err
	}
	response, err := c.client.Forward(c.ctx, signed, c.options()...)
	if err != nil {
		return nil, err
	}
	return result{
		"request_id": response.RequestID, "status": response.Status, "fields": response.Fields,
		"cvv_sent": response.CVVSent.Value,
	}, nil
}

func request(c *call) (result, error) {
	r, err := c.client.Request(c.ctx, c.RequestID)
	if err != nil {
		return nil, err
	}
	// A nil slice would be null.
	approvers, approvedBy := append([]string{}, r.Approvers...), append([]string{}, r.ApprovedBy...)
	return result{"state": r.State, "reason": r.Reason, "approvers": approvers, "approved_by": approvedBy}, nil
}

func events(c *call) (result, error) {
	query := tigertally.EventQuery{Since: "beginning", Follow: true, Types: []string{"request.signed"}}
	for event, err := range c.client.Events(c.ctx, query) {
		var data struct{ Request string }
		if err == nil {
			err = json.Unmarshal(event.Data, &data)
		}
		if err != nil || data.Request == c.RequestID {
			return result{"event": event.JSON, "cursor": event.Cursor}, err
		}
	}
	return nil, errors.New("the event stream has ended")
}

func proof(c *call) (result, error) {
	p, err := c.client.Proof(c.ctx, c.RequestID, 0, 0)
	if err != nil {
		return nil, err
	}
	return result{"proof": p.Text.Text()}, nil
}
