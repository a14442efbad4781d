package shardrefusal

import (
	"encoding/hex"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// textBytesMax bounds each text that a client chooses.
const textBytesMax = 64

// Reason says why shards would refuse a request. It continues a sentence that begins with the command.
type Reason string

// The reasons.
const (
	Accepted         Reason = ""
	CrossSlot        Reason = "has keys in several slots"
	ScriptLeavesSlot Reason = "runs a script that reaches beyond the slot of its declared keys"
	AllKeys          Reason = "covers all keys at once"
	Search           Reason = "uses search"
	Export           Reason = "exports all keys, which on shards only atoll export can do"
	Authentication   Reason = "contains AUTH or HELLO, which is refused if its keys are in another group"
)

// ReasonForAllKeys returns the reason for a command that covers all keys and can't be divided, given its name in upper case.
func ReasonForAllKeys(command string) Reason {
	switch {
	case strings.HasPrefix(command, "FT."):
		return Search
	case command == "SYNC" || command == "PSYNC":
		return Export
	}
	return AllKeys
}

// IsRefusal reports whether one of the server's error replies refuses a request because its namespace is sharded. Most of these have
// the code ERR, so only their text tells them apart.
func IsRefusal(reply string) bool {
	if !strings.HasPrefix(reply, "ERR ") {
		return strings.HasPrefix(reply, "CROSSSLOT ")
	}
	for _, phrase := range [...]string{"sharded namespace", "has several shards", "covers all shards", "whose keys are in another group"} {
		if strings.Contains(reply, phrase) {
			return true
		}
	}
	return false
}

// Request identifies a kind of request. It has no keys or values, which are the tenant's data.
type Request struct {
	Command  string // From the command table.
	Reason   Reason
	Script   [20]byte // The SHA-1 of a script, or zero.
	Function string
	queued   [4]string // The first distinct commands of a transaction.
}

// AddQueued adds a command of a transaction, given its name from the command table.
func (r *Request) AddQueued(command string) {
	for i, name := range r.queued {
		if name == "" || name == command {
			r.queued[i] = command
			return
		}
	}
}

func (r *Request) text() string {
	switch {
	case r.Function != "":
		return r.Command + " " + adminapi.Escape(r.Function)
	case r.Script != [20]byte{}:
		return r.Command + " " + hex.EncodeToString(r.Script[:])
	}
	return strings.TrimSpace(r.Command + " " + strings.Join(r.queued[:], " "))
}

// Client identifies the sender of a request.
type Client struct {
	Addr, TokenID, Name, Library string
}

// shortened returns the client with bounded texts and without its port, so that the connections of a pool count as one client.
func (c Client) shortened() Client {
	if colon := strings.LastIndexByte(c.Addr, ':'); colon >= 0 {
		c.Addr = c.Addr[:colon]
	}
	return c.mapTexts(truncate)
}

func (c Client) mapTexts(f func(string) string) Client {
	return Client{Addr: f(c.Addr), TokenID: f(c.TokenID), Name: f(c.Name), Library: f(c.Library)}
}

func (c Client) record(count uint64) adminapi.RefusedClient {
	c = c.mapTexts(adminapi.Escape)
	return adminapi.RefusedClient{Host: c.Addr, TokenID: c.TokenID, Name: c.Name, Library: c.Library, Count: count}
}

func truncate(text string) string { return text[:min(len(text), textBytesMax)] }
