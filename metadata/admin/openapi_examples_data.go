package admin

import (
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// dataExamples returns the examples of the operations on a namespace's keys, commands and slow log.
func dataExamples() map[string]example {
	text := func(s string) *adminapi.Text { return &adminapi.Text{Text: s, Bytes: uint64(len(s))} }
	key := adminapi.Key{Name: *text("session:7"), Type: adminapi.TypeHash, TTLMs: 3600000, Bytes: 56, Items: 1}
	const cursor = "AHNlc3Npb246OA"
	slow := adminapi.SlowCommand{At: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), DurationUs: 18200, Command: "HGETALL", Client: "192.0.2.9:50123"}
	withArguments := slow
	withArguments.Arguments = []string{"session:7"}
	return map[string]example{
		"list-keys":         {nil, adminapi.KeyList{Keys: []adminapi.Key{key}, Databases: []adminapi.Database{{Keys: 850}}, Next: cursor}},
		"get-key":           {nil, adminapi.KeyValue{Key: key, Entries: []adminapi.Entry{{Name: *text("user"), Value: text("ada")}}}},
		"list-largest-keys": {nil, adminapi.LargestKeys{Keys: []adminapi.Key{key}, Sampled: 850, Total: 850}},
		"list-hot-keys":     {nil, adminapi.HotKeys{Keys: []adminapi.HotKey{{Name: key.Name, Reads: 5200, Writes: 40}}, DurationMs: 2000, Total: 9100}},
		"count-keys":        {nil, adminapi.KeyCount{Count: 850}},
		"delete-keys":       {adminapi.DeleteKeys{DB: 1, Prefix: "session:", Pattern: "*:cart", Type: adminapi.TypeHash, After: cursor}, adminapi.KeyCount{Count: 850}},
		"run-command":       {adminapi.RunCommand{DB: 1, Command: "GET greeting"}, adminapi.Reply{Kind: adminapi.ReplyString, Value: text("hello")}},
		"list-commands":     {nil, adminapi.CommandList{Commands: []adminapi.CommandHelp{{Name: "GET", Arguments: "key"}}}},
		"get-slowlog":       {nil, adminapi.SlowLog{ThresholdUs: 10000, Entries: []adminapi.SlowCommand{slow}}},

		"get-slowlog-arguments": {nil, adminapi.SlowLog{ThresholdUs: 10000, Entries: []adminapi.SlowCommand{withArguments}}},
	}
}
