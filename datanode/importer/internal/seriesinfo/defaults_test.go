package seriesinfo

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/timeseries/rdbformat"
)

func TestReadDefaults(t *testing.T) {
	denied := errors.New("NOPERM")
	module := func(fields ...any) []any { return []any{append([]any{"name", "timeseries"}, fields...)} }
	for _, c := range []struct {
		config, modules any
		want            string
	}{
		{[]any{"ts-duplicate-policy", "block", "ts-compaction-policy", "", "ts-ignore-max-val-diff", "0.000000"}, nil, "true [] false none"},
		{[]any{"ts-duplicate-policy", "last", "ts-compaction-policy", "max:1s:1h", "ts-ignore-max-time-diff", "3"}, nil, "true [[DUPLICATE_POLICY last] [IGNORE 3 0]] true last"},
		{nil, module("args", []any{"RETENTION_POLICY", "20", "duplicate_policy", "SUM"}), "true [[RETENTION 20] [DUPLICATE_POLICY sum]] false sum"},
		{nil, module(), "false [] false none"},
		{denied, module("args", []any{}), "false [] false none"}, // CONFIG SET may have changed what the arguments say.
	} {
		d, err := ReadDefaults(t.Context(), func(_ context.Context, words ...string) (any, error) {
			if words[0] == "MODULE" {
				return c.modules, nil
			}
			err, _ := c.config.(error)
			return c.config, err
		}, func(err error) bool { return err == denied })
		if err != nil {
			t.Fatal(err)
		}
		var h rdbformat.Header
		d.ApplyPolicy(&h)
		if got := fmt.Sprintf("%t %s %t %s", d.Known, d.Options, d.Compaction, h.Duplicates); got != c.want {
			t.Errorf("%v and %v give %s, want %s", c.config, c.modules, got, c.want)
		}
	}
}
