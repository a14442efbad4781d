package console

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

type hotKeysPage struct {
	adminapi.HotKeys
	ChoicesMs []int64
}

func listHotKeys(r *request) error {
	ms, err := r.numberParam("duration_ms", 32)
	if err != nil {
		return err
	}
	hot, err := r.api.HotKeys(r.Context(), r.Name, cmp.Or(time.Duration(ms)*time.Millisecond, time.Second))
	if err != nil {
		return err
	}
	r.Title = "Hot keys"
	render(r, http.StatusOK, "hot_keys", hotKeysPage{HotKeys: hot, ChoicesMs: []int64{1000, 5000, 30_000}})
	return nil
}

// Rate formats a number of uses as uses per second.
func (p hotKeysPage) Rate(uses uint64) string {
	rate := p.PerSecond(uses)
	if rate < 100 {
		return strconv.FormatFloat(rate, 'g', 3, 64)
	}
	return count(uint64(rate))
}
