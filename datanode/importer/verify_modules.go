package importer

import (
	"bytes"
	"encoding/json"
	"hash/maphash"
	"math"
	"math/big"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/verify"
)

// CanonicalJSON returns a text that is the same for documents with the same content. Servers differ in the order of
// members, in escapes, and in how they spell numbers, so numbers are compared by value. Invalid text is returned as it is.
func CanonicalJSON(text []byte) []byte {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var document any
	if decoder.Decode(&document) != nil {
		return text
	}
	canonical, err := json.Marshal(canonicalNumbers(document, false)) // Marshal sorts the members.
	if err != nil {
		return text
	}
	return canonical
}

func canonicalNumbers(v any, inArray bool) any {
	switch v := v.(type) {
	case map[string]any:
		for name, member := range v {
			v[name] = canonicalNumbers(member, false)
		}
	case []any:
		for i, element := range v {
			v[i] = canonicalNumbers(element, true)
		}
	case json.Number:
		return canonicalNumber(v, inArray)
	}
	return v
}

// canonicalNumber keeps an integer of up to 64 bits exact, and treats any other number as a float64, as Redis does.
func canonicalNumber(n json.Number, inArray bool) json.Number {
	if i, err := n.Int64(); err == nil {
		return json.Number(strconv.FormatInt(i, 10))
	}
	_, notUint := strconv.ParseUint(string(n), 10, 64)
	f, err := n.Float64()
	if notUint == nil || err != nil {
		return n
	}
	if inArray {
		f = datatype.ShortestElement(f)
	}
	if f == math.Trunc(f) {
		exact, _ := big.NewFloat(f).Int(nil)
		return json.Number(exact.String())
	}
	return json.Number(strconv.FormatFloat(f, 'g', -1, 64))
}

// pipelineDocuments is the largest number of JSON.GET commands in one pipeline. A document is read whole and may have
// 64 MiB, so the server buffers at most about as much as for verify.PageKeys pages of strings.
const pipelineDocuments = 8

func (in *inspector) readJSON(f *verify.Fingerprint, key string) {
	in.documents++
	in.queue = append(in.queue, request{args: []string{"JSON.GET", key}, large: in.documents%pipelineDocuments == 0, take: func(v any) {
		f.Value = maphash.Bytes(in.seed, CanonicalJSON(textOf(v)))
	}})
}

// readBloom reads a Bloom filter's parameters and bits. Servers differ in the size of their chunks, so the bits are hashed
// as one stream.
func (in *inspector) readBloom(f *verify.Fingerprint, key string) {
	sum := new(maphash.Hash)
	sum.SetSeed(in.seed)
	in.queueRequest(func(v any) {
		iterator, chunk := bloomChunk(v)
		h := datatype.BloomHeader(chunk)
		if h.Check() != nil {
			f.Value = maphash.Bytes(in.seed, h)
			return
		}
		maphash.WriteComparable(sum, [2]uint32{uint32(h.Options()), h.Expansion()})
		for i := range h.FilterCount() {
			filter := h.Filter(i)
			filter.BitsPerItem = 0 // It is a logarithm, whose last bit depends on the math library.
			maphash.WriteComparable(sum, filter)
		}
		in.readBloomBits(f, key, iterator, sum, h.BitArrayBytes() > pageBytes)
	}, "BF.SCANDUMP", key, "0")
}

func (in *inspector) readBloomBits(f *verify.Fingerprint, key string, iterator int64, sum *maphash.Hash, large bool) {
	in.queue = append(in.queue, request{args: []string{"BF.SCANDUMP", key, strconv.FormatInt(iterator, 10)}, large: large, take: func(v any) {
		next, chunk := bloomChunk(v)
		_, _ = sum.Write(chunk) // It never fails.
		f.Value = sum.Sum64()
		if next > iterator {
			in.readBloomBits(f, key, next, sum, large)
		}
	}})
}
