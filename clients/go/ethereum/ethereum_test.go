package ethereum_test

import (
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/ethereum/go-ethereum/accounts/abi"
	"github.com/ethereum/go-ethereum/accounts/abi/bind/v2"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/math"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/ethclient"
	"github.com/ethereum/go-ethereum/signer/core/apitypes"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/ethereum"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
)

var (
	one    = big.NewInt(1)
	vendor = common.HexToAddress("0x70997970C51812dc3A010C7d01b50e0d17dc79C8")
	usdc   = common.HexToAddress("0xA0b86991c6218b36c1d19D4a2e9Eb0cE3606eB48")
)

func must[T any](value T, err error) T { return testnode.Must(value, err) }

func TestTheUnsignedTransactionIsSentAndTheResultIsChecked(t *testing.T) {
	own, stranger, signer := must(crypto.GenerateKey()), must(crypto.GenerateKey()), types.LatestSignerForChainID(one)
	from, list := crypto.PubkeyToAddress(own.PublicKey), types.AccessList{{Address: usdc, StorageKeys: []common.Hash{{}}}}
	other := must(types.SignNewTx(own, signer, &types.DynamicFeeTx{Nonce: 99}))
	for _, data := range []types.TxData{
		&types.LegacyTx{Nonce: 1, To: &vendor, Value: one},
		&types.AccessListTx{Nonce: 2, Data: []byte{0}, AccessList: list},
		&types.DynamicFeeTx{Nonce: 3, To: &vendor, GasTipCap: one},
		&types.BlobTx{Nonce: 4, BlobHashes: []common.Hash{{1}}, Sidecar: &types.BlobTxSidecar{}},
		&types.SetCodeTx{Nonce: 5, AuthList: []types.SetCodeAuthorization{{Address: vendor}}},
	} {
		tx := types.NewTx(data)
		sign := func(result *types.Transaction) (*types.Transaction, error) {
			client := testnode.Client(t, func(c testnode.Call) (contract.Fields, error) {
				testnode.Equal(t, "the content's hash", crypto.Keccak256Hash(c.Intent().Bytes("content")), signer.Hash(tx))
				return contract.Fields{"signed_payload": must(result.WithoutBlobTxSidecar().MarshalBinary())}, nil
			})
			return ethereum.Account{Client: client, Key: "hot", Address: from}.SignerFn(t.Context(), one)(from, tx)
		}
		right := must(types.SignTx(tx, signer, own))
		testnode.Equal(t, "the result", must(must(sign(right)).MarshalBinary()), must(right.MarshalBinary()))
		testnode.Fails[*tigertally.WrongAnswerError](t, "another sender", testnode.Error(sign(must(types.SignTx(tx, signer, stranger)))))
		testnode.Fails[*tigertally.WrongAnswerError](t, "another transaction", testnode.Error(sign(other)))
	}
}

func TestMistakesAreNotSent(t *testing.T) {
	ctx, tx := t.Context(), types.NewTx(&types.DynamicFeeTx{ChainID: one})
	account := ethereum.Account{Client: testnode.Client(t, nil), Key: "hot", Address: vendor}
	testnode.Equal(t, "another sender", testnode.Error(account.SignerFn(ctx, one)(usdc, tx)), bind.ErrNotAuthorized)
	for name, err := range map[string]error{
		"another chain":      testnode.Error(account.SignTransaction(ctx, big.NewInt(8453), tx)),
		"no chain":           testnode.Error(account.SignTransaction(ctx, nil, tx)),
		"no address":         testnode.Error(ethereum.Account{Client: account.Client}.SignMessage(ctx, nil)),
		"a fixed request ID": testnode.Error(account.SignerFn(ctx, one, tigertally.WithRequestID(tigertally.NewRequestID()))(vendor, tx)),
	} {
		testnode.Fails[*tigertally.UsageError](t, name, err)
	}
}

func TestTheClusterPaysThroughBind(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	account := ethereum.Account{Client: client, Key: "hot", Address: common.HexToAddress(fixture.Keys["hot"].Address)}
	chain := must(ethclient.DialContext(t.Context(), fixture.Chain))
	defer chain.Close()
	must(0, chain.Client().Call(nil, "anvil_setBalance", account.Address, "0xde0b6b3a7640000"))
	token := must(abi.JSON(strings.NewReader(`[{"type": "function", "name": "transfer", "inputs": [{"type": "address"}, {"type": "uint256"}]}]`)))
	options := account.TransactOpts(t.Context(), one)
	// This chain has no code at the token's address, so bind cannot estimate the gas.
	options.GasLimit = 90_000
	tx := must(bind.NewBoundContract(usdc, token, chain, chain, chain).Transact(options, "transfer", vendor, big.NewInt(5_000_000)))
	testnode.Equal(t, "the status", must(bind.WaitMined(t.Context(), chain, tx.Hash())).Status, types.ReceiptStatusSuccessful)
}

func TestOwnAddressesBecomeReceivingPaths(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	key := fixture.Keys["exchange"]
	treasury, deposit := common.HexToAddress(key.Address), common.HexToAddress(key.ChildAddress)
	paths := map[common.Address][]uint32{treasury: {}, deposit: {0, 7}}
	transfer := slices.Concat(common.FromHex("a9059cbb"), common.LeftPadBytes(treasury[:], 32), common.BigToHash(one).Bytes())
	for rule, payment := range map[string]struct {
		from common.Address
		tx   types.DynamicFeeTx
	}{
		"exchange-gas":    {treasury, types.DynamicFeeTx{Gas: 90_000, GasFeeCap: one, To: &deposit, Value: one}},
		"exchange-sweeps": {deposit, types.DynamicFeeTx{Gas: 90_000, GasFeeCap: one, To: &usdc, Data: transfer}},
	} {
		account := ethereum.Account{Client: client, Key: "exchange", Path: paths[payment.from], Address: payment.from}
		account.OwnPath = func(address common.Address) ([]uint32, bool) { return paths[address], paths[address] != nil }
		testnode.Equal(t, "the rule", must(account.SignTransaction(t.Context(), one, types.NewTx(&payment.tx))).Rule, rule)
	}
}

func TestTheClusterSignsTypedDataWithGoValues(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	account := ethereum.Account{Client: client, Key: "mail", Address: common.HexToAddress(fixture.Keys["mail"].Address)}
	data := apitypes.TypedData{
		Types: apitypes.Types{"Mail": {
			{Name: "amounts", Type: "uint256[]"}, {Name: "body", Type: "bytes"}, {Name: "hash", Type: "bytes32"},
		}},
		PrimaryType: "Mail",
		Domain:      apitypes.TypedDataDomain{Name: "Post", ChainId: math.NewHexOrDecimal256(1)},
		Message: map[string]any{
			"amounts": []*big.Int{big.NewInt(1797923475663000001)}, "body": []byte("hello"), "hash": common.Hash{7},
		},
	}
	signature := must(account.SignTypedData(t.Context(), data)).Bytes
	testnode.Equal(t, "v is 27 or 28", len(signature) == 65 && signature[64]-27 <= 1, true)
}
