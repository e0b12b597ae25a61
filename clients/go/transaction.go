package tigertally

import (
	"fmt"

	"tigertally.example/tigertally/internal/contract"
)

const (
	// The exact action that signs a Tron transaction, or any transaction with receiving paths.
	signTransaction = "sign_transaction"
	// One receiving path for each payee of the largest batch.
	receivingPathsMax = 500
)

// The values of TransactionBody.format (types.proto).
var formats = map[Kind]string{
	KindEVMTransaction: "evm-transaction", KindTypedData: "typed-data", KindPSBT: "psbt",
	KindSolanaTransaction: "solana-transaction", KindTronTransaction: "tron-transaction",
}

// transactionContent returns the content of an intent for [signTransaction].
func transactionContent(p SignParams, receivingPaths [][]uint32) ([]byte, error) {
	if formats[p.Kind] == "" {
		return nil, usage("only a transaction or typed data can have receiving paths")
	}
	var paths []contract.Fields
	// A batch may pay one address twice, but nodes refuse a repeated path.
	seen := map[string]bool{}
	for _, path := range receivingPaths {
		if name := fmt.Sprint(path); !seen[name] {
			seen[name], paths = true, append(paths, contract.Fields{"steps": path})
		}
	}
	if len(paths) > receivingPathsMax {
		return nil, usage("a request can have at most %d receiving paths; split the transaction", receivingPathsMax)
	}
	body := contract.Fields{"format": formats[p.Kind], "receiving_paths": paths, "content": p.Content}
	return contract.Numbered(signTransaction, contract.Encode("TransactionBody", body)), nil
}
