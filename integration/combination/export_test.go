package combination

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// sizesOfKeys is a script that returns the names and sizes of the keys that every Redis can hold. Sorted integers arrive as sets.
const sizesOfKeys = `local commands = {string = 'strlen', list = 'llen', hash = 'hlen', set = 'scard', zset = 'zcard', stream = 'xlen', sortedint = 'sicard'}
local sizes = {}
for _, key in ipairs(KEYS) do
	local command = commands[redis.call('type', key).ok]
	if command then sizes[#sizes + 1] = key .. ' ' .. redis.call(command, key) end
end
return sizes`

// exitLeftOut is the exit code of an export into a Redis without modules, if the form needs one.
const exitLeftOut = 5

// finishExport exports each namespace into a redis-server amid its requests, which leaves the namespace read-only. The copy must
// still be complete when the condition ends, so no request that was under way may take effect after the export.
func finishExport(r *run) func() {
	cluster.NeedProgram(r.t, "redis-server")
	targets := map[*cell]string{}
	for _, c := range r.cells {
		targets[c], _ = cluster.StartRedis(r.t, "redis-server", "--requirepass", c.operator)
	}
	r.eachCell(func(c *cell) error {
		entry := r.site.primary.RESPAddr
		if !c.route.api {
			entry = c.route.addr(r.site)
		}
		url := "redis://:" + c.operator + "@" + targets[c]
		stdout, stderr, err := r.site.home.Meta.CLI("export", c.name, "--to", url, "--finish", "--leave-out", "--resp-addr", entry)
		if err != nil && cluster.ExitCode(err) != exitLeftOut {
			return fmt.Errorf("export: %w\n%s%s", err, stdout, stderr)
		}
		return nil
	})
	return func() {
		for _, c := range r.cells {
			if err := c.compareWith(targets[c]); err != nil {
				r.t.Errorf("%s: %v", c.name, err)
			}
		}
		r.update(adminapi.UpdateNamespace{ReadOnly: new(false)})
	}
}

// compareWith compares the requests' keys with those of the Redis at addr.
func (c *cell) compareWith(addr string) error {
	keys, err := c.operate("KEYS", "{c}*")
	if err != nil {
		return err
	}
	script := append([]string{"EVAL_RO", sizesOfKeys, fmt.Sprint(len(keys))}, keys...)
	want, err := c.operate(script...)
	if err != nil {
		return err
	}
	got, err := c.send(addr, script)
	if err != nil {
		return err
	}
	if !slices.Equal(got[0], want) {
		return fmt.Errorf("the export has %q, want %q", got[0], want)
	}
	return nil
}
