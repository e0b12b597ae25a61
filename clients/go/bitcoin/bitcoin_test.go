package bitcoin_test

import (
	"bytes"
	"encoding/binary"
	"maps"
	"slices"
	"testing"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcutil"
	"github.com/btcsuite/btcd/btcutil/hdkeychain"
	"github.com/btcsuite/btcd/chaincfg"
	"github.com/btcsuite/btcd/chaincfg/chainhash"
	"github.com/btcsuite/btcd/txscript"
	"github.com/btcsuite/btcd/wire"

	"tigertally.example/tigertally"
	"tigertally.example/tigertally/bitcoin"
	"tigertally.example/tigertally/internal/contract"
	"tigertally.example/tigertally/internal/testnode"
)

const satoshis = 100_000

type records = map[string][]byte

func must[T any](value T, err error) T { return testnode.Must(value, err) }

func rootOf(seed byte) *hdkeychain.ExtendedKey {
	return must(hdkeychain.NewMaster(bytes.Repeat([]byte{seed}, 32), &chaincfg.MainNetParams))
}

// child returns the key at m/0/7.
func child(root *hdkeychain.ExtendedKey) *hdkeychain.ExtendedKey {
	return must(must(root.Derive(0)).Derive(7))
}

func little(numbers ...any) (encoded []byte) {
	for _, number := range numbers {
		encoded = must(binary.Append(encoded, binary.LittleEndian, number))
	}
	return encoded
}

func serialize(tx *wire.MsgTx) []byte {
	var encoded bytes.Buffer
	must(0, tx.Serialize(&encoded))
	return encoded.Bytes()
}

// payment spends one coin of the key at m/0/7.
type payment struct {
	tx    *wire.MsgTx
	coin  []byte
	input records
}

func newPayment(root *hdkeychain.ExtendedKey, kind string) payment {
	public := must(child(root).ECPubKey())
	key := public.SerializeCompressed()
	origin := append(btcutil.Hash160(must(root.ECPubKey()).SerializeCompressed())[:4], little(uint32(0), uint32(7))...)
	segwit := append([]byte{0, 20}, btcutil.Hash160(key)...)
	p := payment{coin: segwit, input: records{"\x06" + string(key): origin}}
	switch kind {
	case "p2pkh":
		p.coin = slices.Concat([]byte{0x76, 0xa9, 20}, btcutil.Hash160(key), []byte{0x88, 0xac})
	case "p2sh-p2wpkh":
		p.coin, p.input["\x04"] = slices.Concat([]byte{0xa9, 20}, btcutil.Hash160(segwit), []byte{0x87}), segwit
	case "p2wsh":
		// One of two signatures is not enough, so the result has no final transaction.
		cosigner := must(rootOf(9).ECPubKey()).SerializeCompressed()
		script := slices.Concat([]byte{0x52, 33}, key, []byte{33}, cosigner, []byte{0x52, 0xae})
		p.coin, p.input["\x05"] = append([]byte{0, 32}, chainhash.HashB(script)...), script
	case "p2tr":
		p.coin = must(txscript.PayToTaprootScript(txscript.ComputeTaprootKeyNoScript(public)))
		p.input = records{"\x16" + string(key[1:]): append([]byte{0}, origin...), "\x17": key[1:]}
	}
	previous := &wire.MsgTx{Version: 2, TxIn: []*wire.TxIn{{}}, TxOut: []*wire.TxOut{wire.NewTxOut(satoshis, p.coin)}}
	vendor := must(txscript.PayToAddrScript(must(btcutil.DecodeAddress("bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4", &chaincfg.MainNetParams))))
	p.input["\x00"] = serialize(previous)
	p.tx = &wire.MsgTx{
		Version: 2, LockTime: 800_000, TxOut: []*wire.TxOut{wire.NewTxOut(satoshis-1_000, vendor)},
		TxIn: []*wire.TxIn{{PreviousOutPoint: wire.OutPoint{Hash: previous.TxHash()}, Sequence: 0xfffffffd}},
	}
	return p
}

func (p payment) psbt(version int, added records) []byte {
	global, input, output := records{"\x00": serialize(p.tx)}, maps.Clone(p.input), records{}
	if version == 2 {
		global = records{"\x02": little(p.tx.Version), "\x04": {1}, "\x05": {1}, "\x06": {3}, "\xfb": little(uint32(2))}
		input["\x0e"], input["\x0f"] = p.tx.TxIn[0].PreviousOutPoint.Hash[:], little(uint32(0))
		input["\x10"], input["\x12"] = little(p.tx.TxIn[0].Sequence), little(p.tx.LockTime)
		output = records{"\x03": little(p.tx.TxOut[0].Value), "\x04": p.tx.TxOut[0].PkScript}
	}
	maps.Copy(input, added)
	encoded := bytes.NewBufferString("psbt\xff")
	for _, one := range []records{global, input, output} {
		for _, key := range slices.Sorted(maps.Keys(one)) {
			wire.WriteVarString(encoded, 0, key)
			wire.WriteVarBytes(encoded, 0, one[key])
		}
		encoded.WriteByte(0)
	}
	return encoded.Bytes()
}

