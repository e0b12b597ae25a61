package bitcoin

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/btcsuite/btcd/chaincfg/chainhash"
	"github.com/btcsuite/btcd/wire"
)

const psbtMagic = "psbt\xff"

// The key types of BIP-174, BIP-370 and BIP-371.
const (
	globalTransaction      = "\x00"
	globalVersion          = "\x02"
	globalFallbackLocktime = "\x03"
	globalInputCount       = "\x04"
	globalOutputCount      = "\x05"
	globalModifiable       = "\x06"

	inputPreviousTransaction = "\x00"
	inputWitnessCoin         = "\x01"
	inputSignature           = "\x02"
	inputRedeemScript        = "\x04"
	inputWitnessScript       = "\x05"
	inputOrigin              = "\x06"
	inputPreviousID          = "\x0e"
	inputPreviousIndex       = "\x0f"
	inputSequence            = "\x10"
	inputTimeLock            = "\x11"
	inputHeightLock          = "\x12"
	inputTaprootSignature    = "\x13"
	inputTaprootOrigin       = "\x16"
	inputMerkleRoot          = "\x18"

	outputAmount = "\x03"
	outputScript = "\x04"
)

// records is one key-value map of a PSBT.
type records map[string][]byte

// psbt is a PSBT with all of its records. btcd's own package cannot read version 2.
type psbt struct {
	// The global map, then one for each input, then one for each output.
	maps  []records
	tx    *wire.MsgTx
	coins map[wire.OutPoint]*wire.TxOut
}

func parsePSBT(data []byte) (*psbt, error) {
	maps, err := parseMaps(data)
	if err != nil {
		return nil, err
	}
	p := &psbt{maps: maps, tx: &wire.MsgTx{}, coins: map[wire.OutPoint]*wire.TxOut{}}
	if unsigned, isVersionZero := maps[0][globalTransaction]; isVersionZero {
		err = p.tx.DeserializeNoWitness(bytes.NewReader(unsigned))
	} else {
		err = p.assemble()
	}
	if err != nil || len(maps) != 1+len(p.tx.TxIn)+len(p.tx.TxOut) {
		return nil, errors.New("it does not describe a whole transaction")
	}
	for index, input := range p.tx.TxIn {
		coin := maps[1+index].coin(input.PreviousOutPoint)
		if coin == nil {
			return nil, fmt.Errorf("input %d lacks the output that it spends (non_witness_utxo or witness_utxo)", index)
		}
		p.coins[input.PreviousOutPoint] = coin
	}
	return p, nil
}

func parseMaps(data []byte) (maps []records, err error) {
	body, ok := bytes.CutPrefix(data, []byte(psbtMagic))
	if !ok {
		return nil, errors.New("it must be binary; decode Base64 or hex first")
	}
	reader, current := bytes.NewReader(body), records{}
	for {
		key, err := readSized(reader)
		if err == nil && len(key) == 0 {
			if maps, current = append(maps, current), (records{}); reader.Len() == 0 {
				return maps, nil
			}
			continue
		}
		_, isDuplicate := current[string(key)]
		if err == nil {
			current[string(key)], err = readSized(reader)
		}
		if err != nil || isDuplicate {
			return nil, errors.New("it is truncated, or has a duplicate field")
		}
	}
}

// readSized reads a length and that many bytes.
func readSized(reader *bytes.Reader) ([]byte, error) {
	return wire.ReadVarBytes(reader, 0, uint32(reader.Len()), "field")
}

// assemble builds the transaction of a PSBT of version 2 (BIP-370).
func (p *psbt) assemble() error {
	global := p.maps[0]
	inputs, err := wire.ReadVarInt(bytes.NewReader(global[globalInputCount]), 0)
	outputs, outputsErr := wire.ReadVarInt(bytes.NewReader(global[globalOutputCount]), 0)
	if count := uint64(len(p.maps) - 1); err != nil || outputsErr != nil || inputs > count || outputs != count-inputs {
		return io.ErrUnexpectedEOF
	}
	p.tx.Version = int32(global.number(globalVersion, 0))
	var height, time uint32
	needsTime := false
	for _, input := range p.maps[1 : 1+inputs] {
		id, err := chainhash.NewHash(input[inputPreviousID])
		if err != nil {
			return err
		}
		p.tx.AddTxIn(&wire.TxIn{
			PreviousOutPoint: wire.OutPoint{Hash: *id, Index: input.number(inputPreviousIndex, 0)},
			Sequence:         input.number(inputSequence, wire.MaxTxInSequenceNum),
		})
		height, time = max(height, input.number(inputHeightLock, 0)), max(time, input.number(inputTimeLock, 0))
		needsTime = needsTime || input[inputTimeLock] != nil && input[inputHeightLock] == nil
	}
	if p.tx.LockTime = cmp.Or(height, global.number(globalFallbackLocktime, 0)); needsTime {
		p.tx.LockTime = time
	}
	for _, output := range p.maps[1+inputs:] {
		var amount int64
		if _, err := binary.Decode(output[outputAmount], binary.LittleEndian, &amount); err != nil {
			return err
		}
		p.tx.AddTxOut(wire.NewTxOut(amount, output[outputScript]))
	}
	return nil
}

// number reads a 32-bit field. Nodes refuse a PSBT in which such a field has another length.
func (r records) number(key string, absent uint32) uint32 {
	if len(r[key]) != 4 {
		return absent
	}
	return binary.LittleEndian.Uint32(r[key])
}

// coin returns the output that an input spends, or nil.
func (r records) coin(spent wire.OutPoint) *wire.TxOut {
	if encoded, ok := r[inputPreviousTransaction]; ok {
		var previous wire.MsgTx
		err := previous.Deserialize(bytes.NewReader(encoded))
		if err != nil || previous.TxHash() != spent.Hash || uint64(spent.Index) >= uint64(len(previous.TxOut)) {
			return nil
		}
		return previous.TxOut[spent.Index]
	}
	coin, reader := &wire.TxOut{}, bytes.NewReader(r[inputWitnessCoin])
	err := binary.Read(reader, binary.LittleEndian, &coin.Value)
	if err == nil {
		coin.PkScript, err = readSized(reader)
	}
	if err != nil {
		return nil
	}
	return coin
}
