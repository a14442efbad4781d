package combination

import (
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
)

// replyRate is a limit on reply bytes per second that the requests of a cell stay below.
const replyRate = 256 << 10

// dumpBeyondTheLimit lets an operator export each namespace, with a value that would exhaust the limit on reply bytes for seconds. No
// request may be refused.
func dumpBeyondTheLimit(r *run) func() {
	r.eachCell(func(c *cell) error {
		_, err := c.operate("SETRANGE", "{c}large", strconv.Itoa(4*replyRate), "x")
		return err
	})
	lift := limit("out_bytes_per_second", replyRate)(r)
	dir := r.t.TempDir()
	var turn sync.Mutex // A node bounds its concurrent exports.
	r.eachCell(func(c *cell) error {
		turn.Lock()
		defer turn.Unlock()
		entry := r.site.primary.RESPAddr
		if !c.route.api {
			entry = c.route.addr(r.site)
		}
		stdout, stderr, err := r.site.home.Meta.CLI("export", c.name, "--rdb", filepath.Join(dir, c.name), "--resp-addr", entry)
		if err != nil {
			return fmt.Errorf("export: %w\n%s%s", err, stdout, stderr)
		}
		return nil
	})
	return func() {
		lift()
		r.eachCell(func(c *cell) error {
			_, err := c.operate("DEL", "{c}large")
			return err
		})
	}
}
