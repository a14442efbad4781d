package membership

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A flipped bit or a truncation in the identity file is either detected or harmless.
func TestDamagedIdentity(t *testing.T) {
	dir := t.TempDir()
	id, err := OpenIdentity(dir, "n1")
	if err == nil {
		err = errors.Join(id.RecordJoined(&atollpb.JoinResponse{ClusterId: "c", Revision: 7}), id.RecordHasData())
	}
	if err != nil {
		t.Fatal(err)
	}
	good, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if err != nil {
		t.Fatal(err)
	}
	want, err := parseRecord(good)
	if err != nil || want.ClusterID != "c" {
		t.Fatalf("%s is read as %+v, %v", good, want, err)
	}
	var compact bytes.Buffer
	same := func(got record) bool {
		for _, r := range []*json.RawMessage{&got.Joined, &want.Joined} {
			compact.Reset()
			if err := json.Compact(&compact, *r); err != nil {
				t.Fatal(err)
			}
			*r = bytes.Clone(compact.Bytes())
		}
		return reflect.DeepEqual(got, want)
	}
	found := 0
	for i := range 8 * len(good) {
		bad := bytes.Clone(good)
		bad[i/8] ^= 1 << (i % 8)
		got, err := parseRecord(bad)
		switch {
		case errors.Is(err, errIdentity), errors.Is(err, errFormat):
			found++
		case err != nil || !same(got):
			t.Errorf("bit %d flipped: read as %+v, %v", i, got, err)
		}
	}
	if found < 7*len(good) {
		t.Errorf("found %d of %d flipped bits", found, 8*len(good))
	}
	for i := range len(good) - 2 {
		if _, err := parseRecord(good[:i]); !errors.Is(err, errIdentity) {
			t.Errorf("cut at %d: %v", i, err)
		}
	}
	other := bytes.Replace(good, []byte(`"format": 1`), []byte(`"format": 2`), 1)
	if _, err := parseRecord(other); !errors.Is(err, errFormat) || !strings.Contains(err.Error(), "format 2, this program reads format 1") {
		t.Errorf("another format: %v", err)
	}
}
