package family

import (
	"slices"

	"github.com/atolldb/atoll/datanode/datatype"
)

// Redis' bounds for the parameters of a new Bloom filter. A higher error rate is lowered to bloomRateMax.
const bloomRateMax, bloomCapacityMax, bloomExpansionMax = 0.25, 1 << 30, 1 << 15

// bloomOptions are the arguments of a command that may create a Bloom filter.
type bloomOptions struct {
	errorRate           float64
	capacity, expansion int64
	nonScaling          bool
	noCreate            bool
	items               [][]byte
}

// defaultBloom returns Redis' default parameters.
func defaultBloom(items [][]byte) bloomOptions {
	return bloomOptions{errorRate: 0.01, capacity: 100, expansion: 2, items: items}
}

func (o *bloomOptions) header() (datatype.BloomHeader, error) {
	return datatype.BloomHeaderFor(min(o.errorRate, bloomRateMax), uint64(o.capacity), uint32(o.expansion), !o.nonScaling && o.expansion > 0)
}

func (o *bloomOptions) rateValid() bool     { return o.errorRate > 0 && o.errorRate < 1 }
func (o *bloomOptions) capacityValid() bool { return o.capacity > 0 && o.capacity <= bloomCapacityMax }
func (o *bloomOptions) expansionValid() bool {
	return o.expansion >= 0 && o.expansion <= bloomExpansionMax
}

// parseBFReserve parses the arguments of BF.RESERVE. Like Redis, it ignores words that it doesn't know.
func parseBFReserve(args [][]byte) (bloomOptions, error) {
	o, ok := defaultBloom(nil), false
	if len(args) > 7 {
		return o, Error("ERR wrong number of arguments for 'bf.reserve' command")
	}
	if o.errorRate, ok = datatype.ParseFloat(args[2]); !ok {
		return o, Error("ERR bad error rate")
	}
	if !o.rateValid() {
		return o, Error("ERR error rate must be in the range (0.000000, 1.000000)")
	}
	if o.capacity, ok = datatype.ParseInt(args[3]); !ok {
		return o, Error("ERR bad capacity")
	}
	if !o.capacityValid() {
		return o, Error("ERR capacity must be in the range [1, 1073741824]")
	}
	words := args[4:]
	o.nonScaling = slices.ContainsFunc(words, func(b []byte) bool { return is(b, "NONSCALING") })
	at := slices.IndexFunc(words, func(b []byte) bool { return is(b, "EXPANSION") })
	if at < 0 {
		return o, nil
	}
	if at == len(words)-1 {
		return o, Error("ERR no expansion")
	}
	switch o.expansion, ok = datatype.ParseInt(words[at+1]); {
	case !ok:
		return o, Error("ERR bad expansion")
	case o.nonScaling && o.expansion != 0:
		return o, Error("Nonscaling filters cannot expand")
	case !o.expansionValid():
		return o, Error("ERR expansion must be in the range [0, 32768]")
	}
	return o, nil
}

// parseBFInsert parses the arguments of BF.INSERT. Redis recognizes an option by one or two of its letters, so a client
// may have abbreviated it, and its replicas and append-only files then contain the same spelling.
func parseBFInsert(args [][]byte) (bloomOptions, error) {
	const errArity = Error("ERR wrong number of arguments for 'bf.insert' command")
	o := defaultBloom(nil)
	for i := 2; i < len(args); i++ {
		word, ok := args[i], false
		letter := func(at int, lower byte) bool { return at < len(word) && word[at]|0x20 == lower }
		switch {
		case letter(0, 'n') && letter(2, 'c'):
			o.noCreate = true
		case letter(0, 'n'):
			o.nonScaling = true
		case !letter(0, 'i') && !letter(0, 'e') && !letter(0, 'c'):
			return o, Error("Unknown argument received")
		case i == len(args)-1:
			return o, errArity
		case letter(0, 'i'):
			o.items = args[i+1:]
			return o, nil
		case letter(0, 'c'):
			i++
			if o.capacity, ok = datatype.ParseInt(args[i]); !ok || !o.capacityValid() {
				return o, Error("Bad capacity")
			}
		case letter(1, 'r'):
			i++
			if o.errorRate, ok = datatype.ParseFloat(args[i]); !ok || !o.rateValid() {
				return o, Error("Bad error rate")
			}
		default:
			i++
			if o.expansion, ok = datatype.ParseInt(args[i]); !ok || !o.expansionValid() {
				return o, Error("Bad expansion")
			}
		}
	}
	return o, errArity
}
