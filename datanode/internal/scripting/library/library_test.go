package library_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/internal/scripting/library"
)

const header = "#!lua name=l\n"

func TestPrepare(t *testing.T) {
	for body, want := range map[string]string{
		"redis.log(redis.LOG_NOTICE, 'x') redis.register_function('f', function() end)": "",
		"local floor = math.floor":                                  "math",
		"redis.register_function('f', function() end, {'nothing'})": "unknown flag",
	} {
		code, _, err := library.Prepare(header + body)
		if code != header+body || (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s becomes %q, %v", body, code, err)
		}
	}
}

// A converted library keeps its flags and its line numbers. It works in Redis too, so it can be exported.
func TestConvertedInRedis(t *testing.T) {
	code, _, err := library.Prepare(header + `local register = redis.register_function
register('get', function(keys) return redis.call('GET', keys[1]) end, {'no-writes'})
register('set', function(keys, args) return redis.call('SET', keys[1], args[1]) end)
register('fail', function() error('here') end)`)
	if err != nil {
		t.Fatal(err)
	}
	c := compare.NewConn(compare.RedisDial(t)())
	for _, step := range []struct {
		words []string
		want  string
	}{
		{[]string{"FUNCTION", "LOAD", code}, "l"}, {strings.Fields("FCALL set 1 k value"), "OK"}, {strings.Fields("FCALL_RO get 1 k"), "value"},
		{strings.Fields("FCALL_RO set 1 k v"), "write flag"}, {strings.Fields("FCALL fail 0"), "user_function:5: here"},
	} {
		if got, err := c.Do(step.words); err != nil || !strings.Contains(got[0].Text, step.want) {
			t.Errorf("%.40q answers %v, %v", step.words, got, err)
		}
	}
}

func TestOriginalUndoesPrepare(t *testing.T) {
	const code = "#!lua name=flagged\nredis.register_function('f', function() return 1 end, {'no-writes'})"
	prepared, _, err := library.Prepare(code)
	if err != nil || prepared == code || library.Original(prepared) != code || library.Original(code) != code {
		t.Errorf("%v: %q becomes %q", err, prepared, library.Original(prepared))
	}
}

func TestRenamed(t *testing.T) {
	for _, body := range []string{
		"redis.register_function('f', function() return 1 end)",
		"server.register_function{function_name='f', callback=function() return 1 end}",
		"(redis.register_function)('f', function() return 1 end)",
	} {
		renamed := library.Renamed("#!lua  name=lib\r\n"+body, "trial_", true)
		_, functions, err := library.Prepare(renamed)
		if err != nil || len(functions) != 1 || functions[0] != "trial_f" || !strings.HasPrefix(renamed, "#!lua name=trial_\n") {
			t.Errorf("%s has the functions %q: %v", renamed, functions, err)
		}
	}
}
