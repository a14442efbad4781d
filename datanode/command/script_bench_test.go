package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/tidwall/redcon"
)

// benchLibrary returns a typical library: five functions in about 100 lines, with constants and helpers.
func benchLibrary() string {
	var b strings.Builder
	b.WriteString("#!lua name=bench\nlocal prefix, limits = 'p:', {low = 1, middle = 10, high = 100}\n")
	for i := range 5 {
		fmt.Fprintf(&b, "local function help%d(keys, args)\n%s  return redis.call('INCR', keys[1])\nend\n", i, strings.Repeat("  if args[1] == 'never' then redis.call('DEL', prefix .. limits.low) end\n", 11))
		fmt.Fprintf(&b, "local function f%d(keys, args)\n  return help%d(keys, args)\nend\nredis.register_function('f%d', f%d)\n", i, i, i, i)
	}
	return b.String()
}

// BenchmarkScript measures a pipeline of 16 calls, with and without scripts.
func BenchmarkScript(b *testing.B) {
	for _, c := range []struct {
		name string
		args []string
	}{
		{"INCR", []string{"INCR", "k"}},
		{"nothing", []string{"EVAL", "return 1", "1", "k"}},
		{"EVAL", []string{"EVAL", "return redis.call('INCR', KEYS[1])", "1", "k"}},
		{"FCALL", []string{"FCALL", "f4", "1", "k"}},
		{"twenty", []string{"EVAL", "for i = 1, 10 do redis.call('HSET', KEYS[1], 'f' .. i, i) redis.call('HGET', KEYS[1], 'f' .. i) end", "1", "h"}},
	} {
		bench := commandtest.New(b)
		s := bench.Session(b, commandtest.AWriteSecret)
		bench.Do(b, s, "HSET", "h", "f", "v")
		bench.Do(b, s, "FUNCTION", "LOAD", benchLibrary())
		var cmd redcon.Command
		for _, a := range c.args {
			cmd.Args, cmd.Raw = append(cmd.Args, []byte(a)), append(cmd.Raw, a...)
		}
		cmds := make([]redcon.Command, 16)
		for i := range cmds {
			cmds[i] = cmd
		}
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s.Out.Reset(1 << 20)
				if err := bench.Executor.Execute(b.Context(), s, cmds, func() error { return nil }); err != nil || s.Out.Bytes()[0] == '-' {
					b.Fatal(err, string(s.Out.Bytes()))
				}
			}
		})
	}
}
