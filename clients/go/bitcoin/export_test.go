package bitcoin

// CountParts parses a PSBT, and returns the numbers of its maps, inputs and outputs.
func CountParts(data []byte) (maps, inputs, outputs int, err error) {
	p, err := parsePSBT(data)
	if err != nil {
		return 0, 0, 0, err
	}
	return len(p.maps), len(p.tx.TxIn), len(p.tx.TxOut), nil
}
