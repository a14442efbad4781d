package kvrocks

import (
	"encoding/hex"
	"fmt"
	"testing"
)

// batches maps hex-encoded WAL write batches to the keys that they change. They were constructed from the formats of RocksDB
// and Kvrocks, not captured from a server.
var batches = map[string]string{
	// SET k1 v
	"0100000000000000" + "01000000" + "0501" + "05" + "02" + "6e73" + "6b31" + "0a" + "81" + "0000000000000000" + "76": "[ns/k1]",
	// An update of an existing hash field.
	"0200000000000000" + "02000000" + "0301" + "32" + "01" + "10" + "026e73" + "00000001" + "68" + "0000000000000007" + "" + "0176": "[ns/h]",
	"0400000000000000" + "01000000" + "0401" + "05" + "026e736b31":                                                                  "[ns/k1]", // DEL k1
	"0500000000000000" + "01000000" + "0e01" + "03" + "026e73" + "03" + "026e74":                                                    "[ns in range]",
	// TS.CREATERULE s d, without a write to d.
	"0900000000000000" + "01000000" + "031b" + hex.EncodeToString([]byte(noteRule)) + "0112" + "026e73" + "0000000173" + "0000000000000007" + "0264" + "00": "[ns/s ns/d]",
	// Another column family.
	"0600000000000000" + "01000000" + "0502" + "03" + "026e73" + "00": "[]",
	"0700000000000000" + "01000000" + "0507":                          "error",
	"0800000000000000" + "01000000" + "63":                            "error",
	"08":                                                              "error",
}

func read(digits string) string {
	var found []string
	d := decoder{}
	err := d.decodeBatch([]byte(digits), func(c change) {
		switch {
		case c.to == nil:
			found = append(found, c.namespace+"/"+c.key)
		case c.overlapsNamespace("ns") && !c.overlapsNamespace("nt") && !c.overlapsNamespace("m") && !c.overlapsNamespace("longer"):
			found = append(found, "ns in range")
		}
	})
	if err != nil {
		return "error"
	}
	return fmt.Sprint(found)
}

func TestBatch(t *testing.T) {
	for digits, want := range batches {
		if got := read(digits); got != want {
			t.Errorf("%s changes %s, want %s", digits, got, want)
		}
	}
}

// Decoding an arbitrary write batch must terminate, and must yield no more key bytes than the input has.
func FuzzBatch(f *testing.F) {
	for digits := range batches {
		b, err := hex.DecodeString(digits)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var d decoder
		bytes := 0
		_ = d.decodeBatch([]byte(hex.EncodeToString(b)), func(c change) {
			if c.to != nil {
				c.overlapsNamespace("ns")
			}
			bytes += len(c.key) + len(c.from)
		})
		if bytes > len(b) {
			t.Errorf("%d bytes of changes in %d", bytes, len(b))
		}
	})
}
