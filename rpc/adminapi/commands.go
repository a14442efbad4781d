package adminapi

import (
	"context"
	"net/http"
	"time"
)

// RunCommand is a request to execute one Redis command in a namespace.
type RunCommand struct {
	DB      uint32 `json:"db,omitempty" maximum:"15" doc:"the database's number; must be 0 if the namespace is in cluster mode or ignores SELECT"`
	Command string `json:"command" minLength:"1" doc:"the command and its arguments, quoted as in redis-cli" example:"GET greeting"`
}

// The kinds of a Reply.
const (
	ReplyString = "string"
	ReplyStatus = "status"
	ReplyError  = "error"
	ReplyNumber = "number"
	ReplyNull   = "null"
	ReplyArray  = "array"
)

// Reply is a command's reply, or a value nested in it. A command that fails has a reply of the kind ReplyError.
type Reply struct {
	Kind  string  `json:"kind" enum:"string,status,error,number,null,array"`
	Value *Text   `json:"value,omitempty" doc:"absent for a null and an array"`
	Items []Reply `json:"items,omitempty"`
	More  uint64  `json:"more,omitempty" doc:"number of the array's items that are left out"`
}

// CommandList describes the commands that RunCommand accepts.
type CommandList struct {
	Commands []CommandHelp `json:"commands" doc:"sorted by name"`
}

// CommandHelp describes one command.
type CommandHelp struct {
	Name      string `json:"name" example:"SET"`
	Arguments string `json:"arguments,omitempty" example:"key value [NX|XX]"`
}

// SlowLog holds the slow commands that a namespace's primary has recorded.
type SlowLog struct {
	ThresholdUs int64         `json:"threshold_us" doc:"commands that take at least this many microseconds are recorded; negative if none are"`
	Entries     []SlowCommand `json:"entries" doc:"the newest first"`
}

// SlowCommand is one entry of a slow log.
type SlowCommand struct {
	At         time.Time `json:"at"`
	DurationUs int64     `json:"duration_us"`
	Command    string    `json:"command" example:"HGETALL"`
	Arguments  []string  `json:"arguments,omitempty" doc:"only if requested; shortened as in SLOWLOG GET, and \\xHH stands for one byte"`
	Client     string    `json:"client,omitempty" doc:"the client's address"`
}

// RunCommand executes one command in a namespace.
func (c *Client) RunCommand(ctx context.Context, name string, in RunCommand) (Reply, error) {
	return call[Reply](ctx, c, http.MethodPost, namespace(name).withSuffix("/commands"), in)
}

// Commands returns the commands that RunCommand accepts.
func (c *Client) Commands(ctx context.Context, name string) (CommandList, error) {
	return call[CommandList](ctx, c, http.MethodGet, namespace(name).withSuffix("/commands"), nil)
}

// SlowLog returns a namespace's slow log without the commands' arguments.
func (c *Client) SlowLog(ctx context.Context, name string) (SlowLog, error) {
	return call[SlowLog](ctx, c, http.MethodGet, namespace(name).withSuffix("/slowlog"), nil)
}

// SlowLogWithArguments is like SlowLog, but includes the arguments. It needs the right to read the namespace's keys.
func (c *Client) SlowLogWithArguments(ctx context.Context, name string) (SlowLog, error) {
	return call[SlowLog](ctx, c, http.MethodGet, namespace(name).withSuffix("/slowlog/arguments"), nil)
}
