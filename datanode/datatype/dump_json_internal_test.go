package datatype

import (
	"encoding/json"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

// FuzzCBOR converts arbitrary bytes as RedisJSON's CBOR. A document that is accepted must be valid JSON, and survive the text encoding.
func FuzzCBOR(f *testing.F) {
	for _, seed := range []string{
		"\xa2\x61b\x01\x61a\x83\xf4\xf5\xf6", "\x84\x38\xff\xf9\x3e\x00\xfa\x47\xc3\x50\x40\xfb\x3f\xb9\x99\x99\x99\x99\x99\x9a", "\x63\x00\"\n",
		"\xd8\x4d\x44\x01\x00\x2c\x01", "\xd8\x54\x44\x66\x2e\x00\x38", "\xda\x00\x01\x00\x00\x42\xcd\x3d", "\xd8\x55\x44\xcd\xcc\xcc\x3d",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, cbor []byte) {
		body := rdb.AppendModuleStringMark(rdb.AppendModuleID(nil, rdb.ModuleJSON, jsonCBOR))
		d := Dump{body: rdb.AppendModuleEnd(append(rdb.AppendLength(body, uint64(len(cbor))), cbor...))}
		text, err := d.readJSON()
		if err != nil {
			return
		}
		d.body = EncodeJSON(text)
		if again, err := d.readJSON(); !json.Valid(text) || string(again) != string(text) {
			t.Errorf("%q becomes %q, and then %q, %v", cbor, text, again, err)
		}
	})
}
