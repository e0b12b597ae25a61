package ethereum

import (
	"context"
	"encoding/json"
	"maps"
	"math/big"
	"reflect"

	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/signer/core/apitypes"

	"tigertally.example/tigertally"
)

const domainType = "EIP712Domain"

// The members that a domain can have, in the order of EIP-712.
var domainMembers = []apitypes.Type{
	{Name: "name", Type: "string"}, {Name: "version", Type: "string"}, {Name: "chainId", Type: "uint256"},
	{Name: "verifyingContract", Type: "address"}, {Name: "salt", Type: "bytes32"},
}

// SignTypedData signs EIP-712 typed data. Its domain needs a chain ID. If its types lack EIP712Domain, that type is
// built from the domain's members.
func (a Account) SignTypedData(
	ctx context.Context, data apitypes.TypedData, opts ...tigertally.Option,
) (*Signature, error) {
	chainID, domain := (*big.Int)(data.Domain.ChainId), data.Domain.Map()
	if err := checkChain(chainID); err != nil {
		return nil, err
	}
	if data.Types != nil && data.Types[domainType] == nil {
		data.Types = maps.Clone(data.Types)
		for _, member := range domainMembers {
			if domain[member.Name] != nil {
				data.Types[domainType] = append(data.Types[domainType], member)
			}
		}
	}
	hash, _, err := apitypes.TypedDataAndHash(data)
	if err != nil {
		return nil, usage("the typed data is not valid: %v", err)
	}
	// The library's own JSON has empty members in the domain, which nodes reject.
	document, err := json.Marshal(map[string]any{
		"types": data.Types, "primaryType": data.PrimaryType, "domain": domain, "message": jsonSafe(data.Message),
	})
	if err != nil {
		return nil, usage("the typed data cannot be encoded as JSON: %v", err)
	}
	return a.signHashed(ctx, tigertally.KindTypedData, document, chainID, hash, opts)
}

// jsonSafe converts big integers to strings, so that no JSON parser rounds them, and bytes to hex.
func jsonSafe(value any) any {
	if number, ok := value.(*big.Int); ok {
		return number.String()
	}
	if members, ok := value.(map[string]any); ok {
		safe := map[string]any{}
		for name, member := range members {
			safe[name] = jsonSafe(member)
		}
		return safe
	}
	list := reflect.ValueOf(value)
	if list.Kind() != reflect.Slice && list.Kind() != reflect.Array {
		return value
	}
	items, data := []any{}, []byte{}
	for _, item := range list.Seq2() {
		if item.Kind() == reflect.Uint8 {
			data = append(data, byte(item.Uint()))
		} else {
			items = append(items, jsonSafe(item.Interface()))
		}
	}
	if list.Type().Elem().Kind() == reflect.Uint8 {
		return hexutil.Encode(data)
	}
	return items
}
