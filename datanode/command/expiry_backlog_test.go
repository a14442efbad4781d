package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Once expired keys have been waiting for a second, writers delete more of them than they add.
func TestWritersKeepUpWithExpiry(t *testing.T) {
	for form, write := range writeForms {
		runUnswept(t, form, func(t *testing.T, n *unswept) {
			setMany(t, n.Bench, n.s, "old", 0, 1000, "v", "PX", "1")
			for step, want := range []int64{1256, 1000} {
				n.advance(600 * time.Millisecond)
				for i := range 256 {
					write(t, n, fmt.Sprintf("SET new%d:%d v EX 100", step, i))
				}
				if n.keys() != want {
					t.Errorf("after step %d there are %d keys, want %d", step, n.keys(), want)
				}
			}
		})
	}
}

func TestScansAmongExpiredKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	const expired = 5000
	runUnswept(t, "strings", func(t *testing.T, n *unswept) {
		b, s := n.Bench, n.s
		setMany(t, b, s, "k", 0, expired, "v", "PX", "100")
		n.advance(100 * time.Millisecond)
		exectest.Expect(t, b, s, "RANDOMKEY", "$-1", "SET volatile v EX 100", "+OK", "RANDOMKEY", "$8\r\nvolatile",
			"MULTI", "+OK", "DEL volatile", "+QUEUED", "RANDOMKEY", "+QUEUED", "EXEC", "*2\r\n:1\r\n$-1", "SET persistent v", "+OK")
		for range 20 {
			exectest.Expect(t, b, s, "RANDOMKEY", "$10\r\npersistent")
		}
		// The search gives up if the only other key is hidden among the expired ones, and then returns those.
		exectest.Expect(t, b, s, "RENAME persistent k4999x", "+OK")
		sawExpired := false
		for range 100 {
			got := b.Do(t, s, "RANDOMKEY")
			if sawExpired = sawExpired || !strings.Contains(got, "k4999x"); got == "$-1\r\n" {
				t.Fatal("RANDOMKEY takes the database for empty")
			}
		}
		if !sawExpired {
			t.Error("RANDOMKEY passes all expired keys")
		}
		var found []string
		calls := 0
		for cursor := "0"; cursor != "0" || calls == 0; calls++ {
			reply := strings.SplitN(b.Do(t, s, "SCAN", cursor), "\r\n", 4)
			cursor, found = reply[2], append(found, exectest.Bulks(reply[3])...)
		}
		if calls < expired/1000 || strings.Join(found, " ") != "k4999x" {
			t.Errorf("%d calls of SCAN find %q", calls, found)
		}
		exectest.Expect(t, b, s, "DBSIZE", ":"+strconv.Itoa(expired+1))
	})
}