// sign returns the PSBT's new record and the final transaction.
func (p payment) sign(key *btcec.PrivateKey, hashType txscript.SigHashType) (records, []byte) {
	hashes, final := txscript.NewTxSigHashes(p.tx, txscript.NewCannedPrevOutputFetcher(p.coin, satoshis)), p.tx.Copy()
	if txscript.IsPayToTaproot(p.coin) {
		final.TxIn[0].Witness = must(txscript.TaprootWitnessSignature(p.tx, hashes, 0, satoshis, p.coin, hashType, key))
		return records{"\x13": final.TxIn[0].Witness[0]}, serialize(final)
	}
	witness := must(txscript.WitnessSignature(p.tx, hashes, 0, satoshis, p.coin, hashType, key, true))
	final.TxIn[0].Witness = witness
	return records{"\x02" + string(witness[1]): witness[0]}, serialize(final)
}

func TestPSBTsAreChecked(t *testing.T) {
	root := rootOf(1)
	own, stranger := must(child(root).ECPrivKey()), must(child(rootOf(2)).ECPrivKey())
	for kind, version := range map[string]int{"p2wpkh": 0, "p2tr": 2} {
		asked, theft := newPayment(root, kind), newPayment(root, kind)
		theft.tx.TxOut[0].Value--
		sign := func(psbt, final []byte, path ...uint32) error {
			client := testnode.Client(t, testnode.Answer(contract.Fields{"signed_payload": psbt, "final_transaction": final}))
			account := bitcoin.Account{Client: client, Key: "btc", Path: path, XPub: must(root.Neuter()).String()}
			return testnode.Error(account.SignPSBT(t.Context(), asked.psbt(version, nil)))
		}
		signature, final := asked.sign(own, txscript.SigHashAll)
		signed := asked.psbt(version, signature)
		must(0, sign(signed, final))
		stolen, stolenFinal := theft.sign(own, txscript.SigHashAll)
		foreign, _ := asked.sign(stranger, txscript.SigHashAll)
		loose, _ := asked.sign(own, txscript.SigHashNone)
		for name, err := range map[string]error{
			"no signature":              sign(asked.psbt(version, nil), nil),
			"another transaction":       sign(theft.psbt(version, stolen), nil),
			"a signature on another":    sign(asked.psbt(version, stolen), nil),
			"another key":               sign(asked.psbt(version, foreign), nil),
			"another account":           sign(signed, nil, 5),
			"SIGHASH_NONE":              sign(asked.psbt(version, loose), nil),
			"another final transaction": sign(signed, stolenFinal),
			"an unsigned transaction":   sign(signed, serialize(asked.tx)),
			"a truncated PSBT":          sign(signed[:len(signed)-2], nil),
		} {
			testnode.Fails[*tigertally.WrongAnswerError](t, kind+": "+name, err)
		}
	}
}

func TestEveryTruncatedPSBTAndAPrivateRootAreRefusedLocally(t *testing.T) {
	root := rootOf(1)
	account := bitcoin.Account{Client: testnode.Client(t, nil), Key: "btc", XPub: must(root.Neuter()).String()}
	for _, version := range []int{0, 2} {
		psbt := newPayment(root, "p2wpkh").psbt(version, nil)
		for length := range len(psbt) {
			testnode.Fails[*tigertally.UsageError](t, "truncated", testnode.Error(account.SignPSBT(t.Context(), psbt[:length])))
		}
	}
	account.XPub = root.String()
	testnode.Fails[*tigertally.UsageError](t, "an xprv", testnode.Error(account.SignMessage(t.Context(), nil)))
}

// The checks index maps by input, and a node chooses the bytes. Run it with `go test -fuzz=PSBT ./bitcoin`.
func FuzzPSBT(f *testing.F) {
	for _, version := range []int{0, 2} {
		f.Add(newPayment(rootOf(1), "p2wpkh").psbt(version, nil))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if count, inputs, outputs, err := bitcoin.CountParts(data); err == nil && count != 1+inputs+outputs {
			t.Fatalf("%d maps for %d inputs and %d outputs", count, inputs, outputs)
		}
	})
}

func TestTheClusterSignsEachTypeOfCoinAndMessages(t *testing.T) {
	client, fixture := testnode.Cluster(t)
	for name, kinds := range map[string][]string{"btc": {"p2wpkh", "p2pkh", "p2sh-p2wpkh", "p2wsh"}, "btc-regtest": {"p2tr"}} {
		key := fixture.Keys[name]
		account := bitcoin.Account{Client: client, Key: name, Chain: key.Chain, XPub: key.XPub}
		for _, kind := range kinds {
			psbt := newPayment(must(hdkeychain.NewKeyFromString(key.XPub)), kind).psbt(2, nil)
			testnode.Equal(t, kind+" is final", len(must(account.SignPSBT(t.Context(), psbt)).FinalTransaction) > 0, kind != "p2wsh")
		}
		account.Path = []uint32{0, 7}
		testnode.Equal(t, "the address", must(account.SignMessage(t.Context(), []byte("mine"))).Address, key.ChildAddress)
		account.XPub = fixture.Keys["hot"].XPub
		testnode.Fails[*tigertally.WrongAnswerError](t, "another key", testnode.Error(account.SignMessage(t.Context(), []byte("a"))))
	}
}
