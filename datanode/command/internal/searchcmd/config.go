package searchcmd

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/internal/search"
)

// TimeoutDefault is the time limit of a query without TIMEOUT.
const TimeoutDefault = 10 * time.Second

type setting struct{ name, value string }

// settingsNamed returns the setting with that name, or for "*" all that have a meaning in Atoll. They are constant, because in Redis
// they apply to the whole server, which a tenant must not change.
func settingsNamed(name []byte) []setting {
	all := []setting{
		{"DEFAULT_DIALECT", "1"},
		{"DEFAULT_SCORER", "BM25STD"},
		{"MAXSEARCHRESULTS", strconv.Itoa(resultsMax)},
		{"ON_TIMEOUT", "fail"},
		{"TIMEOUT", strconv.FormatInt(TimeoutDefault.Milliseconds(), 10)},
	}
	return slices.DeleteFunc(all, func(s setting) bool { return string(name) != "*" && !bytes.EqualFold(name, []byte(s.name)) })
}

func configGetCommand(c *call) error {
	settings, resp2 := settingsNamed(c.Args[2]), c.Out.Proto() < 3
	if resp2 {
		c.Out.Array(len(settings))
	} else {
		c.Out.Map(len(settings))
	}
	for _, s := range settings {
		if resp2 {
			c.Out.Array(2)
		}
		c.Out.SimpleString(s.name)
		c.Out.BulkString(s.value)
	}
	return nil
}

func configSetCommand(c *call) error {
	if s := settingsNamed(c.Args[2]); len(s) != 1 || !bytes.EqualFold(c.Args[3], []byte(s[0].value)) {
		return search.Errorf("Changing %.100s is not supported: give each query its own DIALECT, SCORER or TIMEOUT", c.Args[2])
	}
	c.Out.OK()
	return nil
}
