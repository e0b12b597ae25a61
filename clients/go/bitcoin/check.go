package bitcoin

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcec/v2/ecdsa"
	"github.com/btcsuite/btcd/btcec/v2/schnorr"
	"github.com/btcsuite/btcd/btcutil"
	"github.com/btcsuite/btcd/btcutil/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg/chainhash"
	"github.com/btcsuite/btcd/txscript"
	"github.com/btcsuite/btcd/wire"
)

const (
	// A derivation path has at most this many steps, of four bytes each.
	stepsMax, stepBytes = 5, 4
	// The size of a key's fingerprint, with which its origin starts.
	fingerprintBytes = 4
	// The bits of PSBT_GLOBAL_TX_MODIFIABLE that a signer clears (BIP-370).
	modifiableBits = 0b11
	// Anybody can spend a pay-to-anchor output, with an empty witness.
	anchorScript = "\x51\x02\x4e\x73"
)

// checker checks a signing result. It computes every signature hash from the caller's own PSBT.
type checker struct {
	asked   *psbt
	derive  deriver
	account []uint32
	coins   txscript.PrevOutputFetcher
	hashes  *txscript.TxSigHashes
}

func newChecker(asked *psbt, derive deriver, account []uint32) *checker {
	coins := txscript.NewMultiPrevOutFetcher(asked.coins)
	return &checker{asked, derive, account, coins, txscript.NewTxSigHashes(asked.tx, coins)}
}

// isSigned checks that the result differs from the caller's PSBT only by valid signatures of the account's keys.
func (c *checker) isSigned(result []byte) bool {
	maps, err := parseMaps(result)
	if err != nil || len(maps) != len(c.asked.maps) {
		return false
	}
	hasSignature := false
	for index, after := range maps {
		before := c.asked.maps[index]
		for key := range before {
			if _, isKept := after[key]; !isKept {
				return false
			}
		}
		for key, value := range after {
			old, existed := before[key]
			switch {
			case existed && bytes.Equal(old, value):
			case index == 0 && key == globalModifiable && len(old) == 1 && bytes.Equal(value, []byte{old[0] &^ modifiableBits}):
			case index > 0 && index <= len(c.asked.tx.TxIn) && c.isOwnSignature(index-1, key, value):
				hasSignature = true
			default:
				return false
			}
		}
	}
	return hasSignature
}

func (c *checker) isOwnSignature(index int, key string, value []byte) bool {
	input := c.asked.maps[1+index]
	coin := c.coins.FetchPrevOutput(c.asked.tx.TxIn[index].PreviousOutPoint)
	if key == inputTaprootSignature && txscript.IsPayToTaproot(coin.PkScript) {
		// The script is OP_1 and a push of the output key.
		output := coin.PkScript[2:]
		isOutput := func(own *btcec.PublicKey) bool { return bytes.Equal(outputKey(own, input[inputMerkleRoot]), output) }
		return c.findKey(input, isOutput) != nil && c.verifyTaproot(index, output, value)
	}
	signer, isECDSA := strings.CutPrefix(key, inputSignature)
	der, coversAll := bytes.CutSuffix(value, []byte{byte(txscript.SigHashAll)})
	signature, err := ecdsa.ParseDERSignature(der)
	if !isECDSA || !coversAll || err != nil {
		return false
	}
	own := c.findKey(input, func(own *btcec.PublicKey) bool { return string(own.SerializeCompressed()) == signer })
	hash, err := c.ecdsaHash(index, coin, []byte(signer))
	// Serialize writes a low s and strict DER, without which nodes of the network do not relay the transaction.
	return own != nil && err == nil && signature.Verify(hash, own) && bytes.Equal(signature.Serialize(), der)
}

func (c *checker) verifyTaproot(index int, output, value []byte) bool {
	hashType := txscript.SigHashDefault
	if len(value) == schnorr.SignatureSize+1 && value[schnorr.SignatureSize] == byte(txscript.SigHashAll) {
		value, hashType = value[:schnorr.SignatureSize], txscript.SigHashAll
	}
	hash, hashErr := txscript.CalcTaprootSignatureHash(c.hashes, hashType, c.asked.tx, index, c.coins)
	signature, signatureErr := schnorr.ParseSignature(value)
	key, keyErr := schnorr.ParsePubKey(output)
	return hashErr == nil && signatureErr == nil && keyErr == nil && signature.Verify(hash, key)
}

