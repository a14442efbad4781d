package script

import (
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// allocated returns how many bytes the process allocates while f runs.
func allocated(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// A script can name one string many times at no cost to its own heap. The copies that the server makes are charged before they are made.
func TestArgumentsAreChargedBeforeTheyAreCopied(t *testing.T) {
	for _, function := range []string{"call", "pcall", "acl_check_cmd"} {
		s := compile(t, "local s,t=string.rep('x',1e5),{} for i=1,1000 do t[i]=s end return redis."+function+"('fail',unpack(t))")
		e := NewEngine(memoryTest, runtime.Gosched)
		var err error
		bytes := allocated(func() {
			err = e.Run(&Execution{Script: s, Host: &testHost{tb: t, engine: e, most: time.Hour}, Out: family.NewReply(0)})
		})
		if !errors.Is(err, ErrMemory) || bytes > memoryTest {
			t.Errorf("redis.%s allocated %d bytes and ended with %v", function, bytes, err)
		}
	}
}
