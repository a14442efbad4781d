package transfer

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/redis/keytype"
)

func TestExportResultCountsModules(t *testing.T) {
	r := exportResult{File: `a"b`, Keys: 5, Bytes: 100}
	check := func(wantJSON, wantWarning string) {
		t.Helper()
		var warning strings.Builder
		r.warnIfModulesNeeded(&warning)
		if got, err := json.Marshal(r); err != nil || string(got) != wantJSON || warning.String() != wantWarning {
			t.Errorf("got %s (%v) and %q, want %s and %q", got, err, &warning, wantJSON, wantWarning)
		}
	}
	check(`{"file":"a\"b","keys":5,"bytes":100}`, "")
	r.modules[keytype.JSON], r.modules[keytype.Bloom] = 1, 2
	check(`{"file":"a\"b","keys":5,"bytes":100,"json_documents":1,"bloom_filters":2}`,
		"The export has JSON documents (1) and Bloom filters (2). Load it into Redis 8, or into an earlier Redis with RedisJSON and RedisBloom.\n")
}