func (c *checker) ecdsaHash(index int, coin *wire.TxOut, signer []byte) ([]byte, error) {
	input, script := c.asked.maps[1+index], coin.PkScript
	if txscript.IsPayToScriptHash(script) {
		if script = input[inputRedeemScript]; script == nil {
			// Only P2SH-P2WPKH can be spent without a redeem script in the PSBT.
			script = append([]byte{txscript.OP_0, txscript.OP_DATA_20}, btcutil.Hash160(signer)...)
		}
	}
	if !txscript.IsWitnessProgram(script) {
		return txscript.CalcSignatureHash(script, txscript.SigHashAll, c.asked.tx, index)
	}
	if txscript.IsPayToWitnessScriptHash(script) {
		script = input[inputWitnessScript]
	}
	return txscript.CalcWitnessSigHash(script, c.hashes, txscript.SigHashAll, c.asked.tx, index, coin.Value)
}

// findKey returns the key of the account that matches, or nil. The input's key origins say where to look. As at the
// nodes, a wallet may count steps from the root or from the account, or put a made-up origin before branch and index.
func (c *checker) findKey(input records, matches func(*btcec.PublicKey) bool) *btcec.PublicKey {
	paths := [][]uint32{c.account}
	for key, origin := range input {
		if strings.HasPrefix(key, inputTaprootOrigin) && len(origin) > 0 {
			// The origin follows the counted hashes of script leaves.
			origin = origin[min(1+int(origin[0])*chainhash.HashSize, len(origin)):]
		} else if !strings.HasPrefix(key, inputOrigin) {
			continue
		}
		steps := normalSteps(origin)
		paths = append(paths, steps, slices.Concat(c.account, steps), slices.Concat(c.account, steps[max(len(steps)-2, 0):]))
	}
	for _, path := range paths {
		if len(path) < len(c.account) || !slices.Equal(path[:len(c.account)], c.account) {
			continue
		}
		if own := c.derive(path); own != nil && matches(own) {
			return own
		}
	}
	return nil
}

// normalSteps returns the steps of a key origin that follow its last hardened step.
func normalSteps(origin []byte) (steps []uint32) {
	for offset := fingerprintBytes; offset+stepBytes <= len(origin); offset += stepBytes {
		if step := binary.LittleEndian.Uint32(origin[offset:]); step < hdkeychain.HardenedKeyStart {
			steps = append(steps, step)
		} else {
			steps = nil
		}
	}
	return steps[max(len(steps)-stepsMax, 0):]
}

// isFinal checks that a raw transaction is the caller's, and that it can spend its coins.
func (c *checker) isFinal(raw []byte) bool {
	final, reader := &wire.MsgTx{}, bytes.NewReader(raw)
	if final.Deserialize(reader) != nil || reader.Len() > 0 {
		return false
	}
	unsigned := final.Copy()
	for _, input := range unsigned.TxIn {
		input.SignatureScript = nil
	}
	return unsigned.TxHash() == c.asked.tx.TxHash() && spends(final, c.coins)
}

// spends runs the scripts of all inputs.
func spends(tx *wire.MsgTx, coins txscript.PrevOutputFetcher) bool {
	hashes := txscript.NewTxSigHashes(tx, coins)
	for index, input := range tx.TxIn {
		coin := coins.FetchPrevOutput(input.PreviousOutPoint)
		// This version of btcd does not know anchors.
		if string(coin.PkScript) == anchorScript && len(input.SignatureScript) == 0 && len(input.Witness) == 0 {
			continue
		}
		engine, err := txscript.NewEngine(coin.PkScript, tx, index, txscript.StandardVerifyFlags, nil, hashes, coin.Value, coins)
		if err != nil || engine.Execute() != nil {
			return false
		}
	}
	return true
}
